#!/bin/sh
# Creates a Debian 13 root with its database servers in DIRECTORY, unless that exists. `make test-debian-13` boots its machines from it.
set -eu
root=${1:?usage: debian-13.sh DIRECTORY}
. scripts/apt.sh
[ ! -d "$root" ] || exit 0

packages=adduser,ca-certificates,dbus,e2fsprogs,gcc,iproute2,libc6-dev,mount,nftables,openssl,perl,procps,psmisc,systemd,systemd-sysv,tzdata
mkdir -p "$(dirname "$root")"
rm -rf --one-file-system "$root.new"
mmdebstrap --quiet --variant apt --include "$packages,mariadb-backup,mariadb-server,postgresql" --dpkgopt force-unsafe-io \
    trixie "$root.new" "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $(mirror) trixie main"
mv "$root.new" "$root"
