#!/bin/sh
# Used by scripts/test/release.sh. Boots ROOT, and runs the commands of docs/repository.md for TOOL against a web server inside it.
# Installs and starts the older release, upgrades to the newer one without losing the service address, and removes it.
set -eu
[ $# -eq 4 ] || { echo "usage: $0 ROOT apt|dnf|zypper|tar ARCHITECTURE RELEASES.tar" >&2; exit 2; }
cd "$(dirname "$0")/../.."
export THROWAWAY_ROOT="$1" PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
tool=$2 architecture=$3
test=test-machine package=/dev/null binds="/releases.tar $4"
if [ -e "$1/etc/inittab" ]; then
    export THROWAWAY_INIT=init
    booted=booted start='rc-service systoled start' enabled=/etc/runlevels/default/systoled
else
    start='systemctl start systoled' enabled=/etc/systemd/system/multi-user.target.wants/systoled.service
fi
. scripts/test/boot.sh

# Make the package managers non-interactive, and have them assume the architecture under test.
machine=$(echo "$architecture" | sed 's/amd64/x86_64/; s/arm64/aarch64/; s/armhf/armv7l/')
typed() {
    inside sh -euc "site=http://127.0.0.1:8080/systole
        alias apt-get='apt-get -y' zypper='zypper -n' dnf='dnf -y --releasever 9 --forcearch $machine'
        uname() { echo $machine; }
        cd \$(mktemp -d)
        $1"
}
lines() { sed -n "/^\`\`\`sh $1\$/,/^\`\`\`/{/^\`/!p}" docs/repository.md docs/packages.md | grep . || echo false; }
holds() { inside ip address show eth0 | grep -q 192.168.1.236; }
# qemu-user refuses socket options that a link needs, so an emulated node is isolated and takes no address.
emulated() { [ "$architecture" != amd64 ]; }
serves() { if emulated; then inside cl_status nodestatus throwaway | grep -q active; else holds; fi; }
was_deleted() { grep -q 'Deleted.*192.168.1.236' "$work/addresses"; }
heart() { inside heartbeat -s | sed -n 's/.*pid \([0-9]*\).*/\1/p'; }
# An upgrade by rpm or dpkg makes a new file, even of the same bytes.
# shellcheck disable=SC2016 # expanded by the inner shell
program() { typed 'ls -i $(command -v systole)'; }

typed 'ip link set lo up; mkdir -p /srv; tar -C /srv -xf /releases.tar; ln -s old /srv/systole; busybox httpd -p 127.0.0.1:8080 -h /srv'
install=$(lines "$tool")
case $tool in
apt)
    if emulated; then
        inside dpkg --add-architecture "$architecture"
        install="$install:$architecture"
    fi
    upgrade='rm -r /var/lib/apt/lists; apt-get update; apt-get upgrade' remove="apt-get purge systole:$architecture"
    ;;
dnf) upgrade='dnf --refresh upgrade' remove='dnf remove systole' ;;
zypper) upgrade='zypper refresh --force; zypper update' remove='zypper remove systole' ;;
tar) upgrade=$install remove="tar xzf /srv/new/*$machine.tar.gz; systole-*/install.sh uninstall" ;;
esac
case $tool in dnf | zypper)
    # The root is Debian's, so rpm has to be told which programs are there.
    typed 'printf "%s\n" "Name: base" "Version: 1" "Release: 1" "Summary: base" "License: MIT" "BuildArch: noarch" \
            "Provides: /bin/sh /usr/sbin/groupadd coreutils findutils grep" %description %files >base.spec
        mkdir -p /etc/rpm /etc/yum.repos.d
        echo "%_dbpath /var/lib/rpm" >/etc/rpm/macros
        rpmbuild --quiet -bb --define "_rpmdir ." base.spec
        rpm -i noarch/*.rpm'
    ;;
esac

typed "$install" >"$work/output" 2>&1 || fail "the manual's installation commands failed: $(cat "$work/output")"
grep -F 'systole init' "$work/output" || fail "the first installation does not print the next commands: $(cat "$work/output")"
inside test -L "$enabled" || fail "the node is not enabled"
inside grep '^haclient:' /etc/group || fail "there is no group haclient"
if typed "$start"; then fail "a start without a configuration reports success"; fi
set_up 'throwaway IPaddr2::192.168.1.236/24/eth0'
inside test -e /etc/heartbeat/ha.cf || fail "/etc/heartbeat is not /etc/ha.d"
typed "$start" || fail "the node does not start"
comes serves || fail "the node does not take the service address: $(inside tail /var/log/ha-log)"

inside ip monitor address >"$work/addresses" &
node=$(heart) old=$(program)
inside ln -sfn new /srv/systole
inside mv "$enabled" /run/enabled
typed "$upgrade" || fail "the upgrade failed"
[ "$(program)" != "$old" ] || fail "the upgrade brought no new program"
[ "$(heart)" = "$node" ] || fail "the upgrade disturbed the node"
inside test ! -L "$enabled" || fail "the upgrade enabled a disabled node"
inside mv /run/enabled "$enabled"
inside systole restart | grep 'running again' || fail "systole restart did not see the node come back"
[ "$(heart)" != "$node" ] || fail "the old program still runs"
if ! comes serves || was_deleted; then fail "the upgrade lost the service address"; fi

# Heartbeat's commands must act through the service manager, which would otherwise undo them.
inside heartbeat -k || fail "heartbeat -k failed"
emulated || comes was_deleted || fail "stopped, the node keeps the service address"
if typed 'rc-service systoled status || systemctl is-active systoled'; then fail "after heartbeat -k the service is still started"; fi
inside heartbeat || fail "heartbeat does not start the node"
comes serves || fail "started again, the node does not take the service address"

if [ "$tool" = apt ] && typed 'command -v firewalld'; then
    # firewalld waits for polkit, whose unit does not start in a container.
    typed '/usr/lib/polkit-1/polkitd --no-debug &'
    comes inside busctl status org.freedesktop.PolicyKit1 || fail "polkit does not start"
    inside firewalld
    comes inside firewall-cmd --state || fail "firewalld does not start"
    typed "$(lines firewalld); nft list ruleset | grep 'udp dport 694.*accept'" || fail "firewalld does not open the port"
    typed "$(lines ufw); grep 'udp --dport 694 -j ACCEPT' /etc/ufw/user.rules" || fail "ufw does not open the port"
fi

node=$(heart)
typed "$remove" || fail "it cannot be removed"
if holds || inside test -e "/proc/$node"; then fail "removed, the node runs on or keeps the service address"; fi
inside test -e /etc/ha.d/authkeys || fail "the configuration was removed too"
if inside find /etc /usr -name '*systole*' | grep -vE '\.(asc|list|repo|service\.d)$'; then fail "removed, these are left"; fi
