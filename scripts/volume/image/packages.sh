#!/bin/sh
# Installs the guests' packages in WORK/root. The kernel, PostgreSQL and BusyBox are only unpacked, in WORK/parts, because few of
# their files are needed. The release is at least the host's, so that programs built on the host run in the guests.
set -eu
work=$1
# shellcheck source=scripts/apt.sh
. "$(dirname "$0")/../../apt.sh"
suite=${GUEST_SUITE:-$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)}

dependency() { apt-cache -c "$work/parts/apt/conf" depends "$1" | sed -n "s/.*Depends: \($2-[0-9].*\)/\1/p"; } # PACKAGE PREFIX
(
    fetch_lists "$work/parts" "$suite" amd64
    unpack "$work/parts" busybox-static "$(dependency linux-image-amd64 linux-image)" "$(dependency postgresql postgresql)" \
        "$(dependency postgresql-client postgresql-client)"
) &
parts=$!

packages="apache2 curl dbus docker.io drbd-utils e2fsprogs fdisk iproute2 kmod libapache2-mod-php libpq5 lvm2 mariadb-backup"
packages="$packages mariadb-server netbase nftables openssh-server procps psmisc redis-server rsync sqlite3 systemd-sysv tzdata udev"
packages="$packages wireguard-tools"
# Debian 13 has Docker's client in a package of its own, and only PostgreSQL needs ICU.
# On Debian 12, usr-is-merged avoids the slow usrmerge.
if [ "$suite" = bookworm ]; then packages="$packages usr-is-merged"; else packages="$packages docker-cli libicu76"; fi
apt-config dump | grep -i '^Acquire::https\?::' >"$work/apt.conf" || true
mmdebstrap --mode=root --variant=essential --include="$packages" --aptopt="$work/apt.conf" --aptopt='Acquire::Retries "3"' \
    --hook-dir=/usr/share/mmdebstrap/hooks/merged-usr --dpkgopt=force-unsafe-io --dpkgopt='path-exclude=/usr/share/locale/*' \
    "$suite" "$work/root" "deb $(mirror) $suite main"
rm "$work/root/etc/apt/apt.conf.d/99mmdebstrap"
wait "$parts"
