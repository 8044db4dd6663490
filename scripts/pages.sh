#!/bin/sh
# Copies pages, and every file that they link to directly or indirectly, into a directory. Relative paths are kept, so the links
# keep working. Arguments: the directory, then the pages.
set -eu
target=$1
shift
cd "$(dirname "$0")/.."
list=$(mktemp)
trap 'rm -f "$list"' EXIT
# Prints the link targets of a Markdown file, relative to the repository's root.
links() {
    case $1 in *.md) ;; *) return 0 ;; esac
    grep -oE '\]\([^)# ]+' "$1" | sed 's/^](//' | grep -vE '^[a-z]+:' | while read -r link; do
        realpath -m --relative-to=. "$(dirname "$1")/$link"
    done
}
printf '%s\n' "$@" >"$list"
# The list grows while it is read.
# shellcheck disable=SC2094
while read -r page; do
    if [ ! -f "$page" ]; then
        echo "pages: broken link: $page does not exist" >&2
        exit 1
    fi
    install -D -m 644 "$page" "$target/$page"
    links "$page" | while read -r link; do
        grep -qxF "$link" "$list" || echo "$link" >>"$list"
    done
done <"$list"
