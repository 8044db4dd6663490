#!/bin/sh
# Prints the version of this tree: 1.2.0 at the tag v1.2.0, and 1.2.0~rc1 at v1.2.0-rc1. After a tag, the time of the latest change
# is appended, so that each later package sorts higher. Before the first tag the number is that of Cargo.toml.
# Packages, `make install` and the program all take their version from here.
set -eu
cd "$(dirname "$0")/.."
number=$(sed -n '/^\[workspace.package\]/,/^\[/s/^version = "\(.*\)"/\1/p' Cargo.toml)
newest() { xargs -0r stat -c %Y -- 2>/dev/null | sort -n | tail -n 1; }
# Git would otherwise refuse to work as root in another user's checkout.
in_git() { git -c safe.directory="$PWD" "$@" 2>/dev/null; }
if tag=$(in_git describe --tags --abbrev=0 --match 'v[0-9]*'); then
    number=$(echo "${tag#v}" | tr - '~')
    case $number in *[!0-9A-Za-z.+~]*) echo "version: the tag $tag is no version; write it like v1.2.0" >&2; exit 1 ;; esac
    if [ "$(in_git describe --tags --dirty --match 'v[0-9]*')" = "$tag" ]; then echo "$number"; exit; fi
fi
if at=$(in_git log -1 --format=%ct); then
    # Uncommitted changes count with their modification time.
    changed=$(in_git ls-files -z --modified | newest)
    if [ "${changed:-0}" -gt "$at" ]; then at=$changed; fi
else
    # Without Git, use the modification times, which `git archive` sets to the commit time.
    at=$(find Cargo.toml Cargo.lock CHANGELOG.md crates packaging scripts -type f -print0 | newest)
fi
echo "$number+$(date -u -d "@$at" +%Y%m%d.%H%M%S)"
