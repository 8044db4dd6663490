#!/bin/sh
# Puts moto, an S3 server in Python, into target/moto for the tests of `#@ witness s3:`. Debian's version is too old to know
# If-None-Match. Where PyPI cannot be reached those tests say that they are skipped.
set -eu

place=$(realpath -m "$(dirname "$0")/../target/moto")
[ ! -x "$place/serve" ] || exit 0
if ! { /usr/bin/python3 -m venv "$place" && "$place/bin/pip" install --quiet 'moto[s3]==5.1.*' flask flask-cors; }; then
    rm -rf "$place"
    echo "setup: moto could not be installed from PyPI" >&2
    exit 0
fi
cat >"$place/serve" <<PYTHON
#!$place/bin/python3
# moto checks If-None-Match and stores the object in two steps, so two threads could both create one key. S3 does not allow that.
import moto.server as server

run = server.run_simple
server.run_simple = lambda *arguments, **options: run(*arguments, **{**options, "threaded": False})
server.main()
PYTHON
chmod +x "$place/serve"
