#!/bin/sh
# The compiler of make coverage, which cargo calls for the workspace's own crates. COVERAGE_OBJECT comes from coverage.sh.
set -eu
case ${CARGO_PKG_NAME:-xtask} in xtask) exec "$@" ;; esac
# With relocated counters, a program counts directly in its file, so nothing is lost when a test cuts the power.
exec "$@" -C instrument-coverage -C llvm-args=-runtime-counter-relocation \
    -C "link-arg=$COVERAGE_OBJECT" -C link-arg=-Wl,--defsym=__llvm_profile_filename=coverage_file
