#!/bin/sh
# Builds the Debian package for this machine's processor and C library, also called systole.deb, in target/debian or the directory
# that is its argument. SYSTOLE_PROGRAM names a program that is built already, with the other programs beside it.
set -eu
cd "$(dirname "$0")/.."
target=${CARGO_TARGET_DIR:-target}
directory=${1:-$target/debian}
architecture=$(dpkg --print-architecture)
version=$(scripts/version.sh)
export SYSTOLE_VERSION="$version"

if [ -n "${SYSTOLE_PROGRAM:-}" ]; then
    program=$target/stripped/systole
    install -D --strip "$SYSTOLE_PROGRAM" "$program"
    for name in systoled systole-replica systole-rehearse; do install --strip "$(dirname "$SYSTOLE_PROGRAM")/$name" "$target/stripped"; done
    scripts/rust.sh xtask manual "$program"
else
    make --no-print-directory programs
    program=$target/release/systole
    "$target/release/systole-manual" "$program"
fi
scripts/licences.sh
# Prefer a quick build to a small file: this package is only copied to two nodes.
DPKG_DEB_COMPRESSOR_LEVEL=1 scripts/pack.sh "$program" "$version" "$architecture" "$directory" deb
ln -f "$directory/systole_$version-1_$architecture.deb" "$directory/systole.deb"
