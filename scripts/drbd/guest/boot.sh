#!/bin/sh
# Process 1 of a guest. The kernel's command line gives $node and $number. DRBD is left down: Systole has to bring it up.
export PATH=/usr/sbin:/usr/bin
: "${node:?}" "${number:?}"
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
mount -t tmpfs run /run
ln -s /proc/self/fd /dev/fd
hostname "$node"
ip link set lo up
# eth0 carries clients, heartbeats and the witness, eth1 carries DRBD, and eth2 the test's commands.
for card in 0 1 2; do
    ip address add "10.0.$card.$number/24" dev "eth$card"
    ip link set "eth$card" up
done
stty -F /dev/ttyS2 raw 115200
nc -ll -p 23 -e /bin/sh &
echo "boot: $node is up"
while :; do
    if [ -e /etc/ha.d/enabled ]; then
        systoled &
        echo $! >/run/daemon
        wait $!
        rm /run/daemon
    fi
    sleep 1
done
