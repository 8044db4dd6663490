#!/bin/sh
# Runs `cargo` from the first toolchain that is new enough for this workspace. Searches PATH, ~/.cargo/bin, /usr/bin, Ubuntu's
# versioned toolchains, and the one that debian-rust.sh has unpacked. Exits with 127 if there is none.
set -eu

wanted=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' "$(dirname "$0")/../Cargo.toml")

seen=:
IFS=:
for directory in $PATH ${HOME:+"$HOME/.cargo/bin"} /usr/bin /usr/lib/rust-*/bin; do
    case "$seen" in *":$directory:"*) continue ;; esac
    seen=$seen$directory:
    if [ ! -x "$directory/cargo" ] || [ ! -x "$directory/rustc" ]; then continue; fi
    version=$("$directory/rustc" --version 2>/dev/null | cut -d ' ' -f 2)
    if printf '%s\n%s\n' "$wanted" "${version:-0}" | sort -V -C; then
        unset IFS
        # First in the path: cargo looks for rustc there.
        PATH=$directory:$PATH exec "$directory/cargo" "$@"
    fi
    echo "rust: skipping $directory/rustc (${version:-does not run}): version $wanted or newer is needed" >&2
done
unset IFS
beside=${CARGO_TARGET_DIR:-$(dirname "$0")/../target}/debian-rust
case "$seen" in
*/debian-rust/usr/bin:*) ;; # Called by debian-rust.sh, whose toolchain does not run.
*) [ ! -e "$beside/unpacked" ] || exec "$(dirname "$0")/debian-rust.sh" "$@" ;;
esac
echo "rust: Rust $wanted or newer was not found; install it with scripts/setup-test.sh, or from https://rustup.rs" >&2
exit 127
