#!/bin/sh
# Builds programs as the Debian package has them, for this machine's processor and C library: scripts/programs.sh --package systoled
set -eu
cd "$(dirname "$0")/.."
SYSTOLE_VERSION=$(scripts/version.sh)
export SYSTOLE_VERSION

# The daemon locks its whole executable in memory. A panic aborts, so nothing reads the unwind tables.
flags="'-Cforce-unwind-tables=no'"
# Older versions of glibc cannot load packed relocations, and the linkers of other processors are late in writing them.
libc=$(getconf GNU_LIBC_VERSION 2>/dev/null || true)
if [ "$(uname -m)" = x86_64 ] && printf 'glibc 2.36\n%s\n' "$libc" | sort -V -C; then
    flags="$flags, '-Clink-arg=-Wl,-z,pack-relative-relocs'"
fi
exec scripts/build.sh build --locked --release --config "target.'cfg(unix)'.rustflags = [$flags]" "$@"
