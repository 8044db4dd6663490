#!/bin/sh
# `make test-arm`: the unit tests of types, guard, core, wire and sys, built for arm64 and armhf as the packages are, under an emulator.
# The arguments are put before each test program (sudo).
set -eu
cd "$(dirname "$0")/../.."
# This fetches the emulators. They are called by name below, because a user namespace has no right to real-time scheduling.
"$@" scripts/emulated.sh true
qemu=$(realpath "${CARGO_TARGET_DIR:-target}")/qemu/usr/bin/qemu

skips=
skip() { echo "Not applicable: $1, because qemu-user lacks $2"; skips="$skips --skip $1"; }
skip udp::tests 'a socket option of every link'
skip ethtool:: SIOCETHTOOL
skip tables_are_found_by_prefix NETLINK_NETFILTER
skip carrier_is_monitored_once_data_arrive TIOCVHANGUP
skip giving_up_a_vote 'the speed for millions of states'
skip an_abstaining_standby 'the speed for millions of states'

# One at a time: an emulated fork holds the open files of other tests for too long.
# shellcheck disable=SC2086 # words on purpose
exec scripts/static.sh arm64,armhf test --lib --no-fail-fast \
    --package systole-types --package systole-guard --package systole-core --package systole-wire --package systole-sys \
    --config "target.aarch64-unknown-linux-musl.runner = '$* $qemu-aarch64'" \
    --config "target.armv7-unknown-linux-musleabihf.runner = '$* $qemu-arm'" -- --test-threads 1 $skips
