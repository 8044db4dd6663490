#!/bin/bash
# Runs make targets as a newcomer would: in a minimal Debian root that has only make, Git and certificates. Needs root.
# By default the root gets a clone of HEAD, and installs Rust. With --host-build it gets this working tree, its build and its toolchain.
set -euo pipefail
cd "$(dirname "$0")/../.."

share_build=false
if [ "${1:-}" = --host-build ]; then share_build=true; shift; fi
[ $# -ge 2 ] || { echo "usage: $0 [--host-build] SUITE TARGET..." >&2; exit 2; }
suite=$1
shift

root=$(mktemp -d /var/tmp/systole-root.XXXXXX)
# All mounts are in a private namespace, so this cannot reach the host's files.
trap 'rm -rf --one-file-system "$root"' EXIT
trap 'exit 1' HUP INT TERM
chmod 755 "$root"

echo "fresh-root: installing Debian $suite"
# Without a mirror, mmdebstrap takes Debian's own with the security updates, which have the newest Rust.
mmdebstrap --quiet --variant minbase --include ca-certificates,git,make --dpkgopt force-unsafe-io "$suite" "$root" ${MIRROR:+"$MIRROR"}

# The root downloads through the host's network, which may need a proxy or a private certificate authority.
cp /etc/hosts "$root/etc/hosts"
apt-config dump Acquire::http Acquire::https >"$root/etc/apt/apt.conf.d/50host"
cp -rL /usr/local/share/ca-certificates "$root/usr/local/share"
chroot "$root" update-ca-certificates >/dev/null

path=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
if $share_build; then
    toolchain=$(rustc --print sysroot)
    [ "$toolchain" != /usr ] || { echo "fresh-root: --host-build needs Rust from https://rustup.rs" >&2; exit 1; }
    # Cargo reuses a build only at the same paths.
    export CARGO_HOME=${CARGO_HOME:-$HOME/.cargo}
    project=$PWD
    build=$(realpath "${CARGO_TARGET_DIR:-target}")
    shared=$(printf '%s\n' "$project" "$build" "$toolchain" "$CARGO_HOME")
    path=$toolchain/bin:$path
else
    unset CARGO_HOME CARGO_TARGET_DIR
    project=/srv/systole build='' shared=''
    git -c safe.directory='*' clone --quiet --no-hardlinks . "$root$project"
fi

# The tests create user namespaces, which a chroot forbids. The PID namespace ends whatever they leave running.
# shellcheck disable=SC2016 # the inner shell expands these
unshare --mount --pid --fork --kill-child bash -euc '
    root=$1 project=$2 build=$3 shared=$4 path=$5
    shift 5
    mount --bind "$root" "$root"
    mount -t proc proc "$root/proc"
    for directory in /dev /sys; do mount --rbind "$directory" "$root$directory"; done
    if [ -n "$build" ]; then
        while read -r directory; do mount --mkdir --bind "$directory" "$root$directory"; done <<<"$shared"
        # Tests keep fixtures there, which suit only the system that has made them.
        mount --mkdir -t tmpfs fixtures "$root$build/tmp"
    fi

    cd "$root"
    mkdir host
    pivot_root . host
    export PATH=$path HOME=/root LC_ALL=C.UTF-8
    umount --lazy /host
    unset MAKEFLAGS MAKELEVEL TMPDIR
    exec "$project/scripts/test/targets.sh" "$@"
' fresh-root "$root" "$project" "$build" "$shared" "$path" "$@"
