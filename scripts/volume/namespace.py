"""The lab's network, mount and process namespaces. When their process 1 ends, the kernel removes everything in them."""

import contextlib
import ctypes
import os
import select
import shlex
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent


class LabError(Exception):
    """A failed command, a timeout, or a guest that is not running."""


@dataclass
class Result:
    """A command's exit status, and its standard output and standard error together."""

    status: int
    output: str

    def checked(self, command: str) -> "Result":
        if self.status != 0:
            raise LabError(f"{command}: exit status {self.status}\n{self.output}")
        return self


def execute(*command: str | Path, check: bool = True, timeout: float | None = None) -> Result:
    """Runs a program on the host."""
    name = shlex.join(map(str, command))
    # With a pipe, a process that the command leaves in the background would delay the result.
    with open(os.memfd_create("output"), errors="replace") as output:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True)
        try:
            process.wait(timeout)
        except subprocess.TimeoutExpired:
            raise LabError(f"{name}: timed out after {timeout} s") from None
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()
        output.seek(0)
        result = Result(process.returncode, output.read())
    return result.checked(name) if check else result


def wait_for(what: str, condition: Callable[[], object], timeout: float = 300, interval: float = 0.05) -> None:
    deadline = time.monotonic() + timeout
    while not condition():
        if time.monotonic() > deadline:
            raise LabError(f"timed out after {timeout} s waiting for {what}")
        time.sleep(interval)


def live_pid(record: Path, proc: Path) -> int | None:
    """Returns the pid in a copy of /proc/PID/stat, if that process still exists. The start time detects a reused pid."""
    try:
        recorded = record.read_text()
        pid = recorded.split()[0]
        then, now = (text.rsplit(")", 1)[1].split() for text in (recorded, (proc / pid / "stat").read_text()))
    except (FileNotFoundError, ProcessLookupError, IndexError):
        return None
    # A process holds its files until its last thread has ended.
    ended = now[0] == "Z" and now[17] == "1"
    return int(pid) if then[19] == now[19] and not ended else None


def record_self(name: str) -> str:
    """Returns shell code that records the shell's process for live_pid."""
    return f'read -r stat </proc/self/stat; echo "$stat" >{name}.process'


class Namespace:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._child: subprocess.Popen[bytes] | None = None

    def pid(self) -> int | None:
        return live_pid(self.directory / "namespace.process", Path("/proc"))

    def _required_pid(self) -> int:
        if pid := self.pid():
            return pid
        raise LabError(f"the lab in {self.directory} is down; use up or restore")

    def create(self, persistent: bool) -> None:
        # `cat` ends when this program does. A process 1 that ignores SIGCHLD leaves no zombies.
        script = f"""{record_self("namespace")}
            mount -t proc proc /proc; mount -t sysfs sys /sys; mount -t tmpfs -o mode=755 run /run; mount --bind hosts /etc/hosts
            hostname nas; ip link set lo up
            echo ready; exec env --ignore-signal=CHLD {"sleep infinity" if persistent else "cat"}"""
        (self.directory / "hosts").write_text((HERE / "guest/hosts").read_text())
        self._child = subprocess.Popen(
            ["unshare", "--net", "--mount", "--uts", "--pid", "--kill-child", "sh", "-ec", script],
            cwd=self.directory, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, start_new_session=True,
        )
        assert self._child.stdout
        if (line := self._child.stdout.readline()) != b"ready\n":
            raise LabError(f"cannot create the namespaces: {line.decode()}")

    def destroy(self) -> None:
        if pid := self.pid():
            process = os.pidfd_open(pid)
            signal.pidfd_send_signal(process, signal.SIGKILL)
            select.select([process], [], [], 60)
            os.close(process)
        if self._child:
            self._child.communicate()
            self._child = None

    def run(self, shell: str, check: bool = True, timeout: float = 300) -> Result:
        enter = ["nsenter", f"--target={self._required_pid()}", "--net", "--mount", "--uts", "--pid"]
        return execute(*enter, "env", f"--chdir={Path.cwd()}", "no_proxy=*", "bash", "-c", shell, check=check, timeout=timeout)

    def start(self, name: str, *command: str | Path) -> None:
        """Starts a background process in the lab's directory, with its output in NAME.log."""
        self.stop(name)
        record = self.directory / f"{name}.process"
        record.write_text("")
        self.run(f"cd {shlex.quote(str(self.directory))}; ({record_self(name)}; exec {shlex.join(map(str, command))}) &>>{name}.log &")
        wait_for(f"{name} to start", record.read_text)

    def find(self, name: str) -> int | None:
        """Returns the pid that a background process has inside the namespace."""
        pid = self.pid()
        return pid and live_pid(self.directory / f"{name}.process", Path(f"/proc/{pid}/root/proc"))

    def send_signal(self, name: str, number: int) -> None:
        if pid := self.find(name):
            self.run(f"kill -{number:d} {pid}", check=False)

    def stop(self, name: str) -> None:
        self.send_signal(name, signal.SIGKILL)
        wait_for(f"{name} to end", lambda: not self.find(name))

    @contextlib.contextmanager
    def network(self) -> Iterator[None]:
        """Moves the calling thread into the lab's network. Sockets and threads that it creates meanwhile stay there."""
        def enter(descriptor: int) -> None:
            if ctypes.CDLL(None, use_errno=True).setns(descriptor, 0) != 0:
                raise LabError(f"setns: {os.strerror(ctypes.get_errno())}")

        with open("/proc/thread-self/ns/net") as outside, open(f"/proc/{self._required_pid()}/ns/net") as inside:
            enter(inside.fileno())
            try:
                yield
            finally:
                enter(outside.fileno())
