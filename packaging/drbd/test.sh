#!/bin/bash
# Real DRBD below real daemons, in two QEMU guests with Debian's kernel: the stories that are named, or all, then misfortunes for
# CHAOS_MINUTES by CHAOS_SEED. SYSTOLE_PROGRAM is the program: an optimised one, or the emulator is too slow.
# Needs root. The logs stay in target/drbd/run.
# Not here: the guests (root.sh, guests.sh), what is awaited and judged (watching.sh), what happens (stories.sh, chaos.sh).
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
built=$(realpath -m "${CARGO_TARGET_DIR:-$here/../../target}/drbd")
work=$built/run
program=$(realpath -m "${SYSTOLE_PROGRAM:-$built/../deb/systole}")
PATH=$PATH:/usr/sbin:/sbin

# As process 1 of namespaces of its own, it takes guests, cables and witness with it however it ends.
if [ $$ != 1 ]; then
    [ "$(uname -m)" = x86_64 ] || { echo "SKIPPED DRBD: the guests are amd64, and this machine's program is not"; exit 0; }
    [ "$(id -u)" = 0 ] || { echo "test-drbd: be root, for namespaces and cables" >&2; exit 1; }
    [ -x "$program" ] || { echo "test-drbd: there is no $program; build it, or name another by SYSTOLE_PROGRAM" >&2; exit 1; }
    for tool in jq mke2fs qemu-system-x86_64 socat strip; do
        command -v $tool >/dev/null || { echo "test-drbd: $tool is missing: packaging/setup-test.sh drbd" >&2; exit 1; }
    done
    mkdir -p "$built"
    exec 9>"$built/lock"
    flock --nonblock 9 || { echo "test-drbd: another one runs in $built" >&2; exit 1; }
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
