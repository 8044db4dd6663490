#!/bin/sh
# Builds stand-ins for the images postgres:15 and redis:7, and the image shop:1, from one layer. Imports them with the guests' own
# Docker, because that is slow in an emulator. Run it in network and mount namespaces. Argument: WORK.
set -eu
work=$1 shop=$(cd "$(dirname "$0")/../shop" && pwd)
root=$work/root layer=$work/root/layer
mount --bind "$root" "$root"
mount -t proc proc "$root/proc"
# Docker must not change the host's kernel settings or control groups.
mount --bind -o ro "$root/proc/sys" "$root/proc/sys"
mount -t sysfs -o ro sys "$root/sys"
mount -t cgroup2 -o ro cgroup "$root/sys/fs/cgroup"
mount -t tmpfs run "$root/run"

mkdir "$layer"
cd "$layer"
mkdir -p bin data dev/shm etc proc tmp uploads usr/local/bin usr/share var/lib/postgresql/data var/run/postgresql www/cgi-bin
chmod 1777 tmp dev/shm
cp -a "$root/dev/null" "$root/dev/urandom" dev
cp "$work/early/bin/busybox" bin
for tool in $(bin/busybox --list); do [ -e "bin/$tool" ] || ln -s busybox "bin/$tool"; done
(cd "$work/parts" && cp -a --parents usr/lib/postgresql usr/share/postgresql "$layer")
rm -rf usr/lib/postgresql/*/lib/bitcode usr/lib/postgresql/*/lib/llvmjit*
cp -a "$root/usr/share/zoneinfo" usr/share
for program in redis-cli redis-server setpriv; do cp "$root/usr/bin/$program" usr/local/bin; done
postgres=$(echo usr/lib/postgresql/*/bin)
chroot "$root" sh -c "ldd /layer/usr/local/bin/* /layer/$postgres/* | grep -o '[[:space:]]/[^ ]*' | sort -u | xargs cp -L --parents -t /layer"
printf '%s\n' root:x:0:0::/:/bin/sh postgres:x:999:999::/var/lib/postgresql:/bin/sh redis:x:999:999::/data:/bin/sh >etc/passwd
printf '%s\n' root:x:0: postgres:x:999: redis:x:999: >etc/group
install "$shop/postgres-entrypoint" "$shop/redis-entrypoint" usr/local/bin
install "$shop/upload" www/cgi-bin
echo '<h1>Shop</h1>' >www/index.html
ln -s /uploads www/uploads
chown -R 999:999 data var/lib/postgresql var/run/postgresql

mount -t proc proc proc
LC_ALL=C chroot --userspec=999:999 . "/$postgres/initdb" --no-sync --no-locale --encoding=UTF8 --auth=trust /tmp/cluster
umount proc
echo 'host all all all scram-sha-256' >>tmp/cluster/pg_hba.conf
printf '%s\n' "listen_addresses = '*'" 'jit = off' >>tmp/cluster/postgresql.conf
tar -C tmp/cluster --numeric-owner -cf usr/share/cluster.tar .
rm -r tmp/cluster dev/*
tar --numeric-owner -cf "$work/layer.tar" .
cd "$work"
rm -r "$layer"

in_root() { env -i PATH=/usr/sbin:/usr/bin chroot "$root" "$@"; }
in_root dockerd --storage-driver=overlay2 --bridge=none --iptables=false --ip-forward=false &
engine=$!
until in_root docker version >/dev/null 2>&1; do kill -0 "$engine"; sleep 0.2; done
in_root docker import - base <layer.tar
build() { # NAME INSTRUCTION...
    name=$1
    shift
    printf '%s\n' 'FROM base' "ENV PATH=/usr/local/bin:/bin:/$postgres" "$@" | in_root env DOCKER_BUILDKIT=0 docker build --tag "$name" -
}
build postgres:15 'ENV PGDATA=/var/lib/postgresql/data' 'VOLUME /var/lib/postgresql/data' 'EXPOSE 5432' 'STOPSIGNAL SIGINT' \
    'ENTRYPOINT ["postgres-entrypoint"]' 'CMD ["postgres"]'
build redis:7 'VOLUME /data' 'WORKDIR /data' 'EXPOSE 6379' 'ENTRYPOINT ["redis-entrypoint"]' 'CMD ["redis-server"]'
# As process 1, httpd itself would ignore SIGTERM.
build shop:1 'EXPOSE 80' 'CMD ["sh", "-c", "trap exit TERM; httpd -f -h /www & wait"]'
in_root docker rmi base
kill "$(cat "$root/run/docker.pid")"
wait "$engine"
# Each guest creates its own identity and networks.
rm -rf layer.tar "$root/etc/docker/key.json" "$root/var/lib/docker/engine-id" "$root/var/lib/docker/network"
