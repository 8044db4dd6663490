#!/bin/sh
# Tests a built package under a temporary systemd. Installing must enable the daemon without starting it, removing must stop it,
# and purging must leave only the configuration. Then tests `make install` likewise. Needs root. Argument: the package.
set -eu
[ $# -eq 1 ] || { echo "usage: $0 PACKAGE.deb" >&2; exit 2; }
package=$(realpath "$1")
cd "$(dirname "$0")/../.."
test='test-install'
. scripts/test/boot.sh

files() { inside find /etc /lib /usr /var -xdev ! -path '/var/lib/dpkg*' ! -path '/var/log/*' | sort; }
# Most of /run is systemd's.
runs() { inside find /run -maxdepth 1 -name 'systole*'; }
forget() { inside rm -rf /etc/ha.d /etc/heartbeat; }

# If the host has Heartbeat installed, the package must replace it.
if inside dpkg-query -W heartbeat >/dev/null 2>&1; then
    inside dpkg -i /package.deb || fail "it does not take the place of heartbeat"
    # shellcheck disable=SC2016 # dpkg-query's own variable
    [ "$(inside dpkg-query -W -f '${db:Status-Status}' heartbeat)" != installed ] || fail "heartbeat is still installed"
    [ "$(inside realpath /usr/bin/cl_status)" = /usr/bin/systole ] || fail "cl_status is not ours"
    inside dpkg -P systole heartbeat || fail "both cannot be purged"
    forget
    inside rm -rf /var/lib/heartbeat
fi
# The host may have Systole installed.
inside dpkg -P systole >/dev/null 2>&1 || fail "the systole that is installed here cannot be purged"
files >"$work/before"
# Install without a running systemd, as when an image is built.
inside unshare --mount sh -eu <<'IMAGE' || fail "without a running systemd the package does not come and go"
mount -t tmpfs tmpfs /run
dpkg -i /package.deb
systoled --version
dpkg -P systole
IMAGE

# Existing files must be found under both directory names, and `check` must report conflicting ones.
inside sh -eu <<'PLACES' || fail "the two names of the configuration directory are not one place"
mkdir /etc/heartbeat
echo 'node a b' >/etc/heartbeat/ha.cf
dpkg -i /package.deb
[ "$(cat /etc/ha.d/ha.cf)" = 'node a b' ]
dpkg -P systole
cat /etc/heartbeat/ha.cf
mkdir /etc/ha.d
echo 'a 10.0.0.1' >/etc/ha.d/haresources
dpkg -i /package.deb
cat /etc/ha.d/ha.cf /etc/heartbeat/haresources
dpkg -P systole
rm -rf /etc/heartbeat
[ "$(cat /etc/ha.d/ha.cf)" = 'node a b' ]
mkdir /etc/heartbeat
echo 'node a c' >/etc/heartbeat/ha.cf
dpkg -i /package.deb
[ "$(cat /etc/ha.d/ha.cf)" = 'node a b' ]
[ "$(cat /etc/heartbeat/ha.cf)" = 'node a c' ]
systole check | grep '/etc/heartbeat/ha.cf is ignored'
dpkg -P systole
PLACES
forget

inside dpkg -i /package.deb >"$work/output" || fail "dpkg -i failed"
for step in 'systole init' 'systole join'; do
    grep -F "$step" "$work/output" || fail "the first installation does not print: $step"
done
inside systoled --version || fail "systoled --version failed"
inside systemd-analyze verify --recursive-errors=no systoled.service || fail "systemd finds faults in the unit"
[ "$(state LoadState) $(state ActiveState)" = "loaded inactive" ] || fail "installed, the node is $(state ActiveState)"
[ "$(inside systemctl is-enabled systoled)" = enabled ] || fail "installed, the unit is not enabled"
if inside systemctl start systoled 2>/dev/null; then fail "a start without a configuration reports success"; fi
[ "$(state ActiveState) $(state ExecMainStatus)" = "failed 6" ] || fail "without files the node is $(state ActiveState)"

# Configure the node as an administrator would.
set_up 'throwaway IPaddr2::192.168.1.236/24/eth0'
inside test -e /etc/heartbeat/ha.cf || fail "/etc/heartbeat is not /etc/ha.d"
inside systemctl start systoled || fail "the node does not start"
[ "$(state ActiveState)" = active ] || fail "started, the node is $(state ActiveState)"
node=$(state MainPID)
inside dpkg -i /package.deb >"$work/output" || fail "the same version could not be installed again"
if grep 'systole check' "$work/output"; then fail "an upgrade prints the steps of a first installation"; fi
[ "$(state MainPID)" = "$node" ] || fail "an upgrade disturbed the node"
# Heartbeat's tools must control the unit's daemon, and systemd must not restart it after `heartbeat -k`.
[ "$(inside cl_status hbstatus)" = "Heartbeat is running on this machine." ] || fail "cl_status does not find the node"
inside heartbeat -s || fail "heartbeat -s does not find the node"
inside heartbeat -k || fail "heartbeat -k failed"
[ "$(state ActiveState)" = inactive ] || fail "stopped by heartbeat -k, the node is $(state ActiveState)"
inside heartbeat || fail "heartbeat does not start the node"
[ "$(state ActiveState)" = active ] || fail "started by heartbeat, the node is $(state ActiveState)"
# Create further state files, which the purge must delete too.
inside touch /var/lib/heartbeat/silences /var/lib/heartbeat/maintenance
inside systemctl disable systoled
inside dpkg -i /package.deb
[ "$(inside systemctl is-enabled systoled || true)" = disabled ] || fail "an upgrade enables what was disabled"
node=$(state MainPID)
inside dpkg -r systole || fail "dpkg -r failed"
[ ! -e "/proc/$systemd/root/proc/$node" ] || fail "the package is removed, the node runs on"
inside dpkg -P systole || fail "dpkg -P failed"
[ "$(inside find /etc/ha.d /etc/heartbeat -type f | sort | xargs -n 1 basename | xargs)" = "authkeys ha.cf haresources" ] ||
    fail "purging did not leave the three files alone"
inside rm -r /etc/ha.d
files >"$work/after"
runs >>"$work/after"
diff "$work/before" "$work/after" || fail "purged, these are left, or missing"

# Run `make install` from a copy of this checkout. The installed program must work without that copy.
tar -c --exclude ./target --exclude ./fuzz/target --exclude ./.git . | inside tar -x --one-top-level=checkout
inside sh -eu -s /checkout <<'MAKE' || fail "make install does not give a node that runs"
dpkg-deb -x /package.deb /tmp/built
cd "$1"
make install SYSTOLE_PROGRAM=/tmp/built/usr/bin/systole >/tmp/built/output
grep 'systole init' /tmp/built/output
test -f "$(sed -n 's/.*Guide: //p' /tmp/built/output)"
cd /
mount -t tmpfs tmpfs "$1"
systemctl is-enabled systoled
MAKE
set_up 'throwaway IPaddr2::192.168.1.236/24/eth0'
inside sh -eu -s /checkout <<'MAKE' || fail "what make install brought does not work without the checkout, or does not go"
/usr/local/bin/systole check || [ $? = 1 ]
/usr/local/bin/systole plan >/dev/null
systemctl start systoled
/usr/local/bin/systole status --json >/dev/null || [ $? -le 2 ]
umount "$1"
cd "$1"
make uninstall
[ "$(systemctl is-active systoled)" = inactive ]
MAKE
inside rm -rf /etc/ha.d /etc/heartbeat /tmp/built /var/lib/heartbeat /run/systole
files >"$work/after"
diff "$work/before" "$work/after" || fail "after make uninstall these are left, or missing"
echo "test-install: $package passed"
