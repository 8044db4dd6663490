#!/bin/sh
# Puts moto, an S3 server in Python, into target/moto for the tests of `#@ witness s3:`. Debian's version is too old to know
# If-None-Match. Where PyPI cannot be reached those tests say that they are skipped.
set -eu

place=$(dirname "$0")/../target/moto
[ ! -x "$place/bin/moto_server" ] || exit 0
if ! { /usr/bin/python3 -m venv "$place" && "$place/bin/pip" install --quiet 'moto[s3]==5.1.*' flask flask-cors; }; then
    rm -rf "$place"
    echo "setup: moto could not be installed from PyPI" >&2
fi
