#!/bin/sh
# Adds MySQL to WORK/root, with an initialised data directory. Run it in a mount namespace. Arguments: WORK, and the conda prefix.
set -eu
root=$1/root
mkdir -p "$root/opt/mysql/bin"
cp -a "$2/lib" "$2/share" "$root/opt/mysql"
for program in mysql mysqladmin mysqld mysqldump; do cp "$2/bin/$program" "$root/opt/mysql/bin"; done
messages=$(chroot "$root" find /opt/mysql -path '*/english/errmsg.sys')
cat >"$root/opt/mysql/my.cnf" <<CONF
[mysqld]
user = mysql
basedir = /opt/mysql
lc-messages-dir = ${messages%/english/*}
datadir = /var/lib/mysql-server
socket = /run/mysql-server/mysqld.sock
pid-file = /run/mysql-server/mysqld.pid
innodb-redo-log-capacity = 16M
performance-schema = off
loose-mysqlx = off
CONF
cat >"$root/usr/lib/systemd/system/mysql-server.service" <<'UNIT'
[Unit]
Description=MySQL server
After=network.target

[Service]
User=mysql
RuntimeDirectory=mysql-server
ExecStart=/opt/mysql/bin/mysqld --defaults-file=/opt/mysql/my.cnf
# This build cannot notify systemd that it is ready.
ExecStartPost=/bin/sh -c 'until [ -S /run/mysql-server/mysqld.sock ]; do kill -0 $MAINPID || exit; sleep 1; done'
Restart=on-failure

[Install]
WantedBy=multi-user.target
UNIT
mount -t proc proc "$root/proc"
chroot "$root" install -d -o mysql -g mysql /run/mysql-server
chroot "$root" /opt/mysql/bin/mysqld --defaults-file=/opt/mysql/my.cnf --initialize-insecure
