#!/bin/bash
# A shop that takes orders, on a test machine.
# Usage: shop.sh mariadb|postgresql|mirror install|create|configure|write|list|position|is-recorded POSITION
set -eu
[ -d /run/disk/upper ] || { echo "$0 runs only on a test machine" >&2; exit 1; }
store=$1
cd /

postgres() { setpriv --reuid=postgres psql -XAtq -v ON_ERROR_STOP=1 -c "$1"; }

# Unlike root, this account cannot write to a replica.
app() { mariadb -N -h localhost -u app -psecret shop -e "$1"; }

# Starts the store without data, as its package would.
install_store() {
    case $store in
    mariadb)
        unit=mariadb
        printf '[mariadbd]\ninnodb_log_file_size=8M\ndatadir=/var/lib/mysql\n' >/etc/mysql/mariadb.conf.d/70-test.cnf
        install -d -o mysql -g mysql /var/lib/mysql
        mariadb-install-db --user=mysql --skip-test-db --cross-bootstrap
        ;;
    postgresql)
        unit=postgresql
        rm -rf /etc/postgresql/* /var/lib/postgresql/*
        pg_createcluster "$(find /usr/lib/postgresql -mindepth 1 -maxdepth 1 -printf '%f\n' | sort -n | tail -n 1)" main -- --no-sync
        ;;
    mirror)
        unit=ssh
        mkdir -p /srv/orders
        ;;
    esac
    printf '[Service]\nExecStart=/bin/bash %s %s write\n' "$0" "$store" >/etc/systemd/system/shop.service
    systemctl daemon-reload
    SYSTEMCTL_SKIP_SYSV=1 systemctl enable "$unit"
    systemctl start multi-user.target "$unit"
}

create_table() {
    case $store in
    mariadb)
        mariadb -e "CREATE DATABASE shop; GRANT ALL ON shop.* TO app@localhost IDENTIFIED BY 'secret'"
        app 'CREATE TABLE orders (name VARCHAR(40) PRIMARY KEY)'
        ;;
    postgresql) postgres 'CREATE TABLE orders (name text PRIMARY KEY)' ;;
    mirror) echo shop >/srv/orders/index ;;
    esac
}

configure() {
    local resource=$store-replica
    if [ "$store" = mirror ]; then resource=mirror::/srv/orders; fi

    mkdir -p /etc/ha.d
    printf '%s\n' 'keepalive 500ms' 'deadtime 8' 'initdead 16' 'ucast eth0 192.168.1.1' 'ucast eth0 192.168.1.2' 'auto_failback off' \
        'node alpha beta' '#@ witness pi 192.168.1.3' >/etc/ha.d/ha.cf
    echo "alpha $resource 192.168.1.236 shop" >/etc/ha.d/haresources
    if [ ! -e /mnt/nas/authkeys ]; then systole keygen >/mnt/nas/authkeys; fi
    install -m 600 /mnt/nas/authkeys /etc/ha.d
    systemctl enable systoled
}

store_order() {
    case $store in
    mariadb) app "INSERT INTO orders VALUES ('$1')" ;;
    postgresql) postgres "INSERT INTO orders VALUES ('$1')" ;;
    mirror) echo "$1" | dd of="/srv/orders/$1" conv=fsync status=none && sync /srv/orders ;;
    esac
}

# Names each order after the microsecond in which it began, and notes the confirmed ones outside the machine.
write_orders() {
    while sleep 0.3; do
        local order=order-${EPOCHREALTIME//[!0-9]/}
        if store_order "$order"; then echo "$order" >>/mnt/nas/confirmed; fi
    done
}

list_orders() {
    case $store in
    mariadb) app 'SELECT name FROM orders' ;;
    postgresql) postgres 'TABLE orders' ;;
    mirror) find /srv/orders -name 'order-*' -exec cat {} + ;;
    esac
}

case $2 in
install) install_store ;;
create) create_table ;;
configure) configure ;;
write) write_orders ;;
list) list_orders ;;
position) postgres 'SELECT pg_current_wal_lsn()' ;;
is-recorded) postgres "SELECT '$(cat /var/lib/postgresql/*/main.confirmed || echo 0/0)'::pg_lsn >= '$3'" ;;
esac
