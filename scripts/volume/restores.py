"""Scenarios in which a disk crashes, fails and returns, or has a snapshot beside it. accidents.py restores disks."""

import sites
from clients import Clients
from lab import NODES
from pair import Pair, log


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
