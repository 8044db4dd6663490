#!/bin/sh
# Gives a fresh test machine both databases, a web server, sshd, and two resources that take a password.
set -eu
[ -d /run/disk/upper ] || { echo "$0 runs only on a test machine" >&2; exit 1; }

# As on a real machine; a new tmpfs is writable by all.
chmod 755 /run /dev

install -d -o mysql -g mysql /var/lib/mysql
mariadb-install-db --user=mysql --skip-test-db --cross-bootstrap
rm -rf /etc/postgresql/* /var/lib/postgresql/*
pg_createcluster "$POSTGRESQL" main -- --no-sync
install -d -o www-data -g www-data /srv/uploads
setpriv --reuid=www-data --regid=www-data --clear-groups sh -c 'umask 077; echo photo >/srv/uploads/photo'

# Like the agents of the package resource-agents, it names its state file and its log lines after the instance.
install -D /dev/stdin /usr/lib/ocf/resource.d/test/vault <<'END'
#!/bin/sh
state=/run/vault/$OCF_RESOURCE_INSTANCE
case $1 in
start) logger "vault($OCF_RESOURCE_INSTANCE) starts"; touch "$state" ;;
stop) rm -f "$state" ;;
monitor) [ -e "$state" ] || exit 7 ;;
*) exit 3 ;;
esac
END
# Its start lasts until the process list has been sampled.
install -D /dev/stdin /etc/ha.d/resource.d/shop <<'END'
#!/bin/sh
case $2 in
start) until grep -q 'command line of sho[p]' /run/disk/rights/processes; do sleep 0.1; done; touch /run/vault/shop ;;
stop) rm -f /run/vault/shop ;;
status) if [ -e /run/vault/shop ]; then echo running; else echo stopped; exit 3; fi ;;
esac
END
mkdir /run/vault

SYSTEMCTL_SKIP_SYSV=1 systemctl enable apache2 mariadb ssh
systemctl start multi-user.target apache2 mariadb ssh "postgresql@$POSTGRESQL-main"
