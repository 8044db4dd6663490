#!/bin/bash
# shellcheck source-path=SCRIPTDIR
# Tests real DRBD under real daemons, in two QEMU guests with Debian's kernel. Runs the named scenarios, or all, then random
# faults for CHAOS_MINUTES from CHAOS_SEED. SYSTOLE_PROGRAM must be an optimised build, or the emulator is too slow.
# systoled must be beside it. Needs root. The logs stay in target/drbd/run.
# See root.sh and guests.sh for the guests, watching.sh for the checks, and stories.sh and chaos.sh for the faults.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
built=$(realpath -m "${CARGO_TARGET_DIR:-$here/../../target}/drbd")
work=$built/run
program=$(realpath -m "${SYSTOLE_PROGRAM:-$built/../release/systole}")
PATH=$PATH:/usr/sbin:/sbin

# Run as process 1 of new namespaces, so that guests, links and witness disappear however this script exits.
if [ $$ != 1 ]; then
    [ "$(uname -m)" = x86_64 ] || { echo "SKIPPED DRBD: the guests are amd64, and this machine's program is not"; exit 0; }
    [ "$(id -u)" = 0 ] || { echo "test-drbd: root is required to create namespaces and interfaces" >&2; exit 1; }
    [ -x "$program" ] || { echo "test-drbd: there is no $program; build it, or name another by SYSTOLE_PROGRAM" >&2; exit 1; }
    for tool in jq mke2fs socat strip; do
        command -v $tool >/dev/null || { echo "test-drbd: $tool is missing: scripts/setup-test.sh drbd" >&2; exit 1; }
    done
    mkdir -p "$built"
    exec 9>"$built/lock"
    flock --nonblock 9 || { echo "test-drbd: another test is already running in $built" >&2; exit 1; }
    PATH=$PATH:$("$here/../qemu.sh")
    "$here/root.sh" "$built"
    exec unshare --net --pid --fork --kill-child --mount-proc "$0" "$@"
fi

. "$here/guests.sh"
. "$here/watching.sh"
. "$here/stories.sh"
. "$here/chaos.sh"
for story; do
    [[ " ${stories[*]} chaos " = *" $story "* ]] || { echo "usage: $0 [STORY...], of: ${stories[*]} chaos" >&2; exit 2; }
done
[ $# -gt 0 ] || set -- "${stories[@]}" chaos

rm -rf "$work"
mkdir "$work"
trap 'rm -rf "$work"/{root,*.system,*.data}' EXIT
trap 'exit 1' HUP INT TERM
mount -t tmpfs run /run
make_disks "$program"
make_network
for story in first_pair "$@"; do
    begun=$SECONDS
    note "$story"
    "$story"
    settle
    judge
    echo "PASS $story, $((SECONDS - begun)) s"
done
