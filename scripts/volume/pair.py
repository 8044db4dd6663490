"""Sets up and operates a Systole pair in the lab, as its administrator would."""

import contextlib
import json
import re
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from shlex import quote
from typing import Any

from lab import NODES, PROJECT, Lab, LabError, both, wait_for

ADDRESS = "192.168.1.236"
WITNESS = '--witness "nas 192.168.1.9"'
SETUP = "systole replica setup --start"


def other(node: str) -> str:
    return NODES[1 - NODES.index(node)]


def log(text: str) -> None:
    print(time.strftime("%T"), text, flush=True)


def guide_commands() -> list[tuple[str, str]]:
    """Returns the commands of the guide, each with the node on which it is typed."""
    return re.findall(r"```sh (\w+)\n(.*?)\n```", (PROJECT / "docs/volume.md").read_text(), re.DOTALL)


class Pair:
    def __init__(self, lab: Lab, programs: Path) -> None:
        self.lab, self.programs = lab, programs
        self.invitation = ""

    def run(self, node: str, shell: str) -> str:
        return self.lab.run(node, shell, timeout=900).output.strip()

    def refuses(self, node: str, shell: str, cause: str) -> None:
        result = self.lab.run(node, shell, check=False)
        assert result.status != 0 and cause in result.output, f"{shell}: expected `{cause}`:\n{result.output}"

    def type(self, node: str, command: str) -> None:
        """Types a command, and does what the guide says about it in words."""
        log(f"{node}# {command}")
        if command == "systole status":
            self.wait_fine()
        elif command == "systole join":
            self.run(node, self.join())
            # An emulated guest on a busy machine can stall for seconds.
            both(lambda each: self.run(each, "sed -i 's/^#@ profile default/keepalive 1\\ndeadtime 10/' /etc/ha.d/ha.cf"))
            self.start_witness()
        elif node == "both":
            self.set_up_replicas(command)
        elif found := re.search(r"^systole1\.\S+", self.run(node, command), re.MULTILINE):
            self.invitation = found[0]

    def join(self) -> str:
        return f"echo {quote(self.invitation)} | systole join"

    def start_witness(self) -> None:
        self.lab.witness(self.lab.directory / "witness", copy_from="alpha")

    def set_up_replicas(self, command: str, first: str = "alpha") -> None:
        self.run(first, ": >/tmp/setup.log")
        with ThreadPoolExecutor() as pool:
            waiting = pool.submit(self.run, first, f"set -o pipefail; {command} 2>&1 | tee /tmp/setup.log")
            wait_for("the setup", lambda: waiting.done() or "Waiting for" in self.run(first, "cat /tmp/setup.log"), 600, 1)
            if waiting.done():
                waiting.result()
            try:
                self.run(other(first), command)
            except LabError:
                self.lab.power_cut(first)
                raise
            waiting.result()

    def create(self, arguments: str) -> None:
        self.type("alpha", f"systole init beta {ADDRESS} {arguments} {WITNESS}")
        self.type("beta", "systole join")
        self.type("both", SETUP)
        self.wait_fine()

    def status(self, node: str) -> str:
        return self.lab.run(node, "systole status", check=False).output

    def wait_or_show(self, what: str, condition: Callable[[], bool], nodes: Iterable[str]) -> None:
        """Waits for a condition. After a timeout, the error has the status of these nodes."""
        try:
            wait_for(what, condition, 300, 2)
        except LabError as error:
            raise LabError("\n".join([f"{error}:", *map(self.status, nodes)])) from None

    def wait_status(self, node: str, text: str) -> None:
        self.wait_or_show(f"`{text}` on {node}", lambda: text in " ".join(self.status(node).split()), [node])

    def wait_fine(self) -> None:
        for node in NODES:
            self.wait_status(node, "everything is fine")

    def group(self, node: str) -> Any:
        return json.loads(self.lab.run(node, "systole status --json", check=False).output)["groups"][0]

    def active(self) -> str:
        return "alpha" if self.group("alpha")["here"] == "running" else "beta"

    def switch_over(self) -> None:
        self.run(self.active(), "systole standby")
        self.wait_fine()

    @contextlib.contextmanager
    def powered_off(self, node: str) -> Iterator[None]:
        self.lab.power_cut(node)
        yield
        self.lab.power_on(node)
