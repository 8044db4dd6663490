#!/bin/sh
# Runs cargo for static programs, linked with musl: scripts/static.sh arm64,armhf build --release --package systole
# The output is in target/static/ARCHITECTURE. Needs neither root nor a cross compiler. Exits with 69 on systems other than
# Debian.
set -eu
[ $# -ge 2 ] || { echo "usage: $0 ARCHITECTURE,... COMMAND [ARGUMENT...]" >&2; exit 2; }
cd "$(dirname "$0")/.."
. scripts/apt.sh
architectures=$(echo "$1" | tr , ' ') command=$2
shift 2
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
mkdir -p "$target/static"
scripts/debian-rust.sh --version >/dev/null

for architecture in $architectures; do
    case $architecture in
    amd64) triple=x86_64-unknown-linux-musl ;;
    arm64) triple=aarch64-unknown-linux-musl ;;
    armhf) triple=armv7-unknown-linux-musleabihf ;;
    *) echo "static: unknown architecture $architecture; use amd64, arm64 or armhf" >&2; exit 2 ;;
    esac
    musl=$target/musl/$architecture
    if [ ! -e "$musl/link" ]; then
        # Debian 13, whatever this machine has: older versions of musl cannot ask a name server over TCP.
        fetch_lists "$musl" trixie "$architecture"
        unpack "$musl" musl-dev libunwind-19-dev libgcc-14-dev
        mkdir "$musl/new"
        cp "$musl"/usr/lib/*-musl*/*.[ao] "$musl"/usr/lib/llvm-19/lib/libunwind.a "$musl"/usr/lib/gcc/*/14/crt*.o "$musl/new"
        mv "$musl/new" "$musl/link"
    fi
    flags="'-Clinker=ld.lld', '-Clink-self-contained=yes', '-Ctarget-feature=+crt-static', '-Lnative=$musl/link'"
    # A panic aborts, so nothing reads the unwind tables.
    flags="$flags, '-Cforce-unwind-tables=no'"
    # Debian's unwinder reports corrupt unwind tables through two functions that only glibc has.
    flags="$flags, '-Clink-arg=--defsym=__vfprintf_chk=abort', '-Clink-arg=--defsym=__vsnprintf_chk=abort'"
    # A panic names a source file, not the directories of the machine that built it.
    flags="$flags, '--remap-path-prefix=$target/debian-rust=', '--remap-path-prefix=${CARGO_HOME:-$HOME/.cargo}=cargo'"
    set -- --target "$triple" --config "target.$triple.rustflags = [$flags]" "$@"
    export "CFLAGS_$(echo $triple | tr - _)=-nostdlibinc -isystem $(echo "$musl"/usr/include/*-musl*)"
    ln -sfn "../debian-rust/target/$triple" "$target/static/$architecture"
done

# Some dependencies contain C and assembly. One clang compiles them for every architecture.
export TARGET_CC=clang TARGET_AR=ar
# Flags from the environment would override those above.
unset RUSTFLAGS
# Debian has the standard library for musl only as source, and cargo's option to build it is not stable yet.
RUSTC_BOOTSTRAP=1 exec scripts/debian-rust.sh "$command" --locked -Zbuild-std=std,panic_abort "$@"
