#!/bin/sh
# Installs programs that Debian lacks from conda-forge, each into target/conda/NAME. Where one cannot be installed, its tests say
# that they are skipped.
# Arguments: the names of the programs.
set -eu

for name; do
    client=
    case $name in
    minio) package=minio-server=2025.01.20.14.49.07 ;;
    postgresql-*) package=postgresql=${name#*-} ;;
    docker-compose | newest-compose) package='docker-compose>=2' ;;
    cargo-deny) package='cargo-deny>=0.19' ;;
    moto_server) package=moto=5 ;;
    mysql) package=mysql-server=8 client=mysql-client=8 ;;
    *) echo "usage: $0 [minio | moto_server | mysql | postgresql-VERSION | docker-compose | newest-compose | cargo-deny]..." >&2; exit 2 ;;
    esac

    prefix=$(realpath -m "$(dirname "$0")/../target/conda/$name")
    [ ! -e "$prefix/installed" ] || continue
    rm -rf "$prefix"
    if ! command -v micromamba >/dev/null; then
        echo "setup: $name is installed with micromamba, which is not on the PATH. How to get it:" >&2
        echo "setup: https://mamba.readthedocs.io/en/latest/installation/micromamba-installation.html" >&2
    elif micromamba create --yes --quiet --always-copy --prefix "$prefix" --override-channels --channel conda-forge "$package" ${client:+"$client"}; then
        touch "$prefix/installed"
    else
        rm -rf "$prefix"
        echo "setup: $name could not be installed from conda-forge" >&2
    fi
done
