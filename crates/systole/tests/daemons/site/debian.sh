#!/bin/sh
# Turns a test machine, which is an overlay of the host, into a Debian server on which the site's packages were just installed.
set -eu
[ -d /run/disk/upper ] || { echo "$0 runs only on a test machine" >&2; exit 1; }

printf '127.0.0.1 localhost\n127.0.1.1 %s\n' "$(hostname)" >/etc/hosts
: >/etc/resolv.conf
# Without package lists, apt is quick and accepts the installed versions.
rm -rf /var/lib/man-db/auto-update /var/lib/apt/lists/*
printf 'APT::Get::Assume-Yes "true";\nAPT::Install-Recommends "false";\n' >/etc/apt/apt.conf.d/99test
dpkg --purge heartbeat
rm -rf /etc/ha.d /etc/heartbeat /var/lib/heartbeat

# Inherit neither the host's services and jobs, nor its keys and data.
rm -rf /etc/systemd/system/*.wants /etc/rc?.d/S* /var/spool/cron/crontabs/* ~root/.ssh /etc/ssh/ssh_host_* \
    /var/lib/mysql /etc/letsencrypt/*/ /etc/wordpress/config-*.php /var/log/journal/*
ln -sf /dev/null /etc/systemd/system/getty.target
ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key
install -d -o mysql -g mysql /var/lib/mysql
mariadb-install-db --user=mysql --skip-test-db --cross-bootstrap

# scripts/setup-test.sh leaves PHP disabled on the host.
a2dismod -q mpm_event mpm_worker
a2enmod -q mpm_prefork 'php*'
SYSTEMCTL_SKIP_SYSV=1 systemctl enable apache2 mariadb ssh certbot.timer phpsessionclean.timer
systemctl start multi-user.target apache2 mariadb ssh
