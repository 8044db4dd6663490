"""Restores, lost state and reinstallations of either node, each followed by a failover.

No write may be missing that was acknowledged after the accident. An earlier one that a node still had must be served, or be in
files that the status has reported as set aside before it was fine.
"""

import itertools
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum, auto

import sites
from clients import MARK, Clients
from lab import NODES, both, wait_for
from machine import SYSTEM_DISK, VOLUME_DISK
from pair import SETUP, Pair, log, other

SET_ASIDE = "/var/backups/systole-volume/diverged-data"


class Accident(Enum):
    DATA_RESTORED = auto()
    STATE_RESTORED = auto()
    BOTH_RESTORED = auto()
    STATE_LOST = auto()
    # Only the volume's disk survives.
    REINSTALLED = auto()


class Role(Enum):
    """The role of the node that has the accident, with its name."""

    PRIMARY = "alpha"
    STANDBY = "beta"


class Peer(Enum):
    """The state of the other node when the first one returns."""

    UP = auto()
    OFF = auto()
    CUT_OFF = auto()
    # It has lost power at the same moment, so the write grant names neither node.
    OFF_AT_ONCE = auto()


RESTORED_DISKS = {
    Accident.DATA_RESTORED: [VOLUME_DISK],
    Accident.STATE_RESTORED: [SYSTEM_DISK],
    Accident.BOTH_RESTORED: [SYSTEM_DISK, VOLUME_DISK],
}


@dataclass
class Case:
    pair: Pair
    clients: Clients
    accident: Accident
    role: Role
    peer: Peer
    # The names of the writes that the status has reported as set aside.
    set_aside: set[str] = field(default_factory=set)

    @property
    def victim(self) -> str:
        return self.role.value

    @property
    def restored_disks(self) -> list[str]:
        return RESTORED_DISKS.get(self.accident, [])

    def play(self) -> None:
        self.prepare()
        only_copy_since = self.stop_victim()
        accident_at = time.monotonic()
        self.return_after_accident()
        self.reunite()

        active = self.wait_until_fine()
        self.pair.lab.power_cut(active)
        self.clients.wait_served(other(active))
        self.audit(other(active), only_copy_since or accident_at, accident_at)

    def prepare(self) -> None:
        self.clients.wait_served("alpha")
        if self.accident is Accident.STATE_LOST:
            self.pair.run(self.victim, "systemctl disable systoled; sync")
        if self.restored_disks:
            self.write_beyond_snapshot()

    def write_beyond_snapshot(self) -> None:
        """Takes a snapshot, and lets clients write while DRBD keeps its generation."""

        def mark() -> int:
            return int(self.pair.run("alpha", "grep ^history /run/systole-volume/data/mount/manifest").rsplit(":", 1)[1])

        self.pair.run(self.victim, "sync")
        generation = self.pair.run("alpha", "drbdadm get-gi systole-data")
        self.pair.lab.take_snapshot(self.victim)
        before = mark()
        wait_for("three marks", lambda: mark() >= before + 3, interval=1)
        self.clients.wait_served("alpha")
        assert self.pair.run("alpha", "drbdadm get-gi systole-data") == generation, "the snapshot has interrupted DRBD"

    def stop_victim(self) -> float | None:
        """Lets the primary write alone before it fails. If the accident destroys the only copy of those writes, returns their start."""
        if self.peer is Peer.OFF_AT_ONCE:
            both(self.pair.lab.power_cut)
            return None
        if self.role is Role.STANDBY:
            self.pair.lab.power_cut("beta")
            self.wait_for_writes_alone()
            self.remove_peer()
            return None

        alone_since = time.monotonic()
        if self.peer is not Peer.UP:
            self.remove_peer()
            self.wait_for_writes_alone()
        self.pair.lab.power_cut("alpha")
        return alone_since if self.peer is not Peer.UP and VOLUME_DISK in self.restored_disks else None

    def wait_for_writes_alone(self) -> None:
        # The first acknowledgements may be of writes that the standby has received.
        for _ in range(2):
            self.clients.wait_served("alpha")

    def remove_peer(self) -> None:
        if self.peer is Peer.OFF:
            self.pair.lab.power_cut(other(self.victim))
        elif self.peer is Peer.CUT_OFF:
            self.pair.lab.pull(other(self.victim))

    def return_after_accident(self) -> None:
        if self.accident is Accident.REINSTALLED:
            self.pair.lab.reinstall(self.victim)
            self.pair.run(self.victim, sites.HOST_SETUP)
            return

        self.pair.lab.restore_snapshot(self.victim, " ".join(self.restored_disks))
        self.pair.lab.power_on(self.victim)
        if self.accident is Accident.STATE_LOST:
            self.pair.run(self.victim, "rm -r /var/lib/heartbeat; systemctl enable --now systoled")
        if self.peer is not Peer.UP:
            self.wait_for_decision(self.victim)

    def wait_for_decision(self, node: str) -> None:
        """Waits until a node serves alone, or says that it needs its peer."""
        known = len(self.clients.writes)

        def has_decided() -> bool:
            serves = sum(write.node == node for write in self.clients.writes[known:]) >= 6
            return serves or "--accept-loss" in self.pair.status(node)

        self.pair.wait_or_show(f"writes or a refusal on {node}", has_decided, [node])

    def reunite(self) -> None:
        peer = other(self.victim)
        if self.peer in (Peer.OFF, Peer.OFF_AT_ONCE):
            self.pair.lab.power_on(peer)
        elif self.peer is Peer.CUT_OFF:
            self.pair.lab.plug(peer)

        if self.accident is Accident.REINSTALLED:
            self.wait_for_decision(peer)
            self.pair.type(peer, "systole invite")
            self.pair.run(self.victim, self.pair.join())
            self.pair.run(peer, "systole replica setup")
            self.pair.run(self.victim, f"echo yes | {SETUP}")

    def wait_until_fine(self) -> str:
        """Collects and removes what the status reports as set aside, as an administrator would. Returns the active node."""

        def is_fine(node: str) -> bool:
            status = " ".join(self.pair.status(node).split())
            for holder in NODES if "diverged-data" in status else ():
                self.set_aside.update(self.pair.run(holder, f"grep -srahoE '{MARK}-[0-9a-f]+' {SET_ASIDE}*; rm -rf {SET_ASIDE}*").split())
            return "everything is fine" in status

        self.pair.wait_or_show("a fine status", lambda: all(map(is_fine, NODES)), NODES)
        active = self.pair.active()
        self.clients.wait_served(active)
        return active

    def audit(self, node: str, destroyed_since: float, accident_at: float) -> None:
        missing = self.clients.missing(node)
        later = [write for write in missing if write.at >= accident_at]
        assert not later, f"{len(later)} writes are missing that were acknowledged after the accident: {later[:5]}"
        earlier = [write for write in missing if write.at < destroyed_since and write.name not in self.set_aside]
        assert not earlier, f"{len(earlier)} writes are neither served nor set aside: {earlier[:5]}"
        if self.role is Role.STANDBY and self.peer is not Peer.OFF_AT_ONCE:
            assert not missing and not self.set_aside, "the accident of a standby has set data aside"

        saved = sum(write.name in self.set_aside for write in missing)
        log(f"{len(self.clients.writes)} writes, {saved} set aside, {len(missing) - saved} rolled back with their only copy")


def scenario(accident: Accident, role: Role, peer: Peer) -> Callable[[Pair], None]:
    def play(pair: Pair) -> None:
        with sites.host_clients(pair) as clients:
            Case(pair, clients, accident, role, peer).play()

    play.__name__ = f"{accident.name}_{role.name}_with_peer_{peer.name}".lower()
    return play


SCENARIOS = [scenario(*case) for case in itertools.product(Accident, Role, (Peer.UP, Peer.OFF, Peer.CUT_OFF))]
SCENARIOS += [scenario(Accident.BOTH_RESTORED, role, Peer.OFF_AT_ONCE) for role in Role]
