#!/usr/bin/env python3
"""Runs scenarios of the replicated volume, or of DRBD by hand, in two QEMU guests. Needs root, and `scripts/setup-test.sh volume`."""

import argparse
import contextlib
import shutil
import sys
import time
import traceback
from collections.abc import Callable
from pathlib import Path

import accidents
import failures
import loads
import neighbours
import own_resource
import restores
import sites
import tasks
from lab import BUILT, NODES, Lab, LabError
from pair import Pair, log

Scenario = Callable[[Pair], None]


def boot(pair: Pair) -> None:
    """Small disks keep a resync short."""
    pair.lab.down()
    pair.lab.up(volume_mb=128)


def large_disks(pair: Pair) -> None:
    for machine in pair.lab.machines.values():
        machine.qmp("block_resize", device="vdb", size=512 << 20)


# Each scenario begins with the guests as another has left them.
FOLLOWERS: dict[Scenario, list[Scenario]] = {
    boot: [sites.start_host_site, large_disks],
    sites.start_host_site: [failures.host_pair, tasks.refusals, tasks.repeated_setup, tasks.added_to_running_pair, loads.file_soak]
    + [tasks.disconnected_setup, tasks.failed_first_start, tasks.upgrade, own_resource.drbd_pair],
    own_resource.drbd_pair: [*own_resource.SCENARIOS],
    failures.host_pair: [failures.power_cut, failures.hung_standby, failures.isolated_primary, failures.accepted_loss]
    + [failures.shutdown, failures.file_system_error, tasks.upkeep, tasks.new_directory]
    + [restores.crashed_primary, restores.failed_disk, restores.enlarged_beside_snapshot, *accidents.SCENARIOS]
    + [neighbours.foreign_configuration, neighbours.unfit_machine, neighbours.frozen_move, neighbours.full_volume]
    + [tasks.later_changes, tasks.small_replacement, tasks.leave],
    large_disks: [sites.start_project, loads.large_write, loads.mysql_on_volume, loads.mariadb_on_volume, loads.mariadb_with_driver],
    sites.start_project: [failures.guide],
    failures.guide: [neighbours.unfit_docker, failures.chaos],
}
PARENTS = {scenario: parent for parent, followers in FOLLOWERS.items() for scenario in followers}
BY_NAME = {scenario.__name__: scenario for scenario in PARENTS}


class Runner:
    def __init__(self, lab: Lab, programs: Path, saves: bool) -> None:
        self.lab, self.programs, self.saves = lab, programs, saves
        self.pair = Pair(lab, programs)

    def enter(self, state: Scenario) -> None:
        if not (self.lab.directory / "saved" / state.__name__).exists():
            self.play(state)
            return
        self.lab.restore(state.__name__)
        if self.lab.run("alpha", "test -e /etc/ha.d/ha.cf", check=False).status == 0:
            self.pair.start_witness()
            self.lab.plug_serial()
            self.pair.wait_fine()

    def play(self, scenario: Scenario) -> None:
        if scenario in PARENTS:
            self.enter(PARENTS[scenario])
        begun = time.monotonic()
        scenario(self.pair)
        if scenario is boot:
            self.lab.install(self.programs)
        log(f"PASS {scenario.__name__}, {time.monotonic() - begun:.0f} s")
        if self.saves and scenario in FOLLOWERS:
            self.lab.save(scenario.__name__)

    def passes(self, scenario: Scenario) -> bool:
        try:
            self.play(scenario)
            return True
        except (AssertionError, LabError, OSError):
            print(f"FAILED volume: {scenario.__name__}\n{traceback.format_exc(limit=-3)}", flush=True)
        for node in NODES:
            with contextlib.suppress(LabError):
                state = "systole status; cat /proc/drbd; journalctl --no-pager -u systoled -n 15"
                print(self.lab.run(node, state, check=False, timeout=60).output, flush=True)
        return False


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the directory with systole, systoled and systole-replica")
    parser.add_argument("names", nargs="*", help=f"all by default, or some of: {' '.join(BY_NAME)}")
    parser.add_argument("--keep", type=Path, metavar="DIRECTORY", help="reuse the states that are saved there, and leave the guests running")
    parser.add_argument("--drbd", action="store_true", help="by default, run those of DRBD by hand instead of the volume's")
    arguments = parser.parse_args()
    if unknown := set(arguments.names) - set(BY_NAME):
        parser.error(f"unknown scenario: {' '.join(unknown)}")
    of_volume = [scenario for scenario in PARENTS if scenario not in FOLLOWERS and scenario not in own_resource.SCENARIOS]
    chosen = [BY_NAME[name] for name in arguments.names] or (own_resource.SCENARIOS if arguments.drbd else of_volume)

    keeps = bool(arguments.keep)
    with Lab(arguments.keep or BUILT / "run", persistent=keeps) as lab:
        if not keeps:
            shutil.rmtree(lab.directory / "saved", ignore_errors=True)
        runner = Runner(lab, arguments.programs, saves=keeps or len(chosen) > 1)
        results = [runner.passes(scenario) for scenario in chosen]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
