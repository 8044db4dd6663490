# shellcheck shell=bash disable=SC2016 # quoted commands are expanded in the guest
# Sourced by test.sh. Injects up to three seeded random faults in each round, then repairs them. The pair must recover without an
# operator. Every other round starts without waiting for that recovery.

misfortunes=(power_cut power_cut both_lose_power cut_off lan replication serial stand_still witness daemon_killed disk_full move)

draw() { drawn=$((RANDOM % $1)); }
is_on() { [ -n "${pid[$1]:-}" ] && [ -z "${still[$1]:-}" ]; }

befall() { # MISFORTUNE NODE
    is_on "$2" || return 0
    note "$1 $2"
    case $1 in
    power_cut | cut_off) "$1" "$2" ;;
    both_lose_power) power_cut alpha; power_cut beta; still=() ;;
    lan | replication) pull "$2" "$1" ;;
    serial) pull_serial ;;
    stand_still) stand_still "$2"; still[$2]=yes ;;
    witness) witness_off ;;
    daemon_killed) on "$2" 'kill -KILL $(cat /run/daemon)' >/dev/null || true ;;
    disk_full) on "$2" 'fallocate -l $(($(stat -f -c "%f * %S" /) - 20000000)) /full; cat /dev/zero >>/full' >/dev/null || true ;;
    move) on "$2" 'systole standby --timeout 1' >/dev/null || true ;;
    esac
}

mend() {
    local node off=()
    note "all faults are repaired"
    [ -n "${pid[witness]:-}" ] || witness_on
    for node in alpha beta; do
        if [ -z "${pid[$node]:-}" ]; then off+=("$node"); continue; fi
        wake $node
        plug $node lan
        plug $node replication
    done
    still=()
    boot "${off[@]}"
    for node in alpha beta; do await "$node has room" on $node 'rm -f /full; sync -f /'; done
}

chaos() {
    local seed=${CHAOS_SEED:-$RANDOM} until=$((SECONDS + ${CHAOS_MINUTES:-7} * 60)) nodes=(alpha beta) rounds=0 left misfortune
    declare -gA still=()
    echo "CHAOS_SEED=$seed"
    RANDOM=$seed
    while [ $SECONDS -lt $until ]; do
        draw 3
        for ((left = drawn; left >= 0; left--)); do
            draw ${#misfortunes[@]}
            misfortune=${misfortunes[drawn]}
            draw 2
            befall "$misfortune" "${nodes[drawn]}"
            draw 25
            sleep $drawn
        done
        mend
        rounds=$((rounds + 1))
        draw 2
        if [ $drawn = 0 ]; then
            settle
            judge
        else
            draw 20
            sleep $drawn
        fi
    done
    echo "$rounds rounds"
}
