#!/bin/sh
# Tests the upgrade from earlier packages under a temporary systemd. While a client sends continuous requests, the new package is
# installed and `systole restart` runs; no request may fail. Custom configuration directories, edited units and disabled units
# must survive too. Needs root. Arguments: the new package, then each earlier one.
set -eu
[ $# -ge 2 ] || { echo "usage: $0 NEW.deb OLD.deb..." >&2; exit 2; }
new=$(realpath "$1")
shift
if [ $# -gt 1 ]; then
    for old in "$@"; do "$0" "$new" "$old"; done
    exit
fi
old=$(realpath "$1")
cd "$(dirname "$0")/../.."
package=$new
binds="/old.deb $old"
test='test-upgrade'
. scripts/test/boot.sh

usual='throwaway IPaddr2::192.168.1.236/24/eth0 apache2'
page() { inside curl --silent --fail --max-time 2 --output /dev/null http://192.168.1.236/; }
# Exit status 1 (degraded) is expected, because the node has no peer.
serves() { inside systole status >"$work/status" 2>&1 || [ $? -eq 1 ]; }
upgrade() {
    node=$(state MainPID)
    inside dpkg -i /package.deb >"$work/dpkg" 2>&1 || fail "the new package does not follow the old one: $(cat "$work/dpkg")"
    [ "$(state MainPID)" = "$node" ] || fail "the installation disturbed the node"
    inside test ! -L /usr/sbin/systoled || fail "/usr/sbin/systoled is still the symbolic link of the old package"
}
# Resets the machine, then installs and configures the old package.
install_old() {
    inside systemctl stop systoled >/dev/null 2>&1 || true
    inside dpkg -P systole >/dev/null 2>&1 || fail "systole cannot be purged"
    inside rm -rf /etc/ha.d /etc/heartbeat /srv/ha /etc/systemd/system/systoled.service /etc/systemd/system/systoled.service.d/own.conf
    inside systemctl daemon-reload
    inside dpkg -i /old.deb >/dev/null 2>&1 || fail "the old package cannot be installed"
    set_up "$usual"
}

inside dpkg --force-conflicts -P heartbeat >/dev/null 2>&1 || true
install_old
inside systemctl enable --now systoled || fail "the old node does not start"
comes page || fail "the old node serves no page"
# The client sends requests until /run/enough exists. It prints a line for each failure, and the total.
# shellcheck disable=SC2016 # expanded by the inner shell
inside sh -c 'n=0
    while [ ! -e /run/enough ]; do
        curl --silent --fail --max-time 2 --output /dev/null http://192.168.1.236/ || echo "refused: request $n"
        n=$((n + 1))
    done
    echo "asked $n times"' >"$work/client" &
client=$!
apache=$(inside cat /run/apache2/apache2.pid)
upgrade
serves || fail "today's command does not understand the earlier daemon: $(cat "$work/status")"
grep -q 'still runs here' "$work/status" || fail "nobody is told that the old program still runs: $(cat "$work/status")"
inside heartbeat -r || fail "heartbeat -r: between upgrade and restart nothing has changed"
inside systole restart || fail "systole restart failed"
comes serves || fail "after the restart: $(cat "$work/status")"
[ "$(state MainPID)" != "$node" ] || fail "the old program still runs"
if grep 'still runs here' "$work/status"; then fail "status still reports an old daemon after the restart"; fi
# Wait long enough for the addresses to expire if they were not renewed.
sleep 15
inside touch /run/enough
wait "$client"
cat "$work/client"
if grep refused "$work/client"; then fail "the upgrade cost requests"; fi
grep -q 'asked [1-9][0-9]' "$work/client" || fail "the client hardly asked"
[ "$(inside cat /run/apache2/apache2.pid)" = "$apache" ] || fail "Apache was started again"
[ "$(inside systemctl is-enabled systoled)" = enabled ] || fail "after the upgrade the unit is not enabled"

# With a broken ha.cf, the daemon must start from the last good configuration.
inside sed -i 's/^node .*/nod throwaway other/' /etc/ha.d/ha.cf
inside systemctl restart systoled || fail "with a spoilt file the node stays down"
comes page || fail "with a spoilt file it serves no page"
inside systole status | grep -q 'line 3 of /etc/ha.d/ha.cf' || fail "nobody is told which line is wrong: $(inside systole status)"

# A disabled or masked unit must stay so.
for decision in disable mask; do
    install_old
    inside systemctl enable systoled
    inside systemctl "$decision" systoled
    was=$(inside systemctl is-enabled systoled || true)
    for _ in first second; do
        upgrade
        [ "$(inside systemctl is-enabled systoled || true)" = "$was" ] || fail "$was, and after an upgrade $(inside systemctl is-enabled systoled)"
    done
    inside systemctl unmask systoled 2>/dev/null || true
done

# Use another configuration directory, once through a drop-in and once through a copy of the unit.
for change in line copy; do
    install_old
    inside mv /etc/ha.d /srv/ha
    inside sh -eu -s "$change" <<'OWN'
start='ExecStart=/usr/sbin/systoled --log syslog --config-dir /srv/ha'
cd /etc/systemd/system
case $1 in
line) printf '[Service]\nExecStart=\n%s\n' "$start" >systoled.service.d/own.conf ;;
copy) sed "s|^ExecStart=.*|$start|; s|^ConditionPath.*||" /lib/systemd/system/systoled.service >systoled.service ;;
esac
systemctl daemon-reload
OWN
    # The unit of an old package has a condition that requires a file in /etc/ha.d.
    inside touch /etc/ha.d/ha.cf 2>/dev/null || inside sh -c 'mkdir -p /etc/ha.d; touch /etc/ha.d/ha.cf'
    inside systemctl start systoled || fail "$change: the old node does not start"
    comes page || fail "$change: the old node serves no page"
    apache=$(inside cat /run/apache2/apache2.pid)
    inside rm -r /etc/ha.d
    upgrade
    inside systole restart || fail "$change: systole restart"
    comes serves || fail "$change: after the restart: $(cat "$work/status")"
    [ "$(inside cat /run/apache2/apache2.pid)" = "$apache" ] || fail "$change: Apache was started again"
    inside systemctl restart systoled || fail "$change: the new node does not start"
    comes page || fail "$change: the new node serves no page"
done
inside systemctl stop systoled || fail "the new node does not stop"
echo "test-upgrade: the upgrade from ${old##*/} to ${new##*/} passed"
