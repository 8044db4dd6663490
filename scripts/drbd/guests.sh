# shellcheck shell=bash disable=SC2034,SC2154 # variables are shared with test.sh and the other files that it sources
# Sourced by test.sh. Creates and controls the guests alpha and beta, their links, and the witness.
# The logs in $work are NODE.console (kernel, daemon and handler), NODE.confirmed (the writer's records) and witness.log.

declare -A number=([alpha]=1 [beta]=2) other=([alpha]=beta [beta]=alpha) card=([lan]=0 [replication]=1) pid
# Check for hardware virtualisation: /dev/kvm may exist without it (PVM), and then cannot boot Debian's kernel.
accelerators=(-accel 'tcg,tb-size=256')
if grep -qwE 'vmx|svm' /proc/cpuinfo; then accelerators=(-accel kvm "${accelerators[@]}"); fi

# The timeouts are long, because an emulator on a busy machine can stall for seconds.
write_files() { # DIRECTORY
    mkdir -p "$1/ha.d/resource.d" "$1/drbd.d"
    printf '%s\n' 'node alpha beta' 'keepalive 1' "deadtime ${DRBD_DEADTIME:-20}" 'initdead 120' 'auto_failback off' \
        'ucast eth0 10.0.0.1' 'ucast eth0 10.0.0.2' 'baud 115200' 'serial /dev/ttyS1' '#@ witness third 10.0.0.9' \
        '#@ fastdead off' >"$1/ha.d/ha.cf"
    echo 'alpha drbd::r0 mounted writer 10.0.0.100/24/eth0' >"$1/ha.d/haresources"
    cat >"$1/drbd.d/r0.res" <<'CONF'
resource r0 {
    device /dev/drbd0;
    disk /dev/vdb;
    meta-disk internal;
    disk { fencing resource-and-stonith; c-min-rate 0; resync-rate 20M; }
    net { protocol C; ping-timeout 30; connect-int 7; }
    handlers { fence-peer "/handler systole outdate-peer"; }
    on alpha { address 10.0.1.1:7788; }
    on beta { address 10.0.1.2:7788; }
}
CONF
}

make_disks() { # PROGRAM
    local root=$work/root node
    cp -a "$built/root" "$root"
    strip -o "$root/usr/bin/systole" "$1"
    strip -o "$root/usr/bin/systoled" "${1%/*}/systoled"
    cp "$here"/guest/{boot.sh,handler} "$root"
    write_files "$root/etc"
    (umask 077 && "$1" keygen >"$root/etc/ha.d/authkeys")
    install -D -t "$root/usr/lib/systole/resource.d" "$here"/../../packaging/resource.d/{drbd,drbddisk}
    cp "$here"/guest/{mounted,writer} "$root/etc/ha.d/resource.d"
    install -d "$root/usr/lib/heartbeat"
    ln -s /usr/bin/systole "$root/usr/lib/heartbeat/drbd-peer-outdater"
    mkdir "$work/witness"
    cp -p "$root"/etc/ha.d/{ha.cf,authkeys} "$work/witness"
    for node in alpha beta; do
        mke2fs -q -t ext4 -d "$root" "$work/$node.system" 500M >/dev/null
        truncate -s 64M "$work/$node.data"
        : >"$work/$node.confirmed"
    done
    rm -r "$root"
}

make_network() {
    local net node
    ip link set lo up
    for net in 0 1 2; do
        ip link add "net$net" up type bridge
        for node in alpha beta; do
            ip tuntap add "$node$net" mode tap
            ip link set "$node$net" master "net$net" up
        done
    done
    ip address add 10.0.0.9/24 dev net0
    ip address add 10.0.2.9/24 dev net2
}

# Runs a line of shell in a guest, with its output and status; 255 if there was no answer.
on() { # NODE LINE
    local answer
    answer=$(printf '(%s\n) </dev/null 2>&1; printf "\\nstatus %%s" $?; exit\n' "$2" |
        timeout "${patience:-300}" socat -t "${patience:-300}" - "TCP:10.0.2.${number[$1]}:23,shut-none,connect-timeout=5" 2>/dev/null)
    [[ $answer =~ $'\n'"status "([0-9]+)$ ]] || return 255
    printf %s "${answer%$'\n'status *}"
    return "${BASH_REMATCH[1]}"
}

end() { # NAME
    [ -n "${pid[$1]:-}" ] || return 0
    kill -KILL "${pid[$1]}" 2>/dev/null || true
    wait "${pid[$1]}" 2>/dev/null || true
    pid[$1]=
}

# The guest's page cache is lost. Writes that reached its virtual disk survive, as with a battery-backed controller.
power_cut() { end "$1"; }

power_on() { # NODE
    local net cards=() n=${number[$1]}
    for net in 0 1 2; do
        cards+=(-netdev "tap,id=net$net,ifname=$1$net,script=no,downscript=no"
            -device "virtio-net-pci,netdev=net$net,id=eth$net,mac=52:54:00:00:0$net:0$n,romfile=")
    done
    (cd "$work" && exec nice qemu-system-x86_64 "${accelerators[@]}" -smp 1 -m 384 -nodefaults -no-user-config -display none \
        -kernel "$built/vmlinuz" -initrd "$built/initrd" \
        -append "console=ttyS0,115200 quiet mitigations=off nowatchdog no_timer_check cryptomgr.notests node=$1 number=$n" \
        -drive "file=$1.system,format=raw,if=virtio,cache=unsafe" -drive "file=$1.data,format=raw,if=virtio,cache=unsafe" \
        "${cards[@]}" -device virtio-rng-pci -monitor "unix:$1.monitor,server=on,wait=off" \
        -chardev "file,id=console,path=$1.console,append=on" -serial chardev:console \
        -serial "unix:$1.serial,server=on,wait=off" \
        -chardev "file,id=confirmed,path=$1.confirmed,append=on" -serial chardev:confirmed) 2>>"$work/$1.qemu" &
    pid[$1]=$!
}

answers() { patience=20 on "$1" true; }
monitor() { (cd "$work" && echo "$2" | timeout 60 socat -t 60 - "UNIX:$1.monitor" >/dev/null); }
pull() { monitor "$1" "set_link eth${card[$2]} off"; } # NODE lan|replication
plug() { monitor "$1" "set_link eth${card[$2]} on"; }
stand_still() { kill -STOP "${pid[$1]}"; }
wake() { kill -CONT "${pid[$1]}"; }

pull_serial() { end serial; }
# The serial link closes when either guest stops, so reconnect it after each power_on.
plug_serial() {
    end serial
    (cd "$work" && exec socat UNIX:alpha.serial,retry=60 UNIX:beta.serial,retry=60 2>/dev/null) &
    pid[serial]=$!
}

witness_off() { end witness; }
witness_on() {
    end witness
    "$program" --config-dir "$work/witness" --state-dir "$work/witness/state" --run-dir /run/witness witness serve \
        >>"$work/witness.log" 2>&1 &
    pid[witness]=$!
}
