#!/bin/sh
# `make test-release`: tries the packages of target/dist on each machine named (ROOT:TOOL:ARCHITECTURE), or on all. Needs root.
# BEFORE names the directory of the previous release; without it, the current programs are packed under a lower version.
set -eu
cd "$(dirname "$0")/../.."
. scripts/apt.sh
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
[ -e "$target/dist/SHA256SUMS" ] || { echo "test-release: there is no release in $target/dist; first: make release" >&2; exit 1; }
[ $# -gt 0 ] || set -- bullseye:apt:amd64 bookworm:apt:amd64 trixie:apt:amd64 trixie:dnf:amd64 trixie:zypper:amd64 \
    bullseye:tar:amd64 openrc:tar:amd64 bookworm:apt:arm64 bookworm:apt:armhf trixie:dnf:arm64 openrc:tar:arm64 openrc:tar:armhf
work=$(mktemp -d)
export GNUPGHOME="$work/gnupg" KEY=test@localhost
trap 'gpgconf --kill gpg-agent; rm -rf "$work"' EXIT
trap 'exit 1' HUP INT TERM

make_root() { # NAME DIRECTORY
    suite=$1 variant=apt packages=busybox,curl,dbus,iproute2,passwd,systemd,wget
    case $1 in
    trixie) packages=$packages,dnf,firewalld,gpg,nftables,rpm,ufw,zypper ;;
    # Like Alpine: BusyBox in the place of GNU's tools, and OpenRC. Debian's BusyBox has no addgroup.
    openrc) suite=trixie variant=extract packages=busybox,iproute2,openrc,passwd ;;
    esac
    mmdebstrap --quiet --variant "$variant" --include "$packages" --dpkgopt force-unsafe-io "$suite" "$2" \
        "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $(mirror) $suite main"
    # A test has no network.
    rm -f "$2/etc/apt/sources.list" "$2/etc/resolv.conf"
    [ "$1" = openrc ] || return 0
    for name in bin sbin lib lib64; do ln -sT "usr/$name" "$2/$name"; done
    chroot "$2" /usr/bin/busybox --install -s /usr/bin
    mkdir -p "$2/proc" "$2/sys" "$2/run" "$2/var/log"
    ln -s /run "$2/var/run"
    echo 'root:x:0:0::/:/bin/sh' >"$2/etc/passwd"
    echo 'root:x:0:' >"$2/etc/group"
    printf '::wait:%s\n' 'openrc sysinit' 'openrc default' 'touch /run/booted' >"$2/etc/inittab"
    rm -f "$2"/etc/init.d/* "$2"/etc/runlevels/*/*
    printf '#!/sbin/openrc-run\ndepend() { provide net; }\nstart() { :; }\n' | install /dev/stdin "$2/etc/init.d/networking"
}

# Copies of both releases, signed by a key of this test.
(cd "$target/dist" && sha256sum --quiet -c SHA256SUMS)
cp -r "$target/dist" "$work/new"
if [ -n "${BEFORE:-}" ]; then
    cp -r "$BEFORE" "$work/old"
else
    for architecture in $(printf '%s\n' "$@" | cut -d : -f 3 | sort -u); do
        scripts/pack.sh "$target/static/$architecture/release/systole" 0.0.1 "$architecture" "$work/old" deb rpm tar >/dev/null
    done
fi
mkdir -m 700 "$GNUPGHOME"
gpg --quiet --batch --passphrase '' --quick-generate-key "$KEY" rsa3072 sign never
for release in old new; do scripts/repository.sh "$work/$release"; done
tar -C "$work" -cf "$work/releases.tar" old new

failed=0
mkdir -p "$target/roots"
for machine; do
    IFS=: read -r name tool architecture <<MACHINE
$machine
MACHINE
    root=$target/roots/$name
    if [ ! -d "$root" ]; then
        rm -rf --one-file-system "$root.new"
        make_root "$name" "$root.new"
        mv "$root.new" "$root"
    fi
    if [ "$architecture" = amd64 ]; then run='env'; else run=scripts/emulated.sh; fi
    if env -u GNUPGHOME "$run" scripts/test/machine.sh "$root" "$tool" "$architecture" "$work/releases.tar" >"$work/said" 2>&1; then
        echo "test-release: $machine: installed, started, upgraded, removed"
    else
        tail -n 30 "$work/said"
        echo "test-release: $machine: FAILED"
        failed=$((failed + 1))
    fi
done
echo "$(($# - failed)) passed, $failed failed"
[ "$failed" -eq 0 ]
