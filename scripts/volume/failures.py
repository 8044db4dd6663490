"""Scenarios that set a pair up, and break it while clients write."""

import os
import random
import time

import sites
from clients import MARK, Clients
from lab import NODES, wait_for
from pair import Pair, guide_commands, log, other


def host_pair(pair: Pair) -> None:
    """A busy site moves onto the volume, and loses nothing."""
    # Like a database, this file changes after the first copy, but keeps its size and its time.
    table = "/var/lib/redis/table"
    write = f"echo changed | dd of={table} bs=1M seek=1 conv=notrunc; touch -r /etc/passwd {table}; cp {table} /tmp"
    pair.run("alpha", f"head -c 2M /dev/urandom >{table}; touch -r /etc/passwd {table}; echo '{write}' >/tmp/write")
    pair.run("alpha", "systemd-run -p PartOf=redis-server.service -p After=redis-server.service -rp 'ExecStop=sh /tmp/write' true")
    # Installing the package on the standby has enabled its unit.
    pair.run("beta", "systemctl enable redis-server")
    with sites.host_clients(pair) as clients:
        clients.wait_served("alpha")
        pair.create(sites.HOST_ARGUMENTS)
        clients.wait_served("alpha")
    log(clients.verify("alpha"))
    pair.run("alpha", f"cmp {table} /tmp/table")
    assert pair.run("alpha", "lsattr -l /srv/shop/uploads | grep -v Synchronous || true") == ""
    assert pair.run("alpha", "journalctl -u redis-server | grep -c Stopping") == "1"
    pair.run("alpha", "ls /var/backups/systole-volume/originals/srv=shop=uploads/readable-*")


def power_cut(pair: Pair) -> None:
    """Every acknowledged write survives, and what a stray server on the standby has written is not served."""
    pair.run("beta", "systemctl start redis-server; redis-cli set stray 1")
    pair.run("beta", "nft 'table ip hide { chain in { type filter hook input priority 0; tcp dport 6379 reject; }; }'")
    with sites.host_clients(pair) as clients:
        for _ in range(5):
            clients.wait_served("alpha")
        pair.lab.power_cut("alpha")
        wait_for("the failover", lambda: any(write.node == "beta" for write in clients.writes))
        pair.run("beta", "nft delete table ip hide")
        clients.wait_served("beta")
    log(clients.verify("beta"))
    assert pair.run("beta", "redis-cli exists stray") == "0"


def guide(pair: Pair) -> None:
    """The commands of docs/volume.md need no edit of the project, stop it once, and send nothing readable."""
    capture = pair.lab.directory / "guide.pcap"
    definition = pair.run("alpha", "cat /srv/shop/compose.yaml")
    pair.lab.capture(capture)
    *setup, switchover = guide_commands()
    with sites.project_clients(pair) as clients:
        clients.wait_served("alpha")
        for node, command in setup:
            pair.type(node, command)
        stops = pair.run("alpha", "docker events --since 1 --until 0s --filter event=die --format '{{.From}}'")
        assert sorted(stops.split()) == ["postgres:15", "redis:7", "shop:1"], stops
        pair.type(*switchover)
        clients.wait_served("beta")
    log(clients.verify("beta"))
    pair.wait_fine()
    assert pair.run("beta", "cat /srv/shop/compose.yaml") == definition

    pair.lab.capture_stop()
    traffic = capture.read_bytes()
    log(f"captured {len(traffic) >> 20} MB between the nodes")
    assert len(traffic) > 20 << 20
    for text in MARK, "pg_catalog", "POSTGRES_PASSWORD":
        assert text.encode() not in traffic, text


def inject(pair: Pair, clients: Clients, fault: str, active: str) -> None:
    lab, standby = pair.lab, other(active)
    if fault == "switchover":
        pair.run(active, "systole standby")
    elif fault == "partition":
        lab.partition()
        wait_for("DRBD to notice", lambda: "cs:Connected" not in pair.run(active, "cat /proc/drbd"), interval=1)
        pair.wait_status(active, "dead")
        clients.wait_served()
        lab.heal()
    elif fault == "isolation of the active node":
        lab.pull(active)
        clients.wait_served(standby)
        lab.plug(active)
    else:
        victims = {"power cut of the active node": [active], "power cut of the standby": [standby], "power cut of both": NODES}[fault]
        for node in victims:
            lab.power_cut(node)
        for node in victims:
            lab.power_on(node, wait=False)


FAULTS = 2 * ["power cut of the active node", "switchover"] + 3 * ["partition"]
FAULTS += ["isolation of the active node", "power cut of the standby", "power cut of both"]


def chaos(pair: Pair) -> None:
    """FAULTS (default 30) power cuts, partitions and switchovers, in the order of CHAOS_SEED."""
    seed = int(os.environ.get("CHAOS_SEED") or random.randrange(1_000_000))
    count = int(os.environ.get("FAULTS", 30))
    log(f"seed {seed}")
    generator = random.Random(seed)
    faults = [fault for _ in range(count) for fault in generator.sample(FAULTS, len(FAULTS))][:count]

    active = pair.active()
    with sites.project_clients(pair) as clients:
        for number, fault in enumerate(faults, 1):
            clients.wait_served(active)
            begun = time.monotonic()
            inject(pair, clients, fault, active)
            clients.wait_served()
            pair.wait_fine()
            active = pair.active()
            log(f"{number}. {fault}: paused {clients.longest_pause(begun):.0f} s; {active} has all of {clients.verify(active)}")


def hung_standby(pair: Pair) -> None:
    """Writes go on while the standby's disk hangs, and the standby catches up afterwards."""
    with sites.host_clients(pair) as clients:
        clients.wait_served("alpha")
        begun = time.monotonic()
        pair.lab.slow_disk("beta", 100, 0)
        pair.wait_status("alpha", "may commit without its replica")
        pair.wait_status("alpha", "disk on the other node does not respond")
        for _ in range(10):
            clients.wait_served("alpha")
        log(f"writes paused for {clients.longest_pause(begun):.1f} s")
        pair.lab.slow_disk("beta", 0, 0)
        pair.wait_fine()
        pair.switch_over()
    log(clients.verify("beta"))


CUT_OFF = """table ip cut {
    chain in { type filter hook input priority 0; ip saddr { 192.168.1.9, 192.168.1.11 } drop; }
    chain out { type filter hook output priority 0; ip daddr { 192.168.1.9, 192.168.1.11 } drop; }
}"""


def isolated_primary(pair: Pair) -> None:
    """A primary that reaches only its clients acknowledges nothing more, and returns as the standby."""
    with sites.host_clients(pair) as clients:
        clients.wait_served("alpha")
        pair.run("alpha", f"nft '{CUT_OFF}'")
        clients.wait_served("beta")
        wait_for("the demotion", lambda: "ro:Primary" not in pair.run("alpha", "cat /proc/drbd"), interval=1)
        pair.run("alpha", "nft delete table ip cut")
        pair.wait_fine()
    log(clients.verify("beta"))


def accepted_loss(pair: Pair) -> None:
    """A stale standby takes over only by force, and the returning primary saves its files."""
    pair.lab.partition()
    pair.run("alpha", "echo only here >/srv/shop/uploads/late")
    with pair.powered_off("alpha"):
        pair.lab.heal()
        pair.wait_status("beta", "--accept-loss")
        pair.run("beta", "systole takeover --now --accept-loss")
    pair.wait_status("alpha", "diverged-data")
    assert pair.run("alpha", "cat /var/backups/systole-volume/diverged-data/*uploads/late") == "only here"
    pair.run("alpha", "rm -r /var/backups/systole-volume/diverged-data")
    pair.wait_fine()


def file_system_error(pair: Pair) -> None:
    """An error makes ext4 refuse all writes. The volume is named as the cause, and is repaired."""
    with sites.host_clients(pair) as clients:
        clients.wait_served()
        active = pair.active()
        pair.run(active, "echo test >/sys/fs/ext4/drbd7788/trigger_fs_error")
        wait_for("the cause", lambda: "read-only after an error" in pair.run(active, "journalctl -u systoled"), interval=2)
        clients.wait_served()
        pair.wait_fine()
    log(clients.verify(pair.active()))


def shutdown(pair: Pair) -> None:
    """The active node hands over when it is shut down, and rejoins at its next boot."""
    with sites.host_clients(pair) as clients:
        clients.wait_served()
        active, begun = pair.active(), time.monotonic()
        pair.run(active, "systemd-run systemctl poweroff")
        wait_for("the shutdown", lambda: not pair.lab.machines[active].is_on())
        clients.wait_served(other(active))
        pair.lab.power_on(active)
        pair.wait_fine()
    log(f"paused {clients.longest_pause(begun):.0f} s; {clients.verify(other(active))}")
