#!/bin/bash
# Runs make targets one after the other, and ends with a table of the last result of each. A failed target does not keep the next
# ones from running, and one that skips a test counts as failed.
# A second call resumes: it leaves out what has passed on this commit with the same options, unless files have been edited since.
set -euo pipefail
cd "$(dirname "$0")/../.."

records=${CARGO_TARGET_DIR:-target}/test-long
mkdir -p "$records"

# The variables on make's command line. The choice of parts changes no part's result.
options=$(sed -nE 's/ LONG_CHECKS=(\\.|[^ ])*//; s/(^|.* )-- //p' <<<"${MAKEFLAGS:-}")

# Without Git, no result can be tied to a version.
current_commit() {
    git describe --always --dirty --exclude '*' 2>/dev/null || echo unknown-dirty
}

has_passed() {
    local target=$1 commit=$2 known_commit result known_options
    [[ $commit != *-dirty && -e $records/$target.result ]] || return 1
    IFS=$'\t' read -r known_commit result _ known_options <"$records/$target.result"
    [[ $known_commit == "$commit" && $result == passed && $known_options == "$options" ]]
}

record() {
    printf '%s\t%s\t%s\t%s\n' "$2" "$3" "$4" "$options" >"$records/$1.result"
}

status=0
for target; do
    commit=$(current_commit)
    if has_passed "$target" "$commit"; then
        echo "==> make $target has already passed on $commit"
        continue
    fi

    echo "==> make $target"
    record "$target" "$commit" unfinished 0
    started=$SECONDS
    result=passed
    if ! make --no-print-directory "$target" 2>&1 | tee "$records/$target.log" || grep -q '^SKIPPED ' "$records/$target.log"; then
        result=FAILED
        status=1
    fi
    record "$target" "$commit" "$result" $((SECONDS - started))
done

row='%-20s %-16s %-10s %8s  %s\n'
# shellcheck disable=SC2059 # the format is a constant
{
    printf "\n$row" part commit result time options
    for file in "$records"/*.result; do
        [ -e "$file" ] || continue
        IFS=$'\t' read -r commit result seconds known_options <"$file"
        printf "$row" "$(basename "$file" .result)" "$commit" "$result" "$seconds s" "$known_options"
    done
}
echo "The logs are in $records. Delete that directory to run every part again."
exit "$status"
