"""Scenarios that take long by design: the soak of a volume in a file, and databases under load."""

import os
import re
import time

import sites
from lab import both
from pair import Pair, log, other

ROWS = 1200

# Files in tmpfs take the memory, and dirty pages on the volume are then all that the kernel can reclaim. With kswapd held back,
# the writers must reclaim them themselves, which is when a loop device can deadlock.
PRESSURE = r"""mkdir -p /run/hog; mount -t tmpfs -o size=4G hog /run/hog
    chrt --idle --pid 0 "$(pgrep kswapd)"
    fallocate -l $(awk '/MemAvailable/ { print $2 - 70000 }' /proc/meminfo)K /run/hog/memory
    fallocate -l $(df --output=avail /var/lib/images | tail -1)K /var/lib/images/filler; cat /dev/zero >/var/lib/images/rest; true"""


def file_soak(pair: Pair) -> None:
    """A volume in a file survives SOAK_MINUTES (default 15) of resyncs, with little memory and a full disk."""
    image = "/var/lib/images/site.img"
    for machine in pair.lab.machines.values():
        machine.qmp("block_resize", device="vdb", size=400 << 20)
    both(lambda node: pair.run(node, f"mkfs.ext4 -qb4096 /dev/vdb; mount -m /dev/vdb /var/lib/images; fallocate -l 256M {image}"))
    pair.create(sites.HOST_ARGUMENTS.replace("/dev/vdb", image))
    both(lambda node: pair.run(node, PRESSURE))

    end = time.monotonic() + 60 * float(os.environ.get("SOAK_MINUTES", 15))
    with sites.host_clients(pair) as clients:
        while time.monotonic() < end:
            active = pair.active()
            pair.run(other(active), "drbdadm invalidate systole-data")
            write = "fstrim /var/lib/redis; yes $RANDOM | dd of=/var/lib/redis/large bs=1M count=150 iflag=fullblock"
            pair.run(active, write)
            digest = pair.run(active, "cksum /var/lib/redis/large")
            pair.wait_fine()
            pair.switch_over()
            assert pair.run(other(active), "cksum /var/lib/redis/large") == digest
            clients.wait_served(other(active))
            log(clients.verify(other(active)))

    for text in both(lambda node: pair.run(node, "dmesg; grep -E '^pgscan_(kswapd|direct) ' /proc/vmstat")):
        assert not re.search(r"blocked for more than|I/O error|Out of memory|EXT4-fs error|allocation error", text), text
        log(" ".join(text.split()[-4:]))
        assert int(text.split()[-1]) > 0, "the memory pressure has caused no direct reclaim"


def large_write(pair: Pair) -> None:
    """Commits queue behind only a part of a large file."""
    sites.start_host_site(pair)
    pair.create(sites.HOST_ARGUMENTS)
    write = """dd if=/dev/zero of=/var/lib/redis/large bs=1M count=350 conv=fsync status=none &
        while kill -0 $! 2>/dev/null; do grep ^Writeback: /proc/meminfo; sleep 1; done; wait $!"""
    with sites.host_clients(pair) as clients:
        clients.wait_served("alpha")
        begun = time.monotonic()
        queued_mb = max(map(int, re.findall(r"\d+", pair.run("alpha", write)))) >> 10
        clients.wait_served("alpha")
    log(f"{queued_mb} MB were queued, and writes paused for {clients.longest_pause(begun):.1f} s; {clients.verify('alpha')}")
    assert 0 < queued_mb < 64
    pair.wait_fine()


def commit_rows(pair: Pair) -> None:
    """Commits ROWS rows from eight clients outside the guests, each with one insert in a transaction."""
    login = "--no-defaults --skip-ssl -h 192.168.1.10 -u bench -psecret"
    insert = "--query='INSERT INTO t VALUES (NULL)'"
    pair.lab.client(f"mariadb-slap {login} --create-schema=bench --concurrency=8 {insert} --number-of-queries={ROWS}")


def keeps_rows(pair: Pair, unit: str, client: str, arguments: str) -> None:
    """After a switchover, the database has the rows of the single server and those of the pair."""
    plugin = "WITH mysql_native_password" if unit == "mysql-server" else ""
    statements = f"""CREATE DATABASE bench; CREATE TABLE bench.t (id serial); CREATE USER bench IDENTIFIED {plugin} BY 'secret';
        GRANT ALL ON bench.* TO bench"""
    pair.run("alpha", f'systemctl start {unit}; {client} -e "{statements}"')
    commit_rows(pair)
    pair.create(f"{unit} {arguments}")
    commit_rows(pair)
    assert pair.group("alpha")["copy"]["complete"]

    pair.wait_fine()
    pair.run("alpha", "systole standby")
    assert pair.run("beta", f"{client} -Ne 'SELECT count(*) FROM bench.t'") == str(2 * ROWS)


def mysql_on_volume(pair: Pair) -> None:
    both(lambda node: pair.run(node, "echo mysql-native-password=on >>/opt/mysql/my.cnf"))
    keeps_rows(pair, "mysql-server", "/opt/mysql/bin/mysql --no-defaults -S /run/mysql-server/mysqld.sock", "--volume /dev/vdb")


def mariadb_keeps_rows(pair: Pair, arguments: str) -> None:
    both(lambda node: pair.run(node, r"printf '[mysqld]\nbind-address=0.0.0.0\nskip-name-resolve\n' >/etc/mysql/mariadb.conf.d/60-bench.cnf"))
    keeps_rows(pair, "mariadb", "mariadb", arguments)


def mariadb_on_volume(pair: Pair) -> None:
    mariadb_keeps_rows(pair, "--volume /dev/vdb")


def mariadb_with_driver(pair: Pair) -> None:
    """The uploads are on a volume beside the driver."""
    mariadb_keeps_rows(pair, "--database mariadb --volume /dev/vdb --on-volume /srv/shop/uploads")
