#!/bin/sh
# Configures WORK/root for the lab, and for a quick boot. Arguments: WORK, and the conda prefix of Compose.
set -eu
root=$1/root here=$(cd "$(dirname "$0")/.." && pwd)
install -D -t "$root/usr/libexec/docker/cli-plugins" "$2/bin/docker-compose"
cd "$root"
install "$here/guest/agent" usr/local/sbin/lab-agent
install -m 644 "$here/guest/lab-agent.service" etc/systemd/system
install -m 644 "$here/guest/hosts" etc
install -D -m 644 -t srv/shop "$here/shop/compose.yaml"
mkdir -p srv/shop/uploads etc/systemd/system-generators etc/systemd/system.conf.d
echo '/dev/vda / ext4 noatime 0 0' >etc/fstab
: >etc/resolv.conf
: >etc/machine-id
rm -f var/lib/dbus/machine-id
# drbd-utils loads its module at boot. The tests need a machine that has not rebooted since the package was installed.
rm -f etc/modules-load.d/drbd* usr/lib/modules-load.d/drbd*

# Without init scripts, systemctl does not call the slow update-rc.d.
rm -rf etc/init.d/* etc/rc?.d/* etc/systemd/system/*.wants
systemctl() { chroot . systemctl --root=/ "$@"; }
systemctl disable apache2 mariadb redis-server
systemctl enable containerd docker docker.socket lab-agent ssh
systemctl set-default multi-user.target
for timer in usr/lib/systemd/system/*.timer; do systemctl mask "${timer##*/}"; done
systemctl mask getty.target getty-static.service modprobe@.service kmod-static-nodes.service ldconfig.service \
    dev-hugepages.mount dev-mqueue.mount sys-fs-fuse-connections.mount sys-kernel-config.mount sys-kernel-debug.mount \
    sys-kernel-tracing.mount proc-sys-fs-binfmt_misc.automount
for name in binfmt firstboot hwdb-update journal-catalog-update pstore random-seed remount-fs sysusers update-utmp update-utmp-runlevel; do
    systemctl mask "systemd-$name.service"
done
# Generators also run at every daemon-reload.
for generator in usr/lib/systemd/system-generators/*; do
    [ "${generator##*/}" = systemd-fstab-generator ] || ln -sf /dev/null "etc/systemd/system-generators/${generator##*/}"
done
mkdir -p etc/systemd/system/systemd-udev-trigger.service.d
printf '%s\n' '[Service]' ExecStart= 'ExecStart=udevadm trigger --action=add --subsystem-match=block --subsystem-match=net' \
    >etc/systemd/system/systemd-udev-trigger.service.d/lab.conf
printf '%s\n' '[Manager]' DefaultTimeoutStartSec=300 >etc/systemd/system.conf.d/lab.conf
