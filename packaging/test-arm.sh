#!/bin/sh
# `make test-arm`: the unit tests of core, wire and sys, built for arm64 and armhf as the packages are, under an emulator.
# The arguments are put before each test program (sudo).
set -eu
cd "$(dirname "$0")/.."
status=0
for architecture in arm64 armhf; do
    packaging/static.sh "$architecture" test --lib --no-fail-fast --package systole-core --package systole-wire --package systole-sys \
        --config "target.'cfg(unix)'.runner = '$* $PWD/packaging/emulated.sh'" || status=$?
done
exit "$status"
