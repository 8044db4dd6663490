#!/bin/sh
# Packs a built program in each format named, with the tools of the distributions: debhelper, rpmbuild, tar.
# Run `cargo xtask manual` and licences.sh first.
set -eu
[ $# -ge 5 ] || { echo "usage: $0 PROGRAM VERSION ARCHITECTURE DIRECTORY deb|rpm|tar..." >&2; exit 2; }
program=$(realpath "$1") version=$2 architecture=$3 out=$(realpath -m "$4")
shift 4
cd "$(dirname "$0")/.."
packaging=$PWD/packaging
export LC_ALL=C
umask 022
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'exit 1' HUP INT TERM

# The architecture as `uname -m` spells it.
machine=$(echo "$architecture" | sed 's/amd64/x86_64/; s/arm64/aarch64/; s/armhf/armv7l/')
bundle=systole-$version-$machine
scripts/bundle.sh "$program" "$work/$bundle"
install -m 644 "${CARGO_TARGET_DIR:-target}/libraries.gz" "$work/$bundle/usr/share/doc/systole"
mkdir -p "$out"
cd "$work"
# The packages are for systemd.
cp -a "$bundle" tree
rm -r tree/etc/init.d

pack_deb() (
    cp -r "$packaging/debian" debian
    cp tree/hooks/* debian
    mkdir debian/systole
    cp -a tree/usr tree/etc debian/systole
    mv debian/systole/usr/share/zsh/site-functions debian/systole/usr/share/zsh/vendor-completions
    printf 'systole (%s-1) unstable; urgency=medium\n\n  * See CHANGELOG.md, beside this file.\n\n -- %s  %s\n' \
        "$version" "$(sed -n 's/^Maintainer: //p' debian/control)" "$(date -R -r "$program")" >debian/changelog
    export DEB_HOST_ARCH="$architecture" DEB_RULES_REQUIRES_ROOT=no
    if readelf --dynamic "$program" | grep -q NEEDED; then dh_shlibdeps; else echo 'shlibs:Depends=' >debian/systole.substvars; fi
    # dh_shlibdeps does not know that an older glibc cannot load packed relocations.
    if readelf --dynamic "$program" | grep -q '(RELR)'; then sed -i 's/^shlibs:Depends=/&libc6 (>= 2.36), /' debian/systole.substvars; fi
    for step in installdocs lintian installdeb; do "dh_$step"; done
    # Not dh_installchangelogs and dh_compress, which rename files: the pages link to each other by their names.
    gzip -9n <debian/changelog >debian/systole/usr/share/doc/systole/changelog.Debian.gz
    dh_gencontrol
    dh_md5sums
    # Ubuntu would choose zstd, which Debian 11 cannot read.
    dh_builddeb --destdir "$out" -- -Zxz
)
pack_rpm() {
    rpmbuild -bb --quiet --target "$machine-linux" --dbpath "$work/rpmdb" --define "_topdir $work/rpm" \
        --define "bundle $work/tree" --define "number $version" "$packaging/systole.spec"
    mv rpm/RPMS/*/*.rpm "$out"
}
pack_tar() { tar --create --gzip --owner root:0 --group root:0 --sort name --file "$out/$bundle.tar.gz" "$bundle"; }

for format; do "pack_$format"; done
