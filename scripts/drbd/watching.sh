# shellcheck shell=bash disable=SC2034,SC2154 # variables are shared with test.sh
# Sourced by test.sh. Waits for the guests, and checks their data. `settle` sets $writer (the primary) and $standby.

note() {
    echo "$(date +%T) $*"
    echo "test: $*" | tee -a "$work"/{alpha,beta}.console >/dev/null
}

fail() {
    local node
    echo "FAIL $story: $*"
    for node in alpha beta; do
        echo "--- $node"
        patience=30 on $node 'cat /proc/drbd; ps -eo pid,stat,etime,time,wchan,args; systole status' || true
        tail -n 25 "$work/$node.console"
    done
    exit 1
}

# The limit is only there to end a test that has failed.
await() { # WHAT COMMAND...
    local until=$((SECONDS + ${DRBD_PATIENCE:-400}))
    until "${@:2}" >/dev/null; do
        [ $SECONDS -lt $until ] || fail "waited in vain until $1"
        sleep 1
    done
}

must() { on "$1" "$2" >"$work/said" || fail "$1: $2: $(cat "$work/said")"; }
refuses() { # NODE LINE WORDS
    if on "$1" "$2" >"$work/said" || ! grep -q "$3" "$work/said"; then fail "$1: $2 must fail with '$3': $(cat "$work/said")"; fi
}

count() { wc -l <"$work/$1.confirmed"; }
confirms_beyond() { [ "$(count "$1")" -gt "$2" ]; }
# Waits for more than one record, because one may already have been in flight.
await_writes() { await "$1 confirms records" confirms_beyond "$1" $(($(count "$1") + 3)); }

# Tests whether the guest's console has shown the text since the last `note`.
has_said() { tac "$work/$1.console" | awk -v words="$2" '/test: / { over = 1 } !over && $0 ~ words { found = 1 } END { exit !found }'; }
drbd_is() { patience=60 on "$1" "grep -q '$2' /proc/drbd"; }
status_has() { patience=60 on "$1" 'systole status --json; true' | jq -e -n "input | $2" >/dev/null 2>&1; }

is_settled() {
    for writer in alpha beta; do
        standby=${other[$writer]}
        drbd_is $writer 'Connected ro:Primary/Secondary ds:UpToDate/UpToDate' || continue
        status_has $writer '.groups[0] | .here == "running" and (.copy == null or (.copy | .complete and .agreed and .right == null))'
        return
    done
    return 1
}

settle() {
    await "one node serves, and both copies are complete" is_settled
    await_writes "$writer"
}

boot() { # NODE...
    local node
    for node; do power_on "$node"; done
    for node; do await "$node has booted" answers "$node"; done
    plug_serial
}

# Ignore lines truncated by a power cut: they lack the full stop, or run into the next line.
confirmed() { cat "$work"/*.confirmed | grep -aE '^[0-9]+ (alpha|beta) [0-9a-f]{8} \.$' | sort -u; }

# Sets $total, $missing and $twice. Reads the file from the disk, bypassing the writer's cache.
reckon() {
    confirmed >"$work/confirmed"
    must "$writer" 'dd if=/srv/records iflag=direct bs=1M status=none'
    total=$(wc -l <"$work/confirmed")
    missing=$(sort -u "$work/said" | comm -23 "$work/confirmed" - | tee "$work/missing" | wc -l)
    twice=$(cut -d ' ' -f 1 "$work/confirmed" | sort | uniq -d | wc -l)
}

judge() {
    reckon
    echo "$total records confirmed, $missing missing, $twice numbers confirmed twice"
    [ "$missing/$twice" = 0/0 ] || fail "confirmed records are lost: $(head -n 3 "$work/missing")"
}
