#!/bin/sh
# Runs shellcheck on every shell script of the tree.
set -eu
cd "$(dirname "$0")/.."

is_script() {
    case $1 in
    *.sh) ;;
    *) head -n 1 "$1" | grep -aqE '^#!.*[/ ](sh|bash|dash|openrc-run)( |$)' ;;
    esac
}

files=$(mktemp)
trap 'rm -f "$files"' EXIT
find . \( -name .git -o -name target -o -name corpus -o -name vectors \) -prune -o -type f ! -name '*.rs' -printf '%P\n' >"$files"
set --
while read -r file; do
    if is_script "$file"; then set -- "$@" "$file"; fi
done <"$files"
shellcheck --external-sources "$@"
echo "shellcheck: $# scripts pass"
