#!/usr/bin/env python3
"""Compares the commit rates of one server, a volume and the drivers, in two QEMU guests whose disks are the limit.

Needs root, and `scripts/setup-test.sh` for `test-full` and `volume`. Prints a Markdown table, and its progress on standard error.
"""

import argparse
import contextlib
import hashlib
import shutil
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import bench_databases
from bench_databases import DATABASES, Database
from lab import BUILT, HERE, NODES, Lab, LabError, both, execute, wait_for
from machine import SYSTEM_DISK, VOLUME_DISK, Machine
from pair import Pair, log

CLIENTS = (1, 8)
WARM_UP_S = 2
SINGLE = "single"
DRIVER = "driver"
# Beyond these shares, the processor or the quick system disk may have decided a rate.
BUSY_DISK_MIN = 0.5
BUSY_PROCESSOR_MAX = 0.75
SYSTEM_FLUSHES_MAX = 0.25
# On a busy host, the first copy can stall an emulated standby until DRBD drops it, and the setup then fails.
PATIENT_DRBD = """(until grep -qs cs:Connected /proc/drbd; do sleep 2; done
    drbdadm net-options --ko-count=0 --ping-timeout=300 systole-data) &>/tmp/patient.log &"""


@dataclass
class Load:
    """What one guest did during a measurement."""

    processor: float
    """The share of the time that the processor was busy."""
    disk: float
    """The share of the time that the data disk was flushing."""
    flushes_per_s: float
    system_flushes_per_s: float


@dataclass
class Figures:
    commits_per_s: float
    loads: list[Load]


def move_to_plain_disk(pair: Pair, databases: list[Database]) -> None:
    """Puts the data on the disk that a volume would use, with the same file system and mounts."""
    script = "set -e; mkfs.ext4 -qF -Tdefault -b4096 -Elazy_itable_init=0 /dev/vdb; mount -m -o noatime /dev/vdb /srv/disk"
    for database in databases:
        copy = f"/srv/disk/{database.unit}"
        script += f"; cp -a {database.directory} {copy}; mount --bind {copy} {database.directory}"
    both(lambda node: pair.run(node, script))


def start(pair: Pair, databases: list[Database]) -> str:
    units = " ".join(database.unit for database in databases)
    pair.run("alpha", f"systemctl start {units}")
    return units


def set_up_single(pair: Pair, databases: list[Database]) -> None:
    move_to_plain_disk(pair, databases)
    start(pair, databases)


def set_up_volume(pair: Pair, databases: list[Database]) -> None:
    pair.lab.install(pair.programs)
    directories = " ".join(f"--buffered {database.directory}" for database in databases)
    units = start(pair, databases)
    both(lambda node: pair.run(node, PATIENT_DRBD))
    pair.create(f"{units} --volume /dev/vdb {directories}")
    both(lambda node: pair.run(node, "drbdadm adjust systole-data"))


def set_up_drivers(pair: Pair, databases: list[Database]) -> None:
    pair.lab.install(pair.programs)
    set_up_single(pair, databases)
    pair.create(" ".join(f"{database.unit}-replica" for database in databases) + " --mirror none")


METHODS: dict[str, tuple[str, Callable[[Pair, list[Database]], None]]] = {
    SINGLE: ("one server", set_up_single),
    "volume": ("volume", set_up_volume),
    DRIVER: ("driver", set_up_drivers),
}


def enter_base(lab: Lab) -> None:
    """Starts guests that have the databases and no Systole. The saved state serves any programs, until its recipe changes."""
    execute(HERE / "image.sh")
    recipe = [BUILT / "made-by", HERE / "bench_databases.py", HERE / "machine.py"]
    name = hashlib.sha256(b"".join(path.read_bytes() for path in recipe)).hexdigest()[:16]
    if (lab.directory / "saved" / name).exists():
        lab.restore(name)
        return
    log("preparing the guests, for later runs too")
    lab.down()
    shutil.rmtree(lab.directory / "saved", ignore_errors=True)
    lab.up()
    bench_databases.install(lab)
    lab.save(name)


def watch(machine: Machine, seconds: float) -> Load:
    def disks() -> dict[str, dict[str, int]]:
        return {disk["device"]: disk["stats"] for disk in machine.qmp("query-blockstats")}

    before, begun = disks(), time.monotonic()
    lines = machine.run(f"read -r first </proc/stat; sleep {seconds}; read -r last </proc/stat; echo $first; echo $last", 300)
    after, elapsed = disks(), time.monotonic() - begun

    def rate(disk: str, counter: str) -> float:
        return (after[disk][counter] - before[disk][counter]) / elapsed

    first, last = (map(int, line.split()[1:9]) for line in lines.checked("/proc/stat").output.splitlines())
    ticks = [end - start for start, end in zip(first, last)]
    _user, _nice, _system, idle, waiting, *_ = ticks
    return Load(
        processor=1 - (idle + waiting) / sum(ticks),
        disk=rate(VOLUME_DISK, "flush_total_time_ns") / 1e9,
        flushes_per_s=rate(VOLUME_DISK, "flush_operations"),
        system_flushes_per_s=rate(SYSTEM_DISK, "flush_operations"),
    )


def measure(lab: Lab, database: Database, clients: int, seconds: float) -> Figures:
    """Runs clients outside the guests. Each commits one row after the other, and the server stamps the rows with its time."""
    def query(statement: str) -> list[float]:
        return [float(value) for value in lab.client(f"{database.client} <<<'{statement}'").output.replace("|", " ").split()]

    (last,) = query("SELECT coalesce(max(id), 0) FROM t")
    names = [f"client{number}" for number in range(clients)]
    try:
        for name in names:
            lab.namespace.start(name, "bash", "-c", f"exec {database.client} < <(yes 'INSERT INTO t (id) VALUES (DEFAULT);')")
        wait_for("the first commits", lambda: query(f"SELECT count(*) FROM t WHERE id > {last:.0f}")[0] >= clients, 60, 0.5)
        time.sleep(WARM_UP_S)
        (begun,) = query("SELECT max(at) FROM t")
        loads = both(lambda node: watch(lab.machines[node], seconds))
        (ended,) = query("SELECT max(at) FROM t")
        for name in names:
            if not lab.namespace.find(name):
                raise LabError(f"a client has failed; see {lab.directory / name}.log")
    finally:
        for name in names:
            lab.namespace.stop(name)
    # Both ends are rows, so a slow server's rate is not rounded to whole commits.
    (commits,) = query(f"SELECT count(*) FROM t WHERE at > {begun} AND at <= {ended}")
    if not commits:
        raise LabError(f"{database.title} has committed nothing for {seconds} s")
    return Figures(commits / (ended - begun), loads)


def doubts(figures: Figures, clients: int, flush_s: float) -> list[str]:
    """Returns the reasons why the figures may not be those of slow disks."""
    found = []
    if figures.commits_per_s > 1.05 * clients / flush_s:
        found.append("commits are quicker than a flush")
    if sum(load.disk for load in figures.loads) < BUSY_DISK_MIN:
        found.append("the disks were mostly idle")
    for node, load in zip(NODES, figures.loads):
        if load.processor > BUSY_PROCESSOR_MAX:
            found.append(f"the processor of {node} was nearly always busy; use an idle host, or raise --flush-ms")
        if load.system_flushes_per_s > SYSTEM_FLUSHES_MAX * sum(each.flushes_per_s for each in figures.loads):
            found.append(f"{node} often flushed its system disk, which is not slowed")
    return found


def measure_method(pair: Pair, method: str, databases: list[Database], flush_s: float, seconds: float) -> dict[tuple[str, int], Figures]:
    enter_base(pair.lab)
    both(lambda node: pair.run(node, "systemctl stop docker.socket docker containerd"))
    METHODS[method][1](pair, databases)
    both(lambda node: pair.run(node, "sync"))
    both(lambda node: pair.lab.machines[node].set_flush_delay(flush_s))
    results = {}
    for database in databases:
        for clients in CLIENTS:
            results[database.unit, clients] = figures = measure(pair.lab, database, clients, seconds)
            log(f"{database.title}, {method}, clients: {clients}, commits a second: {figures.commits_per_s:.1f}")
            # A primary that has gone on alone is as fast as one server.
            if method != SINGLE and (not figures.loads[1].flushes_per_s or not pair.group("alpha")["copy"]["complete"]):
                raise LabError(f"the standby has not kept up:\n{pair.status('alpha')}")
    return results


def table(results: dict[str, dict[tuple[str, int], Figures]], databases: list[Database]) -> str:
    rows = [["database", "clients", "method", "commits a second", "share of one server", "flushes a commit", "disk busy", "processor busy"]]
    rows.append(["---"] * len(rows[0]))
    for database in databases:
        for clients in CLIENTS:
            for method, of_method in results.items():
                figures = of_method[database.unit, clients]
                rate, loads = figures.commits_per_s, figures.loads[: 1 if method == SINGLE else 2]
                share = f"{100 * rate / results[SINGLE][database.unit, clients].commits_per_s:.0f} %" if SINGLE in results else "-"
                flushes = " / ".join(f"{load.flushes_per_s / rate:.2f}" for load in loads)
                disk = " / ".join(f"{100 * load.disk:.0f}" for load in loads)
                processor = " / ".join(f"{100 * load.processor:.0f}" for load in loads)
                rows.append([database.title, str(clients), METHODS[method][0], f"{rate:.1f}", share, flushes, f"{disk} %", f"{processor} %"])
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def positive(text: str) -> float:
    if not 0 < float(text) < float("inf"):
        raise ValueError(text)
    return float(text)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the directory with systole, systoled and systole-replica")
    parser.add_argument("names", nargs="*", help=f"all by default, or some of: {' '.join([*METHODS, *DATABASES])}")
    parser.add_argument("--flush-ms", type=positive, default=100, help="how long a flush of the disks takes (default: %(default)s)")
    parser.add_argument("--seconds", type=positive, default=10, help="how long each rate is measured (default: %(default)s)")
    arguments = parser.parse_args()
    if unknown := set(arguments.names) - {*METHODS, *DATABASES}:
        parser.error(f"unknown method or database: {' '.join(unknown)}")
    methods = [name for name in METHODS if name in arguments.names] or list(METHODS)
    databases = [database for name, database in DATABASES.items() if name in arguments.names] or list(DATABASES.values())
    flush_s = arguments.flush_ms / 1000

    results, status = {}, 0
    with Lab(BUILT / "bench", delays_flushes=True) as lab, contextlib.redirect_stdout(sys.stderr):
        pair = Pair(lab, arguments.programs)
        for method in methods:
            # The checks of two drivers would keep an emulated processor busy.
            batches = [[database] for database in databases] if method == DRIVER else [databases]
            try:
                of_method = {}
                for batch in batches:
                    of_method |= measure_method(pair, method, batch, flush_s, arguments.seconds)
                results[method] = of_method
            except LabError as error:
                print(f"bench: {method} has failed: {error}")
                status = 1
    print(f"A flush takes {arguments.flush_ms:g} ms. Two figures are those of the active node and the standby.\n")
    print(table(results, databases), flush=True)

    for method, of_method in results.items():
        for (unit, clients), figures in of_method.items():
            for doubt in doubts(figures, clients, flush_s):
                print(f"bench: {unit}, {method}, clients: {clients}: {doubt}", file=sys.stderr)
                status = 1
    return status


if __name__ == "__main__":
    sys.exit(main())
