"""Clients of the lab's shop. They write to both nodes at all times, and record what either has acknowledged."""

import contextlib
import http.client
import itertools
import socket
import subprocess
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from lab import Lab, wait_for

HOSTS = {"alpha": "192.168.1.10", "beta": "192.168.1.11"}
TIMEOUT = 20
CONNECT_TIMEOUT = 3
# Every write contains this, so that a capture can be searched for it.
MARK = "readable-data"


@dataclass
class Write:
    kind: str
    node: str
    name: str
    at: float


def psql(host: str) -> list[str]:
    target = f"host={host} user=postgres password=secret connect_timeout={TIMEOUT} tcp_user_timeout=3000 keepalives_idle=1 keepalives_interval=1"
    return ["psql", "-XqAt", "-v", "ON_ERROR_STOP=1", target]


def new_names() -> Iterator[str]:
    while True:
        yield f"{MARK}-{uuid.uuid4().hex}"


def redis(host: str, command: str) -> list[str]:
    with socket.create_connection((host, 6379), CONNECT_TIMEOUT) as connection:
        connection.settimeout(TIMEOUT)
        connection.sendall(f"{command}\r\nQUIT\r\n".encode())
        return connection.makefile().read().split()


def request(host: str, path: str, body: str | None = None) -> tuple[int, str]:
    connection = http.client.HTTPConnection(host, timeout=CONNECT_TIMEOUT)
    try:
        connection.connect()
        connection.sock.settimeout(TIMEOUT)
        connection.request("POST" if body else "GET", path, body)
        response = connection.getresponse()
        return response.status, response.read().decode()
    finally:
        connection.close()


class Clients:
    def __init__(self, lab: Lab, kinds: tuple[str, ...]) -> None:
        self.lab = lab
        self.writes: list[Write] = []
        # Two nodes that write at once give their list the same length twice.
        self.list_lengths: list[int] = []
        self._ending = threading.Event()
        writers = {"row": self._insert, "key": self._push, "upload": self._upload}
        self._writers = {kind: writers[kind] for kind in kinds}
        self._threads = [threading.Thread(target=self._keep_writing, args=each, daemon=True) for each in itertools.product(self._writers, HOSTS)]

    def __enter__(self) -> "Clients":
        with self.lab.network():
            for thread in self._threads:
                thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ending.set()
        for thread in self._threads:
            thread.join(TIMEOUT)

    def _insert(self, host: str) -> Iterator[str]:
        with subprocess.Popen(psql(host), stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as session:
            assert session.stdin and session.stdout
            print("CREATE TABLE IF NOT EXISTS orders (name text);", file=session.stdin)
            for name in new_names():
                # psql echoes only after the commit.
                print(f"INSERT INTO orders VALUES ('{name}');\n\\echo done", file=session.stdin, flush=True)
                if not session.stdout.readline():
                    return
                yield name

    def _push(self, host: str) -> Iterator[str]:
        with socket.create_connection((host, 6379), CONNECT_TIMEOUT) as connection, connection.makefile() as replies:
            connection.settimeout(TIMEOUT)
            for name in new_names():
                connection.sendall(f"RPUSH orders {name}\r\n".encode())
                if not (reply := replies.readline()).startswith(":"):
                    return
                self.list_lengths.append(int(reply[1:]))
                yield name

    def _upload(self, host: str) -> Iterator[str]:
        for name in new_names():
            if request(host, f"/cgi-bin/upload?{name}", f"{name}\n")[0] != 201:
                return
            yield name

    def _keep_writing(self, kind: str, node: str) -> None:
        while not self._ending.wait(2):
            with contextlib.suppress(OSError, http.client.HTTPException):
                for name in self._writers[kind](HOSTS[node]):
                    self.writes.append(Write(kind, node, name, time.monotonic()))
                    # Faster clients would take all of an emulated processor.
                    if self._ending.wait(2 if kind == "upload" else 0.5):
                        return

    def wait_served(self, node: str | None = None) -> None:
        """Waits until a new write of each kind has been acknowledged."""
        known = len(self.writes)

        def kinds() -> set[str]:
            return {write.kind for write in self.writes[known:] if node in (None, write.node)}

        wait_for(f"writes on {node or 'a node'}", lambda: len(kinds()) == len(self._writers))

    def longest_pause(self, since: float) -> float:
        times = [since] + [write.at for write in self.writes if write.kind == "key" and write.at > since]
        return max((after - before for before, after in itertools.pairwise(times)), default=0)

    def missing(self, node: str) -> list[Write]:
        """Returns the acknowledged writes that the node lacks."""
        writes = list(self.writes)
        readers: dict[str, Callable[[], list[str]]] = {
            "row": lambda: subprocess.check_output([*psql(HOSTS[node]), "-c", "SELECT name FROM orders"], text=True).split(),
            "key": lambda: redis(HOSTS[node], "LRANGE orders 0 -1"),
            "upload": lambda: self.lab.run(node, "cd /srv/shop/uploads; grep -ah . -- readable-*").output.split(),
        }
        with self.lab.network():
            found = {kind: set(readers[kind]()) for kind in self._writers}
        return [write for write in writes if write.name not in found[write.kind]]

    def verify(self, node: str) -> str:
        """Checks that the node has every acknowledged write, and returns their numbers."""
        writes, lengths = list(self.writes), list(self.list_lengths)
        lost = self.missing(node)
        assert not lost, f"{len(lost)} acknowledged writes are missing on {node}: {lost[:5]}"
        assert len(set(lengths)) == len(lengths), "two nodes have written at the same time"
        return ", ".join(f"{sum(write.kind == kind for write in writes)} {kind}s" for kind in self._writers)
