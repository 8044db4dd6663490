#!/bin/sh
# Builds the fuzz targets without libFuzzer, and runs each on its saved corpus. Fails if one panics or has no inputs.
set -eu
cd "$(dirname "$0")"
target_dir=${CARGO_TARGET_DIR:-$PWD/../target}/fuzz
cargo build --quiet --locked --bins --target-dir "$target_dir"

log=$(mktemp)
trap 'rm -f "$log"' EXIT
status=0
for source in targets/*.rs; do
    target=$(basename "$source" .rs)
    # The program prints the name of each input before it tries it.
    if "$target_dir/debug/$target" "corpus/$target" >"$log" && [ -s "$log" ]; then
        echo "fuzz-replay: $target passes $(wc -l <"$log") inputs"
    else
        echo "error: the fuzz target $target fails; its last input: $(tail -n 1 "$log")" >&2
        status=1
    fi
done
exit "$status"
