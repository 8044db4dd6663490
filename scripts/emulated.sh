#!/bin/sh
# shellcheck source-path=SCRIPTDIR
# Runs a command with binfmt emulation for arm64 and armhf. The emulators are registered in a new user namespace, so the host is
# not changed. Needs root and Linux 6.7.
set -eu
qemu=$(realpath -m "${CARGO_TARGET_DIR:-$(dirname "$0")/../target}")/qemu

if [ "$1" = --inside ]; then
    shift
    mount -t binfmt_misc binfmt_misc /proc/sys/fs/binfmt_misc
    for machine in aarch64 arm; do
        sed "s|:/usr/[^:]*:|:$qemu/usr/bin/qemu-$machine:|" "$qemu/usr/share/qemu/binfmt.d/qemu-$machine.conf" >/proc/sys/fs/binfmt_misc/register
    done
    exec "$@"
fi

if [ ! -e "$qemu/unpacked" ]; then
    . "$(dirname "$0")/apt.sh"
    # The QEMU of Debian 12 cannot start threads.
    fetch_lists "$qemu" trixie "$(dpkg --print-architecture)"
    unpack "$qemu" qemu-user
fi

# Map all user IDs to themselves. Only a process outside the namespace may write that map, so a helper process keeps it open.
unshare --user sleep 60 &
holder=$!
while [ "$(readlink "/proc/$holder/ns/user")" = "$(readlink /proc/self/ns/user)" ]; do sleep 0.05; done
for map in uid_map gid_map; do echo '0 0 65536' >"/proc/$holder/$map"; done
exec 9<"/proc/$holder/ns/user"
kill "$holder"
exec nsenter --user=/proc/self/fd/9 unshare --mount "$0" --inside "$@"
