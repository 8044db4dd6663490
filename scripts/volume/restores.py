"""Scenarios in which a disk goes back in time: it is restored from a snapshot, or fails and returns."""

import sites
from clients import Clients
from lab import NODES, wait_for
from pair import Pair, log

SET_ASIDE = "/var/backups/systole-volume/diverged-data"


def mark(pair: Pair) -> int:
    """Returns the mark of alpha's current period."""
    return int(pair.run("alpha", "grep ^history /run/systole-volume/data/mount/manifest").rsplit(":", 1)[1])


def write_beyond_snapshot(pair: Pair, clients: Clients, node: str) -> None:
    """Takes a snapshot, and lets clients write while DRBD keeps its generation."""
    clients.wait_served("alpha")
    pair.run(node, "sync")
    pair.wait_fine()
    generation = pair.run("alpha", "drbdadm get-gi systole-data")
    pair.lab.take_snapshot(node)
    before = mark(pair)
    wait_for("three marks", lambda: mark(pair) >= before + 3, interval=1)
    clients.wait_served("alpha")
    assert pair.run("alpha", "drbdadm get-gi systole-data") == generation, "the snapshot has interrupted DRBD"


def fail_over(pair: Pair, clients: Clients, failing: str, survivor: str) -> None:
    pair.wait_fine()
    pair.lab.power_cut(failing)
    clients.wait_served(survivor)


def crashed_primary(pair: Pair) -> None:
    """A disk that has only lost power is not taken for a restored one."""
    with sites.host_clients(pair) as clients:
        clients.wait_served("alpha")
        with pair.powered_off("alpha"):
            clients.wait_served("beta")
    pair.wait_fine()
    log(clients.verify("beta"))
    assert "full sync" not in pair.run("alpha", "dmesg")


def restored_standby(pair: Pair) -> None:
    """A restored standby is copied in full before the status is fine, and nothing is set aside."""
    with sites.host_clients(pair) as clients:
        write_beyond_snapshot(pair, clients, "beta")
        with pair.powered_off("beta"):
            pair.lab.restore_snapshot("beta")
        fail_over(pair, clients, "alpha", "beta")
    log(clients.verify("beta"))
    assert "full sync" in pair.run("beta", "dmesg")
    pair.run("beta", f"test ! -e {SET_ASIDE}")


def restored_primary(pair: Pair) -> None:
    """The standby takes over from a primary that is being restored, which then returns as a whole replica."""
    with sites.host_clients(pair) as clients:
        write_beyond_snapshot(pair, clients, "alpha")
        with pair.powered_off("alpha"):
            pair.lab.restore_snapshot("alpha")
            clients.wait_served("beta")
        fail_over(pair, clients, "beta", "alpha")
    log(clients.verify("alpha"))


def restored_primary_alone(pair: Pair) -> None:
    """A restored primary serves while its peer is off. The peer then saves the writes that only it has."""
    with sites.host_clients(pair) as earlier:
        write_beyond_snapshot(pair, earlier, "alpha")
    for node in NODES:
        pair.lab.power_cut(node)
    pair.lab.restore_snapshot("alpha")
    pair.lab.power_on("alpha")

    with sites.host_clients(pair) as clients:
        clients.wait_served("alpha")
        pair.lab.power_on("beta")
        pair.wait_status("beta", "diverged-data")
        saved = set(pair.run("beta", f"grep -rahoE 'readable-data-[0-9a-f]+' {SET_ASIDE}").split())
        assert {write.name for write in earlier.writes} <= saved
        pair.run("beta", f"rm -r {SET_ASIDE}")
        fail_over(pair, clients, "alpha", "beta")
    log(clients.verify("beta"))


def failed_disk(pair: Pair) -> None:
    """A group leaves a node whose disk fails. After a power cut of both, that disk works again but is not served."""
    with sites.host_clients(pair) as clients:
        clients.wait_served("alpha")
        pair.run("alpha", "echo 1 >/sys/block/vdb/device/../remove")
        clients.wait_served("beta")
        for node in NODES:
            pair.lab.power_cut(node)
        pair.lab.power_on("alpha")
        pair.wait_status("alpha", "lacks committed writes")
        pair.lab.power_on("beta")
        clients.wait_served("beta")
        fail_over(pair, clients, "beta", "alpha")
    log(clients.verify("alpha"))


def enlarged_beside_snapshot(pair: Pair) -> None:
    """An enlarged disk shows no ID until the volume has grown. Its earlier snapshot does, and must not be attached."""
    machine = pair.lab.machines["beta"]
    _, disk, spare = machine.disks
    pair.run("beta", "sync")
    with pair.powered_off("beta"):
        spare.write_bytes(disk.read_bytes())
        with disk.open("ab") as file:
            file.write(bytes(64 << 20))
    pair.wait_fine()
    assert 'disk "/dev/vdb"' in pair.run("beta", "cat /etc/drbd.d/systole-data.res")
