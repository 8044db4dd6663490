#!/bin/sh
# Builds the guests' `kernel`, `initrd` and `root.img` in target/volume, unless they are up to date. Needs root, and 3 GB of memory.
# --mysql adds MySQL from conda-forge. An image with MySQL is also accepted without that option.
# With GUEST_SUITE, the guests have that Debian release, and the files are in a directory of that name.
set -eu
case "$*" in '' | --mysql) ;; *) echo "usage: $0 [--mysql]" >&2; exit 2 ;; esac
here=$(cd "$(dirname "$0")" && pwd)
out=$(realpath -m "${CARGO_TARGET_DIR:-$here/../../target}/volume/${GUEST_SUITE:-}")
conda=$here/../../target/conda
export PATH="$PATH:/usr/sbin:/sbin" LC_ALL=C.UTF-8
umask 022
inputs=$(cat "$0" "$here"/image/* "$here"/guest/* "$here"/shop/* "$here/../apt.sh" /etc/os-release | cksum)

# Run as process 1 of new namespaces, so that mounts and servers disappear however this script exits.
if [ $$ != 1 ]; then
    mkdir -p "$out/work"
    exec 9>"$out/lock"
    flock 9
    case $(cat "$out/made-by" 2>/dev/null) in "$inputs $*" | "$inputs --mysql") exit 0 ;; esac
    [ "$(id -u)" = 0 ] || { echo "image: root is required to create namespaces" >&2; exit 1; }
    command -v mmdebstrap >/dev/null || { echo "image: mmdebstrap is missing: scripts/setup-test.sh volume" >&2; exit 1; }
    for program in docker-compose ${1:+mysql}; do
        "$here/../conda-programs.sh" "$program"
        [ -e "$conda/$program/installed" ]
    done
    exec unshare --ipc --pid --fork --kill-child --mount-proc "$0" "$@"
fi

work=$out/work
mount -t tmpfs -o mode=755,size=6G work "$work"
unset TMPDIR
step() { # COMMAND...
    "$@" >>"$out/image.log" 2>&1 || { tail -n 30 "$out/image.log" >&2; echo "image: failed; see $out/image.log" >&2; exit 1; }
}
: >"$out/image.log"
step "$here/image/packages.sh" "$work"
step "$here/image/kernel.sh" "$work"
step unshare --net --mount "$here/image/containers.sh" "$work"
[ $# = 0 ] || step unshare --net --mount "$here/image/mysql.sh" "$work" "$conda/mysql"
step "$here/image/system.sh" "$work" "$conda/docker-compose"
step mke2fs -q -t ext4 -E lazy_itable_init=0 -d "$work/root" "$work/root.img" 6G

# Existing labs have hard links to the previous files, so never write into those.
rm -f "$out/made-by"
cp --remove-destination --sparse=always "$work/kernel" "$work/initrd" "$work/root.img" "$out"
echo "$inputs $*" >"$out/made-by"
