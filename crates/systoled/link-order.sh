#!/usr/bin/env bash
# Prints the functions that a pair with Apache runs after its start-up. crates/systoled/build.rs explains why.
# Needs root, valgrind 3.22 or newer, and a release build with symbols:
#   CARGO_PROFILE_RELEASE_STRIP=none cargo build --release --package systoled --package systole
#   crates/systoled/link-order.sh target/release >crates/systoled/link-order.txt
set -euo pipefail
programs=$(realpath "${1:?usage: link-order.sh DIRECTORY}")
# In its own namespaces, every process, mount and interface ends with the script.
[ "$$" = 1 ] || exec unshare --net --mount --pid --fork --kill-child --mount-proc "$0" "$programs"
mount -t tmpfs link-order /run
mount -t tmpfs link-order /mnt

# Under valgrind, /proc/self/exe is valgrind itself. A copy starts its hands process from a path of the same length.
LC_ALL=C sed 's,/proc/self/exe,/mnt//systoled,g' "$programs/systoled" >/mnt/systoled
chmod +x /mnt/systoled

mkdir /mnt/config
printf '#@ profile default\nbcast eth0\nauto_failback off\nnode alpha beta\n' >/mnt/config/ha.cf
echo 'alpha IPaddr2::192.0.2.80/24/eth0:0 apache2' >/mnt/config/haresources
(umask 077 && printf 'auth 1\n1 sealed %s\n' "$(od -An -N32 -tx1 /dev/urandom | tr -d ' \n')" >/mnt/config/authkeys)

ip netns add alpha
ip netns add beta
ip link add eth0 netns alpha type veth peer eth0 netns beta
host=0
for node in alpha beta; do
    host=$((host + 1))
    ip -n "$node" address add "192.0.2.$host/24" brd + dev eth0
    ip -n "$node" link set eth0 up
    ip -n "$node" link set lo up
    ip netns exec "$node" unshare --uts sh -ec \
        "hostname $node; mount -t tmpfs node /run; mkdir /run/lock; mount -t tmpfs node /var/log/apache2; exec \"\$@\"" sh \
        valgrind --quiet --tool=callgrind --demangle=no --compress-strings=no --callgrind-out-file=/mnt/profile.%p \
        --trace-children=yes --trace-children-skip='/usr/*,/bin/*,/sbin/*,/etc/*' --zero-before='*release_startup_code*' \
        /mnt/systoled --config-dir /mnt/config --state-dir "/mnt/$node/state" --run-dir "/mnt/$node/run" >&2 &
done

# Long enough for the periodic checks to run.
sleep 45
"$programs/systole" --config-dir /mnt/config --run-dir /mnt/alpha/run status >&2
# valgrind writes its profile when a signal ends the process. A clean shutdown would add code that a running node does not need.
mapfile -t processes < <(pgrep --full callgrind)
kill -ALRM "${processes[@]}"
pidwait --full callgrind || true
sed -n "s/^fn=\([^']*\).*/\1/p" /mnt/profile.* >/mnt/executed
nm --defined-only /mnt/systoled >/mnt/symbols
# Identical functions share one address, and their section may be named after any of them. The hashes in a symbol change with every
# build, so they are removed.
awk 'pass == 1 { executed[$0] } pass == 2 && ($3 in executed) { used[$1] } pass == 3 && ($1 in used) { print $3 }' \
    pass=1 /mnt/executed pass=2 /mnt/symbols pass=3 /mnt/symbols |
    sed -E 's/17h[0-9a-f]{16}E.*/17h/; /^_R/s/Cs[[:alnum:]]+_/Cs*_/g' | LC_ALL=C sort -u
