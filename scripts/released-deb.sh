#!/bin/sh
# Builds target/earlier/COMMIT.deb: the package as the scripts of that commit make it, with its program, which is built already.
# Arguments: the commit, the program. From 0.4.0 on, systoled and systole-replica lie beside it.
set -eu
[ $# -eq 2 ] || { echo "usage: $0 COMMIT PROGRAM" >&2; exit 2; }
cd "$(dirname "$0")/.."
mkdir -p target/earlier
package=$(realpath -m "target/earlier/$1.deb")
[ ! -e "$package" ] || exit 0
program=$(realpath "$2")
tree=$(mktemp -d)
trap 'rm -rf "$tree"' EXIT
trap 'exit 1' HUP INT TERM
git archive "$1" | tar x -C "$tree"
# Releases up to 2f61f0ea keep their build scripts in packaging/.
scripts=$tree/scripts
[ -d "$scripts" ] || scripts=$tree/packaging
# Skip that commit's build, man pages and tests. The script of 0.1.0 ignores SYSTOLE_PROGRAM.
sed -i "/^cargo build /d; s|^program=.*/release/systole$|program=$program|; /xtask manual/d; /test-deb\.sh\|test-install\.sh/d" \
    "$scripts/build-deb.sh"
# Without the manual there are no completions to move.
[ ! -e "$scripts/pack.sh" ] || sed -i '/ mv .*site-functions/d' "$scripts/pack.sh"
# To compress a debug program takes half a minute, and this package never leaves the machine.
(cd "$tree" && SYSTOLE_PROGRAM=$program DPKG_DEB_COMPRESSOR_TYPE=none CARGO_TARGET_DIR=$tree/target "$scripts/build-deb.sh")
mv "$tree"/target/debian/systole_*.deb "$package"
