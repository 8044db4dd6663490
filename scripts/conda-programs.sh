#!/bin/sh
# Installs two programs from conda-forge below target/conda, for the full tier of the tests. Debian has neither: MinIO, an S3 server
# that checks signatures, and the curl of Rocky Linux 8. Where they cannot be installed, their tests say that they are skipped.
set -eu

place=$(realpath -m "$(dirname "$0")/../target/conda")

# Arguments: the program, and the package that has it.
install_program() {
    [ ! -x "$place/$1/bin/$1" ] || return 0
    if ! command -v micromamba >/dev/null; then
        echo "setup: $1 is installed with micromamba, which is not on the PATH. How to get it:" >&2
        echo "setup: https://mamba.readthedocs.io/en/latest/installation/micromamba-installation.html" >&2
    elif ! micromamba create --yes --quiet --always-copy --prefix "$place/$1" --override-channels --channel conda-forge "$2"; then
        rm -rf "${place:?}/$1"
        echo "setup: $2 could not be installed from conda-forge" >&2
    fi
}

install_program minio minio-server=2025.01.20.14.49.07
install_program curl curl=7.61.1
