#!/bin/sh
# Prints a directory to append to the PATH, so that qemu-system-x86_64 and qemu-img are found. If either is missing, Debian's QEMU
# is unpacked first. It is not installed, because that would remove QEMU packages of another version.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=scripts/apt.sh
. "$here/apt.sh"
place=$(realpath -m "${CARGO_TARGET_DIR:-$here/../target}/qemu")
echo "$place/wrappers"
if command -v qemu-system-x86_64 >/dev/null && command -v qemu-img >/dev/null; then exit 0; fi
mkdir -p "${place%/*}"
exec >&2 9>"$place.lock"
flock 9
[ ! -x "$place/wrappers/qemu-img" ] || exit 0

fetch_lists "$place"
packages="qemu-system-common qemu-system-data qemu-system-x86 seabios"
command -v qemu-img >/dev/null || packages="$packages qemu-utils"
# shellcheck disable=SC2086 # words on purpose
missing=$(LC_ALL=C apt-get -c "$place/apt/conf" --simulate install --no-install-recommends $packages | sed -n 's/^Inst \([^ ]*\).*/\1/p')
# shellcheck disable=SC2086
unpack "$place" $packages $missing

mkdir "$place/wrappers"
cat >"$place/wrappers/qemu-system-x86_64" <<'WRAPPER'
#!/bin/sh
place=${0%/*}/.. libraries=lib/$(uname -m)-linux-gnu
export LD_LIBRARY_PATH="$place/usr/$libraries:$place/$libraries" QEMU_MODULE_DIR="$place/usr/$libraries/qemu"
[ "${0##*/}" = qemu-img ] || set -- -L "$place/usr/share/qemu" -L "$place/usr/share/seabios" "$@"
exec "$place/usr/bin/${0##*/}" "$@"
WRAPPER
chmod +x "$place/wrappers/qemu-system-x86_64"
ln -s qemu-system-x86_64 "$place/wrappers/qemu-img"
