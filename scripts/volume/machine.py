"""One QEMU guest: its command line, its monitor (QMP), and the channel to guest/agent."""

import contextlib
import fcntl
import functools
import json
import os
import re
import shutil
import socket
import subprocess
import sys
import time
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any, TextIO

from namespace import HERE, LabError, Namespace, Result, execute, wait_for

PORTS = 8
SYSTEM_DISK = "vda"
VOLUME_DISK = "vdb"


@functools.cache
def qemu(program: str) -> str:
    return shutil.which(program) or f"{subprocess.check_output([HERE / '../qemu.sh'], text=True).strip()}/{program}"


def accelerator() -> str:
    # /dev/kvm may exist without hardware virtualisation (PVM), and then cannot boot Debian's kernel.
    if re.search(r"\b(vmx|svm)\b", Path("/proc/cpuinfo").read_text()) and os.access("/dev/kvm", os.W_OK):
        return "-accel kvm -cpu host"
    # This model has no AVX, which is expensive to emulate.
    return "-accel tcg,tb-size=1024 -cpu qemu64"


class Machine:
    def __init__(self, namespace: Namespace, name: str, host: int, delays_flushes: bool) -> None:
        self.namespace, self.directory, self.name, self.host = namespace, namespace.directory, name, host
        self.delays_flushes = delays_flushes
        self.mac = f"52:54:00:00:00:{host}"
        self.disks = [self.directory / f"{name}.{disk}" for disk in ("vda", "vdb", "vdc")]

    def create_system_disk(self) -> None:
        execute(qemu("qemu-img"), "create", "-f", "qcow2", "-F", "raw", "-b", "root.img", self.disks[0])

    def create_disks(self, volume_mb: int) -> None:
        self.create_system_disk()
        for path, size in zip(self.disks[1:], (volume_mb, 64)):
            with path.open("wb") as disk:
                disk.truncate(size << 20)

    def is_on(self) -> bool:
        return bool(self.namespace.find(self.name))

    def set_flush_delay(self, seconds: float) -> None:
        """Sets how long a flush of /dev/vdb takes until the next power cut, in a machine that delays flushes."""
        new = self.directory / f"{self.name}.vdb.delay.new"
        new.write_text(str(seconds))
        new.rename(new.with_suffix(""))

    def _serve_slow_disk(self) -> str:
        """Returns QEMU's options for the disk."""
        image = f"{self.name}.{VOLUME_DISK}"
        listener = self.directory / f"{image}.nbd"
        listener.unlink(missing_ok=True)
        self.set_flush_delay(0)
        self.namespace.start(f"{self.name}-disk", sys.executable, HERE / "slow_disk.py", image, listener.name, f"{image}.delay")
        wait_for(f"the disk of {self.name}; see {self.name}-disk.log", listener.exists, 30)
        return f"file=nbd:unix:{listener.name},cache=writeback"

    def start(self, *extra: str) -> None:
        """Starts QEMU with its processor stopped."""
        name = self.name
        if self.is_on():
            raise LabError(f"{name} is already on")
        options = f"""{accelerator()} -S -smp 1 -m 2048 -nodefaults -no-user-config -display none -kernel kernel -initrd initrd
            -qmp unix:{name}.qmp,server=on,wait=off -chardev file,id=console,path={name}.console,append=on -serial chardev:console
            -netdev tap,id=lan,ifname={name},script=no,downscript=no -device virtio-net-pci,netdev=lan,id=eth0,mac={self.mac},romfile=
            -virtfs local,path=transfer,mount_tag=transfer,security_model=none,readonly=on
            -device virtio-rng-pci -device virtio-serial-pci,max_ports={PORTS + 1}"""
        for disk, kind in ("vda", "qcow2"), ("vdb", "raw"), ("vdc", "raw"):
            is_slow = self.delays_flushes and disk == VOLUME_DISK
            source = self._serve_slow_disk() if is_slow else f"file={name}.{disk},cache=unsafe"
            options += f" -drive {source},id={disk},format={kind},if=none,discard=unmap"
            options += f" -device virtio-blk-pci,drive={disk},serial={name}-{disk}"
        for port in range(PORTS):
            options += f" -chardev socket,id=port{port},path={name}.port{port},server=on,wait=off -device virtserialport,chardev=port{port}"
        options += f" -netdev tap,id=direct,ifname={name}1,script=no,downscript=no -serial unix:{name}.serial,server=on,wait=off"
        options += f" -device virtio-net-pci,netdev=direct,id=eth1,mac=52:54:00:00:01:{self.host},romfile="
        # QEMU can reuse translated code only if a library has the same address in each process, hence norandmaps.
        kernel = "console=ttyS0,115200 quiet norandmaps mitigations=off nowatchdog no_timer_check cryptomgr.notests tsc=reliable"
        kernel += f" init_on_alloc=0 apparmor=0 audit=0 net.ifnames=0 node={name} host={self.host}"
        self.namespace.start(name, qemu("qemu-system-x86_64"), *options.split(), "-append", kernel, *extra)

    @contextlib.contextmanager
    def _connect(self, channels: list[str], timeout: float) -> Iterator[TextIO]:
        """Connects to the first of these sockets that no other thread or process is using."""
        with contextlib.ExitStack() as stack:
            locks = {channel: stack.enter_context(open(self.directory / f".{self.name}.{channel}.lock", "w")) for channel in channels}
            # A socket's path has at most 107 bytes, so name the directory by a descriptor.
            directory = os.open(self.directory, os.O_PATH)
            stack.callback(os.close, directory)
            connection = stack.enter_context(socket.socket(socket.AF_UNIX))
            connection.settimeout(timeout)

            def connect() -> bool:
                if not self.is_on():
                    raise LabError(f"{self.name} is off; QEMU's log is {self.directory / self.name}.log")
                for channel, lock in locks.items():
                    try:
                        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                        connection.connect(f"/proc/self/fd/{directory}/{self.name}.{channel}")
                        return True
                    except (BlockingIOError, ConnectionRefusedError, FileNotFoundError):
                        fcntl.flock(lock, fcntl.LOCK_UN)
                return False

            wait_for(f"a free channel to {self.name}", connect, timeout)
            try:
                with connection.makefile("rw") as stream:
                    yield stream
            except OSError as error:
                raise LabError(f"no response from {self.name}: {error}") from None

    def qmp(self, command: str, **arguments: object) -> Any:
        with self._connect(["qmp"], 120) as stream:
            stream.readline()
            print('{"execute": "qmp_capabilities"}', file=stream)
            print(json.dumps({"execute": command, "arguments": arguments, "id": 1}), file=stream, flush=True)
            for response in map(json.loads, stream):
                if "error" in response:
                    raise LabError(f"{self.name}: {command}: {response['error']['desc']}")
                if "id" in response:
                    return response["return"]
        raise LabError(f"{self.name} stopped during: {command}")

    def run(self, shell: str, timeout: float) -> Result:
        request = uuid.uuid4().hex
        with self._connect([f"port{port}" for port in range(PORTS)], timeout) as stream:
            print(f"\n{request} {shell.encode().hex()}", file=stream, flush=True)
            for line in stream:
                if line.startswith(request) and line.endswith("\n"):
                    _, status, output = line.split(" ")
                    return Result(int(status), bytes.fromhex(output).decode(errors="replace"))
        raise LabError(f"{self.name} stopped during: {shell}")

    def set_clock(self) -> None:
        # The first command after a restore is slow, and leaves the clock behind.
        for _ in range(2):
            self.run(f"date --set=@{time.time():.3f}", 300).checked("date")

    def migrate(self, command: str, uri: str) -> None:
        """Saves the memory with the command `migrate`, or loads it with `migrate-incoming`."""
        self.qmp("migrate-set-parameters", **{"max-bandwidth": 1 << 40})
        self.qmp(command, uri=uri)
        wait_for(f"the memory of {self.name}", lambda: self.qmp("query-migrate").get("status") in ("completed", "failed"))
        if (state := self.qmp("query-migrate"))["status"] == "failed":
            raise LabError(f"{self.name}: {command}: {state}")
