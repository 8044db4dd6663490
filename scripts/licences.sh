#!/bin/sh
# Writes target/libraries.gz: the notices that must travel with the libraries in the programs.
set -eu
cd "$(dirname "$0")/.."
target=${CARGO_TARGET_DIR:-target}

crates=$(scripts/rust.sh tree --locked --package systole --package systoled --package systole-replica --edges normal --prefix none --no-dedupe --format '{p}|{l}' --target all)
{
    echo "$crates" | sed -n 's/^\([^ ]*\) v\([^ |]*\)[^|]*|\(.*\)/\1 \2 \3/p' | grep -v '^systole' | LC_ALL=C sort -u |
        while read -r name number licence; do
            printf '==== %s %s: %s\n' "$name" "$number" "$licence"
            find "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*/"$name-$number" -maxdepth 1 -type f \
                \( -iname 'licen[cs]e*' -o -iname 'copying*' -o -iname 'copyright*' -o -iname 'notice*' \) \
                ! -iname '*apache*' -exec cat {} + || true
        done
    echo '==== the standard library of Rust: MIT OR Apache-2.0'
    echo '==== libunwind, in a static program: Apache-2.0 WITH LLVM-exception'
    echo '==== musl, in a static program: MIT'
    for notice in "$target"/musl/*/usr/share/doc/musl-dev/copyright; do
        if [ -e "$notice" ]; then cat "$notice"; break; fi
    done
} | gzip -9n >"$target/libraries.gz"
