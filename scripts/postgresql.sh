#!/bin/sh
# Installs the oldest and the newest supported PostgreSQL from conda-forge into target/postgresql, for `make test-postgresql`.
# A Debian release has only one version. Without micromamba the tests of the others are skipped.
set -eu

place=$(realpath -m "$(dirname "$0")/../target/postgresql")
for version in 13 18; do
    [ ! -x "$place/$version/bin/postgres" ] || continue
    if ! micromamba create --quiet --yes --prefix "$place/$version" --override-channels --channel conda-forge "postgresql=$version"; then
        rm -rf "${place:?}/$version"
        echo "setup: PostgreSQL $version could not be installed; that takes micromamba and conda-forge" >&2
    fi
done
