#!/bin/sh
# Gives a guest the files of a pair with a DRBD resource of its own (docs/drbd.md), on which Redis keeps its data.
set -eu
[ -d /run/lab ] || { echo "$0 runs only in a guest of the lab" >&2; exit 1; }
if [ "$(hostname)" = alpha ]; then number=1; else number=2; fi

cat >/etc/systemd/system/direct-cable.service <<END
[Unit]
Before=systoled.service
[Service]
Type=oneshot
ExecStart=sh -c 'ip address add 10.0.1.$number/24 dev eth1 && ip link set eth1 up && modprobe drbd'
[Install]
WantedBy=multi-user.target
END
systemctl enable --now direct-cable
systemctl disable --now apache2 redis-server docker docker.socket containerd

install -D -m 644 /dev/stdin /etc/ha.d/ha.cf <<'END'
node alpha beta
keepalive 1
deadtime 10
initdead 60
auto_failback off
ucast eth0 192.168.1.10
ucast eth0 192.168.1.11
baud 115200
serial /dev/ttyS1
#@ witness nas 192.168.1.9
#@ fastdead off
END
echo 'alpha drbd::r0 mounted redis-server 192.168.1.236/24/eth0' >/etc/ha.d/haresources

echo 'global { usage-count no; }' >/etc/drbd.d/global_common.conf
cat >/etc/drbd.d/r0.res <<'END'
resource r0 {
    device /dev/drbd0;
    disk /dev/vdc;
    meta-disk internal;
    disk { fencing resource-and-stonith; c-min-rate 0; resync-rate 20M; }
    net { protocol C; ping-timeout 30; connect-int 7; }
    handlers { fence-peer "/handler systole outdate-peer"; }
    on alpha { address 10.0.1.1:7788; }
    on beta { address 10.0.1.2:7788; }
}
END
install /dev/stdin /handler <<'END'
#!/bin/sh
"$@"
status=$?
echo $status >>/run/handler-results
exit $status
END

# The agent Filesystem takes half a minute in an emulator.
install -D /dev/stdin /etc/ha.d/resource.d/mounted <<'END'
#!/bin/sh
is_mounted() { grep -q '^/dev/drbd0 ' /proc/mounts; }
case $1 in
start) is_mounted || mount -t ext4 /dev/drbd0 /var/lib/redis ;;
stop) ! is_mounted || umount /var/lib/redis || { fuser -skm /dev/drbd0; sleep 1; umount /var/lib/redis; } ;;
status) if is_mounted; then echo running; else echo stopped; exit 3; fi ;;
*) exit 2 ;;
esac
END
sync
