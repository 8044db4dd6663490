"""Scenarios with a DRBD resource that the administrator has written, on a direct cable and beside a serial link."""

import contextlib
import os
import random
import re
import time
from collections.abc import Iterator

from clients import Clients
from failures import CUT_OFF
from lab import HERE, NODES, both, wait_for
from pair import Pair, log

SCRIPT = "/usr/lib/systole/resource.d/drbd r0"
RESOURCE = "/etc/drbd.d/r0.res"
# The exit statuses of a fence-peer handler.
REFUSED, PEER_OUTDATED, PEER_FENCED = 1, 4, 7


def drbd_shows(pair: Pair, node: str, pattern: str) -> bool:
    return bool(re.search(pattern, pair.run(node, "cat /proc/drbd")))


def serves_in_sync(pair: Pair, node: str) -> bool:
    if not drbd_shows(pair, node, "Connected ro:Primary/Secondary ds:UpToDate/UpToDate"):
        return False
    try:
        group = pair.group(node)
    except (KeyError, ValueError):
        return False
    replica = group.get("copy")
    return group["here"] == "running" and (not replica or replica["complete"] and replica["agreed"] and not replica["right"])


def settle(pair: Pair, clients: Clients) -> str:
    """Waits until one node serves and both disks are in sync, and returns that node."""
    wait_for("a pair in sync", lambda: any(serves_in_sync(pair, node) for node in NODES), 400, 1)
    clients.wait_served()
    return clients.writes[-1].node


@contextlib.contextmanager
def audited(pair: Pair) -> Iterator[Clients]:
    """Lets clients write to alpha. Afterwards, the pair must recover by itself with every committed write."""
    with Clients(pair.lab, ("key",)) as clients:
        assert settle(pair, clients) == "alpha"
        both(lambda node: pair.run(node, ": >/run/handler-results"))
        yield clients
        active = settle(pair, clients)
    log(clients.verify(active))


@contextlib.contextmanager
def commits_nothing(clients: Clients, node: str) -> Iterator[None]:
    known = len(clients.writes)
    yield
    assert all(write.node != node for write in clients.writes[known:]), f"{node} has committed without the write grant"


def wait_handler(pair: Pair, node: str, status: int) -> None:
    wait_for(f"{node}'s handler to exit with {status}", lambda: str(status) in pair.run(node, "cat /run/handler-results").split(), interval=1)


def wait_claim(pair: Pair, node: str, claim: str) -> None:
    wait_for(f"the claim {claim} on {node}", lambda: pair.group(node)["here"] == claim, interval=1)


def unplug_networks(pair: Pair, node: str) -> None:
    pair.lab.set_direct_cable(node, False)
    pair.lab.pull(node)


def cut_off(pair: Pair, node: str) -> None:
    pair.lab.pull_serial()
    unplug_networks(pair, node)


def bring_back(pair: Pair, node: str) -> None:
    if not pair.lab.machines[node].is_on():
        pair.lab.power_on(node)
    pair.lab.plug(node)
    pair.lab.set_direct_cable(node, True)
    pair.lab.plug_serial()


def refuses_takeover(pair: Pair, node: str, causes: str) -> None:
    result = pair.lab.run(node, "systole takeover", check=False)
    assert result.status != 0 and re.search(causes, result.output), result.output


def drbd_pair(pair: Pair) -> None:
    """The setup asks before it overwrites a disk, and nothing starts without the settings of the manual."""
    key = pair.run("alpha", "systole keygen")
    both(lambda node: pair.lab.put(node, HERE / "own_resource.sh", "own_resource.sh"))
    both(lambda node: pair.run(node, f"./own_resource.sh && umask 077 && echo '{key}' >/etc/ha.d/authkeys"))
    pair.start_witness()
    pair.lab.plug_serial()

    pair.refuses("beta", "mkfs.ext4 -q /dev/vdc; echo no | systole replica setup", "holds ext4")
    pair.run("beta", "blkid /dev/vdc | grep ext4 && blkdiscard -zf /dev/vdc && systole replica setup")
    pair.refuses("beta", f"{SCRIPT} start", "is Inconsistent")
    pair.run("alpha", "echo yes | systole replica setup && systole replica setup")
    pair.run("alpha", "drbdadm primary r0 && mkfs.ext4 -qE root_owner=$(id -u redis):0 /dev/drbd0 && udevadm settle && drbdadm secondary r0")

    assert pair.run("alpha", f"{SCRIPT} check") == ""
    pair.run("alpha", f"sed -i.good 's/fencing [a-z-]*;//' {RESOURCE}; {SCRIPT} check | grep 'disk {{ fencing' && drbdadm adjust r0")
    pair.refuses("alpha", f"{SCRIPT} start", "runs without")
    pair.run("alpha", f"mv {RESOURCE}.good {RESOURCE} && drbdadm adjust r0")
    both(lambda node: pair.run(node, "systemctl enable --now systoled; sync"))
    pair.wait_fine()


def move(pair: Pair, clients: Clients, source: str) -> None:
    pair.run(source, "systole standby")
    assert settle(pair, clients) != source


def drbd_switchover(pair: Pair) -> None:
    with audited(pair) as clients:
        for node in NODES:
            move(pair, clients, node)


def drbd_standby_cut_off(pair: Pair) -> None:
    """The primary goes on alone, and the standby cannot be promoted by hand."""
    with audited(pair) as clients:
        cut_off(pair, "beta")
        wait_handler(pair, "alpha", PEER_FENCED)
        clients.wait_served("alpha")
        wait_for("beta to miss its peer", lambda: drbd_shows(pair, "beta", "ro:Secondary/Unknown"), interval=1)
        pair.refuses("beta", "drbdadm primary r0", "State change failed")
        wait_handler(pair, "beta", REFUSED)
        bring_back(pair, "beta")


def drbd_only_serial(pair: Pair) -> None:
    """The standby learns over the serial link that it is stale."""
    with audited(pair) as clients:
        unplug_networks(pair, "beta")
        wait_handler(pair, "alpha", PEER_OUTDATED)
        clients.wait_served("alpha")
        refuses_takeover(pair, "beta", "not caught up|not in sync|carrier")
        bring_back(pair, "beta")


def drbd_no_grant(pair: Pair) -> None:
    """DRBD takes seconds to notice the loss of its peer, and by then the witness is gone too."""
    with audited(pair) as clients:
        cut_off(pair, "beta")
        pair.lab.witness_stop()
        wait_handler(pair, "alpha", REFUSED)
        with commits_nothing(clients, "alpha"):
            wait_claim(pair, "alpha", "want")
        pair.start_witness()
        bring_back(pair, "beta")


def drbd_primary_cut_off(pair: Pair) -> None:
    """The old primary is suspended with its file system mounted, and recovers without a reboot. Clients still reach it."""
    with audited(pair) as clients:
        pair.lab.pull_serial()
        pair.lab.set_direct_cable("alpha", False)
        pair.run("alpha", f"nft '{CUT_OFF}'")
        clients.wait_served("beta")
        with commits_nothing(clients, "alpha"):
            wait_for("alpha to stop", lambda: not drbd_shows(pair, "alpha", "ro:Primary"), interval=1)
        pair.run("alpha", "nft delete table ip cut")
        bring_back(pair, "alpha")


def drbd_power_cut(pair: Pair) -> None:
    with audited(pair) as clients:
        pair.lab.power_cut("alpha")
        clients.wait_served("beta")
        bring_back(pair, "alpha")


def leave_only_stale_node(pair: Pair, clients: Clients) -> None:
    pair.lab.power_cut("beta")
    wait_handler(pair, "alpha", PEER_FENCED)
    for _ in range(3):
        clients.wait_served("alpha")
    pair.lab.power_cut("alpha")
    pair.lab.power_on("beta")
    pair.wait_status("beta", "accept-loss")


def drbd_stale_standby(pair: Pair) -> None:
    with audited(pair) as clients:
        with commits_nothing(clients, "beta"):
            leave_only_stale_node(pair, clients)
            pair.refuses("beta", "systole takeover --now", "accept-loss")
            pair.refuses("beta", "drbdadm adjust r0; drbdadm primary r0", "State change failed")
        bring_back(pair, "alpha")


def drbd_accepted_loss(pair: Pair) -> None:
    """The old primary keeps its writes until it is told to discard them. This also shows that the audit detects a loss."""
    with Clients(pair.lab, ("key",)) as earlier:
        pair.run("alpha", ": >/run/handler-results")
        leave_only_stale_node(pair, earlier)
    with Clients(pair.lab, ("key",)) as clients:
        pair.run("beta", "systole takeover --now --accept-loss")
        clients.wait_served("beta")
        bring_back(pair, "alpha")
        wait_for("the question", lambda: "discard-my-data" in pair.run("alpha", "journalctl -b -u systoled"), interval=2)
        assert drbd_shows(pair, "alpha", "ro:Secondary/Unknown ds:(UpToDate|Consistent|Outdated)")
        pair.run("alpha", "drbdadm disconnect r0; drbdadm connect --discard-my-data r0")
        settle(pair, clients)
    log(clients.verify("beta"))
    assert earlier.missing("beta") and set(earlier.list_lengths) & set(clients.list_lengths)


def use_heartbeat_files(pair: Pair, edit: str) -> None:
    for node in reversed(NODES):
        pair.run(node, "systemctl stop systoled")
    legacy = "cd /etc/ha.d && sed -i /witness/d ha.cf && sed -i s/drbd::/drbddisk::/ haresources"
    both(lambda node: pair.run(node, f"{legacy} && {edit} && drbdadm adjust r0 && sync"))
    wait_for("DRBD to connect", lambda: drbd_shows(pair, "alpha", "ds:UpToDate/UpToDate"), interval=1)
    both(lambda node: pair.run(node, "systemctl start systoled"))


def move_and_fail_back(pair: Pair, clients: Clients) -> None:
    move(pair, clients, "alpha")
    pair.lab.power_cut("beta")
    clients.wait_served("alpha")
    bring_back(pair, "beta")


def drbddisk(pair: Pair) -> None:
    """Heartbeat's line works, even if drbd-utils lacks its script."""
    use_heartbeat_files(pair, f"rm -f resource.d/drbddisk && sed -i 's/fencing [a-z-]*;//; /handlers/d' {RESOURCE}")
    with audited(pair) as clients:
        move_and_fail_back(pair, clients)
        # Without dopd, Systole does not manage the replica, so do what DRBD's own unit would.
        pair.run("beta", "drbdadm up r0")


def drbddisk_with_dopd(pair: Pair) -> None:
    handler = "s/resource-and-stonith/resource-only/; s|systole outdate-peer|/usr/lib/heartbeat/drbd-peer-outdater -t 5|"
    use_heartbeat_files(pair, f"echo 'respawn hacluster /usr/lib/heartbeat/dopd' >>ha.cf && sed -i '{handler}' {RESOURCE}")
    with audited(pair) as clients:
        move_and_fail_back(pair, clients)
        settle(pair, clients)
        pair.run("alpha", ": >/run/handler-results")
        pair.lab.set_direct_cable("beta", False)
        wait_handler(pair, "alpha", PEER_OUTDATED)
        clients.wait_served("alpha")
        refuses_takeover(pair, "beta", "not caught up|not in sync")
        pair.lab.set_direct_cable("beta", True)


GUEST_FAULTS = {
    "killed daemon": "systemctl kill --kill-who=main --signal=KILL systoled",
    "full disk": 'fallocate -l $(($(stat -f -c "%f * %S" /) - 20000000)) /full; cat /dev/zero >>/full',
    "switchover": "systole standby --timeout 1",
}
FAULTS = ["power cut", "power cut", "power cut of both", "cut off", "LAN", "direct cable", "serial", "pause", "witness", *GUEST_FAULTS]


def inject(pair: Pair, fault: str, node: str) -> None:
    lab = pair.lab
    log(f"{node}: {fault}")
    match fault:
        case "power cut":
            lab.power_cut(node)
        case "power cut of both":
            both(lab.power_cut)
        case "cut off":
            cut_off(pair, node)
        case "LAN":
            lab.pull(node)
        case "direct cable":
            lab.set_direct_cable(node, False)
        case "serial":
            lab.pull_serial()
        case "pause":
            lab.pause(node)
        case "witness":
            lab.witness_stop()
        case _:
            lab.run(node, GUEST_FAULTS[fault], check=False)


def repair(pair: Pair) -> None:
    for node in NODES:
        if pair.lab.machines[node].is_on():
            pair.lab.resume(node)
        bring_back(pair, node)
        pair.run(node, "rm -f /full; sync -f /")
    if not pair.lab.namespace.find("witness"):
        pair.start_witness()


def drbd_chaos(pair: Pair) -> None:
    """Rounds of up to three faults for CHAOS_MINUTES, in the order of CHAOS_SEED. Half of them begin before the pair has recovered."""
    seed = int(os.environ.get("CHAOS_SEED") or random.randrange(1_000_000))
    log(f"seed {seed}")
    generator = random.Random(seed)
    end = time.monotonic() + 60 * int(os.environ.get("CHAOS_MINUTES", 7))
    with audited(pair) as clients:
        while time.monotonic() < end:
            paused = set()
            for fault in generator.choices(FAULTS, k=generator.randint(1, 3)):
                node = generator.choice(NODES)
                if node not in paused and pair.lab.machines[node].is_on():
                    inject(pair, fault, node)
                if fault == "pause":
                    paused.add(node)
                time.sleep(generator.randrange(25))
            repair(pair)
            if generator.randrange(2):
                log(clients.verify(settle(pair, clients)))
            else:
                time.sleep(generator.randrange(20))


SCENARIOS = [drbd_switchover, drbd_standby_cut_off, drbd_only_serial, drbd_no_grant, drbd_primary_cut_off, drbd_power_cut]
SCENARIOS += [drbd_stale_standby, drbd_accepted_loss, drbddisk, drbddisk_with_dopd, drbd_chaos]
