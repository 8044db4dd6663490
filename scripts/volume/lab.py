#!/usr/bin/env python3
"""A lab of two QEMU guests with systemd, Docker and spare disks. Needs root, and `scripts/setup-test.sh volume`.

The guests are alpha (192.168.1.10) and beta (192.168.1.11). The lab's namespace is their client and router (192.168.1.1), and the
witness nas (192.168.1.9). Tests use `with Lab(directory) as lab`. For the command line, see `lab.py --help`.
Their eth1 is a direct cable without an address. GUEST_SUITE=trixie gives them a later Debian release than the host has.
"""

import contextlib
import os
import re
import shutil
import signal
import sys
import tempfile
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from shlex import quote
from typing import TypeVar

import command_line
from machine import Machine
from namespace import HERE, LabError, Namespace, Result, execute, wait_for

PROJECT = HERE.parent.parent
BUILT = Path(os.environ.get("CARGO_TARGET_DIR") or PROJECT / "target").resolve() / "volume" / os.environ.get("GUEST_SUITE", "")
NODES = ("alpha", "beta")
T = TypeVar("T")


def both(action: Callable[[str], T]) -> list[T]:
    """Calls the action for both nodes in parallel."""
    with ThreadPoolExecutor() as pool:
        return list(pool.map(action, NODES))


def link_image(source: Path, target: Path) -> None:
    """Gives a lab or a saved state its own links to the image, so that it survives a rebuild."""
    for name in "kernel", "initrd", "root.img":
        (target / name).unlink(missing_ok=True)
        try:
            os.link(source / name, target / name)
        except OSError:
            execute("cp", source / name, target)


def stage_package(programs: Path, root: Path) -> None:
    """Lays out the files that a node needs, at the paths of scripts/bundle.sh. The manual would only slow an installation."""
    packaging = PROJECT / "packaging"
    for path in "usr/bin/systole", "usr/sbin/systoled", "usr/lib/systole/systole-replica":
        (root / path).parent.mkdir(parents=True)
        execute("strip", "-o", root / path, programs / Path(path).name)
    execute("install", "-Dt", root / "usr/lib/systole/resource.d", *packaging.glob("resource.d/*"))
    execute("install", "-m644", "-Dt", root / "usr/lib/systemd/system", *packaging.glob("*.service"))
    execute("install", "-m644", "-D", packaging / "logind.conf", root / "usr/lib/systemd/logind.conf.d/zz-systole.conf")
    for path in "lib/heartbeat/drbd-peer-outdater", "libexec/heartbeat/drbd-peer-outdater", "bin/cl_status", "sbin/heartbeat":
        (root / "usr" / path).parent.mkdir(parents=True, exist_ok=True)
        (root / "usr" / path).symlink_to("/usr/bin/systole")
    shutil.copy(packaging / "hooks/postinst", root)


class Lab:
    """Unless it is persistent, a lab ends with the process that brought it up. Another Lab on the same directory attaches to it."""

    def __init__(self, directory: str | Path, persistent: bool = False, delays_flushes: bool = False) -> None:
        self.directory = Path(directory).resolve()
        self.persistent = persistent
        self.namespace = Namespace(self.directory)
        self.network = self.namespace.network
        self.machines = {node: Machine(self.namespace, node, host, delays_flushes) for host, node in enumerate(NODES, 10)}

    def __enter__(self) -> "Lab":
        return self

    def __exit__(self, *_: object) -> None:
        if not self.persistent:
            self.down()

    def _machine(self, node: str) -> Machine:
        if node not in NODES:
            raise LabError(f"there is no node {node}; use alpha or beta")
        return self.machines[node]

    def _create(self, image: Path) -> None:
        self.down()
        (self.directory / "transfer").mkdir(parents=True, exist_ok=True)
        link_image(image, self.directory)
        self.namespace.create(self.persistent)
        # The bridge has a fixed address, because restored guests remember it.
        self.client("""set -e
            ip link add lan address 52:54:00:00:00:01 up type bridge mcast_snooping 0
            for host in 1 9; do ip address add 192.168.1.$host/24 dev lan; done
            for node in alpha beta; do ip tuntap add $node mode tap; ip link set $node master lan up; done
            ip link add direct up type bridge
            for port in alpha1 beta1; do ip tuntap add $port mode tap; ip link set $port master direct up; done""")

    def up(self, volume_mb: int = 512) -> None:
        """Builds the image if necessary, and boots both guests from new disks."""
        if self.namespace.pid():
            raise LabError(f"the lab in {self.directory} is already up")
        execute(HERE / "image.sh")
        self._create(BUILT)
        both(lambda node: self.machines[node].create_disks(volume_mb))
        both(self.power_on)

    def down(self) -> None:
        """Ends all processes of the lab, and removes its network and its disks. Logs and saved states remain."""
        self.namespace.destroy()
        if not (self.directory / "namespace.process").exists():
            return
        for pattern in "*.vd[abc]*", "*.port?", "*.qmp", "*.serial", ".*.lock", "*.pulled", "*.process", "hosts", "kernel", "initrd", "root.img":
            for path in self.directory.glob(pattern):
                path.unlink()
        for name in "transfer", "witness-state":
            shutil.rmtree(self.directory / name, ignore_errors=True)

    def run(self, node: str, shell: str, check: bool = True, timeout: float = 300) -> Result:
        """Runs Bash code as root in a guest. After a timeout, the code keeps running there."""
        result = self._machine(node).run(shell, timeout)
        return result.checked(f"{node}: {shell}") if check else result

    def client(self, shell: str, check: bool = True, timeout: float = 300) -> Result:
        """Runs Bash code natively in the lab's network, with the host's files."""
        return self.namespace.run(shell, check, timeout)

    @contextlib.contextmanager
    def _transfer(self) -> Iterator[Path]:
        with tempfile.TemporaryDirectory(dir=self.directory / "transfer") as directory:
            yield Path(directory)

    def _run_in(self, node: str, transfer: Path, shell: str) -> None:
        # The mount ends with the command, because QEMU cannot save a guest that has it.
        mount = "mkdir -p /run/lab/host; mount -t 9p -o ro,trans=virtio,msize=512000 transfer /run/lab/host"
        self.run(node, "flock /run/lab unshare --mount sh -ec " + quote(f"{mount}; cd /run/lab/host/{transfer.name}; {shell}"))

    def put(self, node: str, file: str | Path, path: str) -> None:
        """Copies a file with its mode into a guest, and flushes it to disk."""
        with self._transfer() as transfer:
            shutil.copy(file, transfer / "file")
            target = quote(str(Path("/root", path)))
            self._run_in(node, transfer, f"install -DT -m {os.stat(file).st_mode & 0o777:o} file {target}; sync {target}")

    def install(self, programs: str | Path, only: str = "") -> None:
        """Installs or upgrades Systole in both guests, or one. Like the package, it enables the daemon, and does not start or restart it."""
        package = self.directory / "package"
        shutil.rmtree(package, ignore_errors=True)
        package.mkdir()
        stage_package(Path(programs), package)
        execute("tar", "-C", package, "--mode=go=rX", "-cf", package / "usr.tar", "usr")
        both(lambda node: self._install_package(node) if only in ("", node) else None)
        execute("install", package / "usr/bin/systole", package / "usr/sbin/systoled", self.directory)

    def _install_package(self, node: str) -> None:
        script = """upgrade=; [ ! -e /usr/bin/systole ] || upgrade=yes
            rm -rf /usr/lib/systole/resource.d; tar -C / -b 1000 -xmf usr.tar; sh postinst configure $upgrade; sync -f /usr"""
        with self._transfer() as transfer:
            for name in "usr.tar", "postinst":
                os.link(self.directory / "package" / name, transfer / name)
            self._run_in(node, transfer, script)

    def power_cut(self, node: str) -> None:
        """Kills a guest. Its page cache is lost; writes that reached a spare disk survive, even without a flush."""
        self.namespace.stop(self._machine(node).name)

    def power_on(self, node: str, wait: bool = True) -> None:
        """Boots a guest from its disks."""
        self._machine(node).start()
        if (self.directory / f"{node}.pulled").exists():
            self.pull(node)
        self._machine(node).qmp("cont")
        if wait:
            self.wait_booted(node)

    def wait_booted(self, node: str) -> None:
        """Waits until systemd has finished starting a guest's enabled units."""
        self.run(node, "systemctl start multi-user.target", timeout=600)

    def take_snapshot(self, node: str) -> None:
        """Copies the disks of a running guest, as a power cut would leave them. Its peer pauses too, and so notices nothing."""
        both(lambda each: self.pause(each, stop_clock=True))
        for disk in self._machine(node).disks:
            execute("cp", disk, f"{disk}.snapshot")
        both(self.resume)

    def restore_snapshot(self, node: str, disks: str = "vda vdb vdc") -> None:
        """Puts those disks, or some of them, back into a guest that is off."""
        for disk in disks.split():
            path = self.directory / f"{self._machine(node).name}.{disk}"
            os.replace(f"{path}.snapshot", path)

    def reinstall(self, node: str) -> None:
        """Boots a guest that is off from a new system disk, and installs the Systole that it had."""
        self._machine(node).create_system_disk()
        self.power_on(node)
        self._install_package(node)

    def pull(self, node: str) -> None:
        """Unplugs a guest's eth0, which loses its carrier. It stays unplugged after a power cut."""
        if self._machine(node).is_on():
            self._machine(node).qmp("set_link", name="eth0", up=False)
        (self.directory / f"{node}.pulled").touch()

    def plug(self, node: str) -> None:
        """Plugs a guest's eth0 in again."""
        if self._machine(node).is_on():
            self._machine(node).qmp("set_link", name="eth0", up=True)
        (self.directory / f"{node}.pulled").unlink(missing_ok=True)

    def set_direct_cable(self, node: str, is_plugged: bool = True) -> None:
        """Plugs a guest's eth1 in, or unplugs it until the next power cut."""
        self._machine(node).qmp("set_link", name="eth1", up=is_plugged)

    def plug_serial(self) -> None:
        """Connects the guests' /dev/ttyS1, until either loses power."""
        self.namespace.start("serial", "socat", "UNIX:alpha.serial", "UNIX:beta.serial")

    def pull_serial(self) -> None:
        """Unplugs the serial cable."""
        self.namespace.stop("serial")

    def partition(self) -> None:
        """Drops all traffic between the guests. Both still reach the client and the witness."""
        self.client("bridge link set dev alpha isolated on && bridge link set dev beta isolated on")

    def heal(self) -> None:
        """Ends a partition."""
        self.client("bridge link set dev alpha isolated off && bridge link set dev beta isolated off")

    def pause(self, node: str, stop_clock: bool = False) -> None:
        """Freezes a guest. Unless its clock is stopped too, it sees the time jump when it resumes."""
        if stop_clock:
            self._machine(node).qmp("stop")
        else:
            self.namespace.send_signal(self._machine(node).name, signal.SIGSTOP)

    def resume(self, node: str) -> None:
        """Ends a pause."""
        self.namespace.send_signal(self._machine(node).name, signal.SIGCONT)
        self._machine(node).qmp("cont")

    def slow_disk(self, node: str, bytes_per_s: int, iops: int) -> None:
        """Throttles a guest's /dev/vdb until the next power cut. 0 means no limit."""
        self._machine(node).qmp("block_set_io_throttle", device="vdb", bps=bytes_per_s, iops=iops, bps_rd=0, bps_wr=0, iops_rd=0, iops_wr=0)

    def capture(self, file: str | Path) -> None:
        """Starts writing the traffic between the guests, as seen at alpha's port, to a pcap file."""
        path = Path(file).resolve()
        self.capture_stop()
        path.write_bytes(b"")
        self.namespace.start("capture", sys.executable, HERE / "capture.py", path, "alpha", *(self.machines[node].mac for node in NODES))
        wait_for("the capture to start; see capture.log", lambda: path.stat().st_size, 30)

    def capture_stop(self) -> None:
        """Ends the capture."""
        self.namespace.stop("capture")

    def witness(self, config_dir: str | Path, copy_from: str = "") -> None:
        """Starts or restarts the witness nas with the installed program, optionally after copying ha.cf and authkeys from a node."""
        config = Path(config_dir).resolve()
        if copy_from:
            config.mkdir(parents=True, exist_ok=True)
            for name in "ha.cf", "authkeys":
                (config / name).touch(0o600)
                (config / name).write_text(self.run(copy_from, f"cat /etc/ha.d/{name}").output)
        directories = [f"--config-dir={config}", f"--state-dir={self.directory}/witness-state", "--run-dir=/run/witness"]
        self.namespace.start("witness", self.directory / "systole", *directories, "witness", "serve")
        wait_for("the witness", lambda: not self.namespace.find("witness") or "systole" in self.client("ss -ulnp").output, 60)
        if not self.namespace.find("witness"):
            raise LabError(f"the witness has exited:\n{execute('tail', self.directory / 'witness.log').output}")

    def witness_stop(self) -> None:
        """Kills the witness. Its state remains."""
        self.namespace.stop("witness")

    def _saved(self, name: str) -> Path:
        if not re.fullmatch(r"[\w-]+", name):
            raise LabError(f"the name of a saved state consists of letters, digits, _ and -, not: {name}")
        return self.directory / "saved" / name

    def save(self, name: str) -> None:
        """Saves the memory and the disks of both guests, and the witness's state. The guests then continue."""
        saved, new = self._saved(name), self.directory / "saved/.new"
        shutil.rmtree(new, ignore_errors=True)
        new.mkdir(parents=True)
        link_image(self.directory, new)
        try:
            both(lambda node: self.machines[node].qmp("stop"))
            for state in self.directory.glob("witness-state"):
                execute("cp", "-a", state, new)
            both(lambda node: self.machines[node].migrate("migrate", f"exec:cat >saved/.new/{node}.memory"))
            both(lambda node: execute("cp", *self.machines[node].disks, new))
        finally:
            both(self.resume)
        shutil.rmtree(saved, ignore_errors=True)
        new.rename(saved)
        both(lambda node: self.machines[node].set_clock())

    def restore(self, name: str) -> None:
        """Replaces the lab, whether up or down, with a saved state. Ends all faults, the capture, the clients and the witness."""
        saved = self._saved(name)
        if not saved.exists():
            raise LabError(f"there is no saved state {saved}")
        self._create(saved)
        execute("cp", "-a", *saved.glob("*.vd[abc]"), *saved.glob("witness-state"), self.directory)
        both(lambda node: self.machines[node].start("-incoming", "defer"))
        both(lambda node: self.machines[node].migrate("migrate-incoming", f"exec:cat saved/{name}/{node}.memory"))
        both(self.resume)
        both(self.plug)
        both(lambda node: self.machines[node].set_clock())


if __name__ == "__main__":
    sys.exit(command_line.main(Lab, BUILT / "lab"))
