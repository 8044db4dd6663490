# shellcheck shell=bash disable=SC2016,SC2034,SC2154 # variables are shared with test.sh; quoted commands are expanded in the guest
# Sourced by test.sh, with one function for each scenario. Each starts with a healthy pair and repairs what it broke. The caller
# then checks the data.

stories=(planned_move standby_cut_off only_the_serial_line no_right writer_cut_off power_cut_of_the_writer outdated_refuses
    loss_accepted old_line old_line_with_dopd)

cut_off() { pull_serial; pull "$1" replication; pull "$1" lan; }
bring_back() { plug "$1" lan; plug "$1" replication; plug_serial; }
handler_ends() { await "the handler of $1 ends with $2" has_said "$1" "handler: $2"; }
# Retry, because an overloaded guest may be restarting its hands process, and then refuses the switchover.
hand_over() { await "$writer has handed over" on "$writer" 'systole standby --timeout 250'; }
stands_at() { [ "$(count "$1")" = "$2" ] || fail "$1 has confirmed records without the right"; }

start_daemons() { for node in alpha beta; do must $node 'touch /etc/ha.d/enabled; sync'; done; }
stop_daemons() {
    for node in "$standby" "$writer"; do
        must "$node" 'rm /etc/ha.d/enabled; kill $(cat /run/daemon); while [ -e /run/daemon ]; do sleep 1; done'
    done
}

# Sets the pair up as the manual describes.
first_pair() {
    local script='/usr/lib/systole/resource.d/drbd r0'
    witness_on
    boot alpha beta
    must beta 'mkfs.ext4 -q /dev/vdb'
    refuses beta 'echo no | systole replica setup' 'holds ext4'
    must beta 'blkid /dev/vdb | grep ext4 && blkdiscard -zf /dev/vdb && systole replica setup'
    refuses beta "$script start" 'is Inconsistent'
    must alpha 'echo yes | systole replica setup && systole replica setup'
    must alpha 'drbdadm primary r0 && mkfs.ext4 -q /dev/drbd0 && drbdadm secondary r0'
    must alpha "! $script check | grep ."
    must alpha "sed -i.good 's/fencing [a-z-]*;//' /etc/drbd.d/r0.res; $script check | grep 'disk { fencing' && drbdadm adjust r0"
    refuses alpha "$script start" 'runs without'
    must alpha 'mv /etc/drbd.d/r0.res.good /etc/drbd.d/r0.res && drbdadm adjust r0'
    start_daemons
}

planned_move() {
    for _ in there back; do
        hand_over
        await_writes "$standby"
        settle
    done
}

standby_cut_off() {
    cut_off "$standby"
    handler_ends "$writer" 7
    await_writes "$writer"
    await "$standby misses the writer" drbd_is "$standby" ro:Secondary/Unknown
    refuses "$standby" 'drbdadm primary r0' 'State change failed'
    handler_ends "$standby" 1
    bring_back "$standby"
}

only_the_serial_line() {
    pull "$standby" lan
    pull "$standby" replication
    handler_ends "$writer" 4
    await_writes "$writer"
    refuses "$standby" 'systole takeover' 'not caught up\|not in sync\|carrier'
    bring_back "$standby"
}

# DRBD takes seconds to detect the loss of its peer, and by then the witness is gone too.
no_right() {
    local before
    cut_off "$standby"
    witness_off
    handler_ends "$writer" 1
    before=$(count "$writer")
    await "$writer has stopped" status_has "$writer" '.groups[0].here == "want"'
    stands_at "$writer" "$before"
    witness_on
    bring_back "$standby"
}

# The old primary has its I/O suspended with the file system mounted, and must recover without a reboot.
writer_cut_off() {
    local before
    cut_off "$writer"
    await_writes "$standby"
    before=$(count "$writer")
    await "$writer has stopped" status_has "$writer" '.groups[0].here == "idle"'
    stands_at "$writer" "$before"
    bring_back "$writer"
}

power_cut_of_the_writer() {
    power_cut "$writer"
    await_writes "$standby"
    boot "$writer"
}

# Leaves only the outdated node running.
writer_dies_alone() {
    power_cut "$standby"
    handler_ends "$writer" 7
    await_writes "$writer"
    power_cut "$writer"
    boot "$standby"
    await "$standby has given the writer up" on "$standby" 'systole status | grep -q accept-loss'
}

outdated_refuses() {
    local before
    before=$(count "$standby")
    writer_dies_alone
    refuses "$standby" 'systole takeover --now' accept-loss
    refuses "$standby" 'drbdadm adjust r0; drbdadm primary r0' 'State change failed'
    stands_at "$standby" "$before"
    boot "$writer"
}

# The only scenario that loses records, so it also proves that the data check detects a loss.
loss_accepted() {
    local old=$writer
    writer_dies_alone
    must "$standby" 'systole takeover --now --accept-loss'
    await_writes "$standby"
    boot "$old"
    await "$old asks what shall become of its writes" has_said "$old" discard-my-data
    drbd_is "$old" 'ro:Secondary/Unknown ds:\(UpToDate\|Consistent\|Outdated\)' || fail "$old has dropped its writes unasked"
    must "$old" 'drbdadm disconnect r0; drbdadm connect --discard-my-data r0'
    settle
    reckon
    if [ "$missing" = 0 ] || [ "$twice" = 0 ]; then fail "the judge has not seen the loss"; fi
    grep -avxFf "$work/missing" "$work/$old.confirmed" >"$work/kept"
    cat "$work/kept" >"$work/$old.confirmed"
}

# Runs COMMAND with a Heartbeat-style configuration, further edited by the shell command LINE, then restores the usual one.
with_old_files() { # LINE COMMAND...
    stop_daemons
    for node in alpha beta; do
        must $node "cd /etc && tar -cf /files.tar ha.d drbd.d && sed -i /witness/d ha.d/ha.cf &&
            sed -i s/drbd::/drbddisk::/ ha.d/haresources && $1 && drbdadm adjust r0"
    done
    start_daemons
    "${@:2}"
    stop_daemons
    for node in alpha beta; do must $node 'tar -C /etc -xf /files.tar && rm /etc/ha.d/enabled -f && drbdadm adjust r0'; done
    start_daemons
}

move_and_cut() {
    settle
    hand_over
    await_writes "$standby"
    settle
    power_cut_of_the_writer
    # Without dopd, Systole does not manage the replica, so do what DRBD's own unit would.
    must "$writer" 'grep -q dopd /etc/ha.d/ha.cf || drbdadm up r0'
    settle
}

old_line() {
    with_old_files "rm ha.d/resource.d/drbddisk && sed -i 's/fencing [a-z-]*;//; /handlers/d' drbd.d/r0.res" move_and_cut
}

outdated_by_dopd() {
    move_and_cut
    note "replication is cut"
    pull "$standby" replication
    handler_ends "$writer" 4
    await_writes "$writer"
    refuses "$standby" 'systole takeover' 'not caught up\|not in sync'
    plug "$standby" replication
    settle
}

old_line_with_dopd() {
    with_old_files "echo 'respawn hacluster /usr/lib/heartbeat/dopd' >>ha.d/ha.cf && sed -i 's/resource-and-stonith/resource-only/
        s|systole outdate-peer|/usr/lib/heartbeat/drbd-peer-outdater -t 5|' drbd.d/r0.res" outdated_by_dopd
}
