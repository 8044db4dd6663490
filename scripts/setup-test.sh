#!/bin/sh
# Installs the Debian packages that the quick tests (no argument), the full tier (`test-full`), the demo (`demo`), fuzzing (`fuzz`),
# the comparison with other products (`failover`, `site`) or with a single server (`twin`), a package (`deb`), a release (`release`), its
# tests (`test-release`), the Ansible role (`ansible`), the lints for scripts (`shellcheck`), `make recording` or `make coverage` need.
# Starts no service, now or at the next boot. A temporary policy-rc.d forbids starts while apt runs, and the previous one is
# restored afterwards.
set -eu

packages="apache2 bash ca-certificates iproute2 util-linux"
quick="curl dbus etcd-server heartbeat kmod nftables openssl perl procps psmisc resource-agents systemd"
case "${1:-}" in
'') packages="$packages $quick" ;;
test-full)
    packages="$packages $quick chromium chromium-driver prometheus"
    # Reverse proxies for the status page, and a phone's font for its screenshots.
    packages="$packages caddy fonts-roboto-unhinted nginx"
    # Typical managed services, and monitoring tools.
    packages="$packages etcd-client haproxy keepalived mariadb-backup mariadb-server patroni postgresql redis-server"
    # Tools to simulate full disks and lost writes for PostgreSQL.
    packages="$packages e2fsprogs mount"
    # A whole web site.
    packages="$packages certbot libapache2-mod-php python3 rsync sqlite3 wordpress wordpress-theme-twentytwentythree"
    # Fence agents, and a simulated BMC.
    packages="$packages cluster-glue fence-agents ipmitool openipmi"
    # Witnesses: a directory behind SSH, and mounts with and without a cache.
    packages="$packages dropbear-bin fuse3 openssh-client openssh-server rclone sshfs"
    # Routes: name servers, a BGP daemon, and the providers' clients.
    packages="$packages awscli bind9 bind9-dnsutils bird2 hcloud-cli knot python3-cloudflare"
    ;;
demo) packages="$packages nftables" ;;
failover) packages="$packages corosync corosync-qdevice corosync-qnetd heartbeat keepalived nftables pacemaker pacemaker-cli-utils resource-agents" ;;
ansible) packages="ansible-core openssh-client openssh-server python3-apt" ;;
site) packages=lsyncd ;;
twin) packages="libfuse3-dev linux-perf pkgconf" ;;
volume) packages="binutils ca-certificates curl e2fsprogs iproute2 kmod mmdebstrap postgresql-client python3 redis-tools socat util-linux" ;;
fuzz) packages=g++ ;; # libFuzzer comes as C++
deb) packages="ca-certificates dbus debhelper iproute2 systemd" ;;
release) packages="apt-utils ca-certificates createrepo-c debhelper gpg gpg-agent rpm" ;;
test-release) packages="iproute2 mmdebstrap" ;;
shellcheck) packages=shellcheck ;;
recording) packages=termtosvg ;;
coverage) packages="acl llvm-${2:?name the version of LLVM}" ;;
install) packages= ;; # what this script, without the rights for it, found missing
*) echo "usage: $0 [test-full | ansible | demo | volume | failover | site | twin | fuzz | deb | release | test-release | shellcheck | recording | coverage LLVM]" >&2; exit 2 ;;
esac

here=$(dirname "$0")
has() { dpkg-query -W -f '${db:Status-Status}\n' "$1" 2>/dev/null | grep -qx installed; }
missing=
for package in $packages; do has "$package" || missing="$missing $package"; done
# `rust` is a placeholder. The real package is chosen once the package lists are available.
if [ "${1:-}" = install ]; then
    shift
    missing=" $*"
elif ! "$here/rust.sh" --version >/dev/null 2>&1; then
    # Debian's newer Rust package replaces the older one. If that is installed, only unpack the newer one beside it. Ubuntu's do not
    # conflict.
    if { has rustc || has cargo; } && ! grep -qs '^ID.*ubuntu' /etc/os-release; then
        "$here/debian-rust.sh" --version
    else
        missing="$missing rust"
    fi
elif ! command -v cc >/dev/null; then
    missing="$missing gcc libc6-dev"
fi
[ -n "$missing" ] || exit 0

if [ "$(id -u)" -ne 0 ]; then
    if command -v sudo >/dev/null; then
        echo "setup: sudo is used to install:$missing"
        # shellcheck disable=SC2086 # words on purpose
        exec sudo "$0" install $missing
    fi
    echo "setup: missing Debian packages:$missing" >&2
    echo "setup: install them as root: $0 install$missing" >&2
    exit 1
fi
if ! command -v apt-get >/dev/null; then
    echo "setup: apt-get is not available; install the equivalents of these Debian packages:$missing" >&2
    exit 1
fi

policy=/usr/sbin/policy-rc.d
aside=$policy.before-systole-setup
mark='Written by scripts/setup-test.sh for the time of one apt-get.'
put_back() {
    rm -f "$policy"
    if [ -e "$aside" ] || [ -L "$aside" ]; then mv "$aside" "$policy"; fi
}
# Debian enables newly installed services, so the demo would leave a web server on port 80. Disable those, but leave services that
# were installed before.
is_here() { [ -e "/lib/systemd/system/$1.service" ]; }
new=
for service in apache2 caddy corosync corosync-qdevice corosync-qnetd etcd haproxy heartbeat keepalived logd mariadb pacemaker patroni postgresql prometheus \
    bird knot named nginx redis-server ssh; do
    is_here "$service" || new="$new $service"
done
new_timers=
for timer in certbot.timer phpsessionclean.timer; do
    [ -e "/lib/systemd/system/$timer" ] || new_timers="$new_timers $timer"
done
# Installing mod_php enables it, and switches Apache to the prefork MPM. Undo both: the tests enable PHP on their own machines.
has_mod_php() { ls /etc/apache2/mods-enabled/php*.load >/dev/null 2>&1; }
previous_mpm=
has_mod_php || previous_mpm=$(a2query -M 2>/dev/null) || previous_mpm=event
stay_off() {
    if [ -n "$previous_mpm" ] && has_mod_php; then
        { a2dismod -q 'php*' && a2dismod -q mpm_prefork && a2enmod -q "mpm_$previous_mpm"; } ||
            echo "setup: could not return Apache to mpm_$previous_mpm without PHP; see /etc/apache2/mods-enabled" >&2
    fi
    for timer in $new_timers; do
        [ ! -e "/lib/systemd/system/$timer" ] || systemctl --quiet disable "$timer" ||
            echo "setup: $timer will start at boot; to prevent it: systemctl disable $timer" >&2
    done
    for service in $new; do
        is_here "$service" || continue
        if [ ! -e "/etc/init.d/$service" ] && systemctl --quiet disable "$service"; then
            echo "setup: $service is installed and does not start at boot; if you want that: systemctl enable $service"
        elif update-rc.d "$service" disable; then
            echo "setup: $service is installed and does not start at boot; if you want that: update-rc.d $service enable"
        else
            echo "setup: $service will start at boot; to prevent it: update-rc.d $service disable" >&2
        fi
    done
}
trap 'put_back; stay_off' EXIT
trap 'exit 1' HUP INT TERM
# A killed run may have left the temporary policy in place. Never mistake it for the machine's own.
if grep -qs "$mark" "$policy"; then rm "$policy"; fi
if [ -e "$policy" ] || [ -L "$policy" ]; then mv "$policy" "$aside"; fi
printf '#!/bin/sh\n# %s\nexit 101\n' "$mark" >"$policy"
chmod 755 "$policy"

export DEBIAN_FRONTEND=noninteractive
apt="apt-get -q -o DPkg::Lock::Timeout=300"
# The lists may be old or absent; a failed update matters only if the install then fails.
# shellcheck disable=SC2086 # words on purpose
$apt update || echo "setup: apt-get update failed; trying with the lists that are here" >&2

# Debian also packages a newer Rust for building browsers, and Ubuntu several with versioned names. Take the first package that is
# new enough.
case " $missing " in *' rust '*)
    wanted=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' "$here/../Cargo.toml")
    found=
    for package in cargo cargo-web $(apt-cache pkgnames cargo-1. | grep -x 'cargo-1\.[0-9]*' | sort -V); do
        version=$(apt-cache policy "$package" | sed -n 's/^ *Candidate: \([0-9]\)/\1/p')
        if dpkg --compare-versions "${version:-0}" ge "$wanted"; then found=$package; break; fi
    done
    if [ -z "$found" ]; then
        echo "setup: no package here has Rust $wanted or newer; install it as the user who builds: https://rustup.rs" >&2
        exit 1
    fi
    missing="${missing% rust} $found"
    ;;
esac
# Never remove an installed package.
# shellcheck disable=SC2086
$apt install -y --no-install-recommends --no-remove $missing
