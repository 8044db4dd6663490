#!/bin/sh
# Runs `cargo` with the arguments given, of the first toolchain here that is new enough for this workspace: in the path, the
# user's own, Debian's, installed or beside an older one (debian-rust.sh). Exit status 127: there is none.
set -eu

wanted=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' "$(dirname "$0")/../Cargo.toml")
# On a terminal cargo has a bar. Elsewhere it is silent for as long as one crate takes: what is being compiled is told instead.
tell() {
    # Nothing else of the caller's is kept open, or who reads cargo's output would wait for this, too.
    exec 3>&2 >/dev/null 2>&1
    while sleep 3; do
        # Cargo has ended, whether or not somebody has collected it.
        case "$(readlink "/proc/$$/exe")" in */cargo) ;; *) return ;; esac
        names=
        for child in $(cat /proc/$$/task/*/children); do
            name=$(tr '\0' '\n' <"/proc/$child/cmdline" | sed -n '/^--crate-name$/{n;p;}')
            names="$names${name:+ $name}"
        done
        if [ -n "$names" ]; then echo "   Compiling ...$names" >&3; fi
    done
}

seen=:
IFS=:
for directory in $PATH ${HOME:+"$HOME/.cargo/bin"} /usr/bin; do
    case "$seen" in *":$directory:"*) continue ;; esac
    seen=$seen$directory:
    [ -x "$directory/cargo" ] && [ -x "$directory/rustc" ] || continue
    version=$("$directory/rustc" --version 2>/dev/null | cut -d ' ' -f 2)
    if printf '%s\n%s\n' "$wanted" "${version:-0}" | sort -V -C; then
        unset IFS
        if [ ! -t 2 ]; then tell & fi
        # First in the path: cargo looks for rustc there.
        PATH=$directory:$PATH exec "$directory/cargo" "$@"
    fi
    echo "rust: $directory/rustc is passed over: ${version:-it does not run}, and $wanted or newer is needed" >&2
done
unset IFS
beside=${CARGO_TARGET_DIR:-$(dirname "$0")/../target}/debian-rust
case "$seen" in
*/debian-rust/usr/bin:*) ;; # It comes from there, and does not run.
*) [ ! -e "$beside/unpacked" ] || exec "$(dirname "$0")/debian-rust.sh" "$@" ;;
esac
echo "rust: there is no Rust $wanted or newer here: packaging/setup-test.sh installs Debian's, https://rustup.rs has it for all" >&2
exit 127
