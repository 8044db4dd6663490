#!/bin/sh
# Runs shellcheck on every shell script of the tree. A script in scripts/shellcheck.exempt has known findings and is left out
# while its checksum matches: fix the findings when you change it, and delete its line.
set -eu
cd "$(dirname "$0")/.."
exempt=scripts/shellcheck.exempt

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
    if is_script "$file" && ! grep -qxF "$(sha256sum "$file")" "$exempt"; then set -- "$@" "$file"; fi
done <"$files"
shellcheck --external-sources "$@"
sha256sum --quiet --check "$exempt" || { echo "shellcheck: delete the lines of those files from $exempt" >&2; exit 1; }
echo "shellcheck: $# scripts pass, $(wc -l <"$exempt") unchanged ones are exempt"
