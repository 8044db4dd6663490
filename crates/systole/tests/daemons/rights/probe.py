"""Discovers Systole's files, sockets and locks on a test machine, and tries them as unprivileged users.

    watch    notes what exists before the installation, then samples processes, locks and sockets until it is stopped
    running  tries every access to what has appeared or changed, and prints the successes as lines of JSON
    stopped  does the same while the servers are down
    hold     takes every lock that the users can get, until it is stopped
    devices  answers as a web hook and as a switched plug

Root's process takes each user's effective IDs and groups in turn. That clears its effective capabilities, so the kernel decides as it
would for that user.
"""

import contextlib
import fcntl
import glob
import http.server
import json
import os
import pwd
import re
import resource
import socket
import stat
import subprocess
import sys
import time

USERS = {
    user.pw_name: (user.pw_uid, user.pw_gid, os.getgrouplist(user.pw_name, user.pw_gid))
    for user in map(pwd.getpwnam, ["nobody", "www-data", "mysql", "postgres"])
}
NOTES = "/run/disk/rights"
# The upper layer of the overlay has every file that was written to the root file system.
UPPER = "/run/disk/upper"
TREES = [UPPER, "/run", "/tmp", "/dev/shm", "/mnt/nas"]
# Other programs keep these records about any package or unit. They are searched for secrets only.
FOREIGN = re.compile(
    r"/(run|var/lib)/systemd(/|$)|/(run|var)/log/journal(/|$)|/run/(mount|user)(/|$)|/(var/)?tmp/systemd-private-"
    r"|/var/(lib|cache)/(dpkg|debconf|private)(/|$)|/var/log/(dpkg\.log|apache2|postgresql|lastlog|wtmp)"
    r"|/etc/(group|gshadow|\.pwd\.lock)|/run/(apache2|motd)|/dev/shm/PostgreSQL|/run/(mysqld|postgresql)/.*\.(pid|lock)$"
    # These are the test's own.
    r"|/run/(screen|vault)"
)
INCLUDE = re.compile(
    r"^\s*(?:!include(?:dir)?\s+|include(?:_if_exists|_dir)?[\s=]+'|(?:EnvironmentFile|Exec\w+)=[-+!@]*)([^\s']+)", re.MULTILINE
)
# Searching the package and the databases' tables would take long. Who can read them is still tried.
UNSEARCHED = re.compile(r"/usr/|/var/lib/postgresql/.*/(base|global|pg_wal)/|/var/lib/mysql/.*(\.(frm|ibd|MA.)|/(ib|undo)\w+)$")
READ_MAX = 1 << 20
PROBE = "rights-probe"


@contextlib.contextmanager
def acting_as(user):
    uid, gid, groups = USERS[user]
    os.setgroups(groups)
    os.setegid(gid)
    os.seteuid(uid)
    try:
        yield
    finally:
        os.seteuid(0)
        os.setegid(0)


def succeeds(attempt, *arguments):
    try:
        attempt(*arguments)
        return True
    except OSError:
        return False


def read(path):
    """Returns the text of a file, or nothing if it has vanished or is forbidden."""
    try:
        with open(path, "rb") as file:
            return file.read(READ_MAX).decode("latin-1")
    except OSError:
        return ""


def listed(directory):
    try:
        return os.listdir(directory)
    except OSError:
        return []


def note(name, value):
    with open(f"{NOTES}/{name}", "a") as file:
        print(json.dumps(value), file=file)


def noted(name):
    with open(f"{NOTES}/{name}") as file:
        return [json.loads(line) for line in file if line.endswith("\n")]


def files():
    """Maps each path to what changes when it is written, replaced, or given to somebody else."""
    found = {}
    for tree in TREES:
        for directory, directories, names in os.walk(tree):
            if directory == "/run":
                directories.remove("disk")
            for name in directories + names:
                path = f"{directory}/{name}".removeprefix(UPPER)
                with contextlib.suppress(FileNotFoundError):
                    facts = os.lstat(path)
                    content = [] if stat.S_ISDIR(facts.st_mode) else [facts.st_ino, facts.st_mtime_ns]
                    found[path] = [facts.st_mode, facts.st_uid, facts.st_gid, *content]
    return found


def sockets():
    """Lists the bound sockets as `KIND:NAME ADDRESS`. Clients, whose port the kernel has chosen, are left out."""
    ephemeral = int(read("/proc/sys/net/ipv4/ip_local_port_range").split()[0])
    found = set()
    for line in subprocess.check_output(["ss", "-Hnltux"], text=True).splitlines():
        kind, _, _, _, local = line.split()[:5]
        if kind in ("tcp", "udp"):
            address, port = local.rsplit(":", 1)
            if kind == "tcp" or int(port) < ephemeral:
                found.add(f"{kind}:{port} {address}")
        elif local != "*" and not FOREIGN.match(local):
            # The kernel remembers the name under which a socket was bound, also after a rename.
            found.add(f"unix:{local} {kind}")
    return found


def locked_by(pid):
    held = [fd for fd in listed(f"/proc/{pid}/fdinfo") if "\nlock:" in read(f"/proc/{pid}/fdinfo/{fd}")]
    return [os.readlink(f"/proc/{pid}/fd/{fd}") for fd in held]


def watch():
    os.makedirs(NOTES, mode=0o700)
    before = {"files": files(), "sockets": list(sockets())}
    note("before", before)
    seen = set()

    def note_once(name, value):
        if (name, value) not in seen:
            seen.add((name, value))
            note(name, value)

    processes = set()
    for turn in range(sys.maxsize):
        for pid in filter(str.isdigit, os.listdir("/proc")):
            with contextlib.suppress(OSError):
                # A process changes by running another program, or by dropping its privileges.
                identity = (pid, read(f"/proc/{pid}/cmdline"), os.stat(f"/proc/{pid}/environ").st_uid)
                if identity not in processes:
                    processes.add(identity)
                    inspect_process(pid, note_once)
                if turn % 10 == 0 and "systole" in os.readlink(f"/proc/{pid}/exe"):
                    for path in locked_by(pid):
                        note_once("locks", path)
        if turn % 25 == 0:
            for name in sockets() - set(before["sockets"]):
                note_once("sockets", name)
        time.sleep(0.02)


def inspect_process(pid, note_once):
    for user in USERS:
        with acting_as(user):
            texts = {"command line": read(f"/proc/{pid}/cmdline"), "environment": read(f"/proc/{pid}/environ")}
        # The kernel's name for the process lags behind its command line during an exec.
        words = texts["command line"].removeprefix("/bin/sh\0").split("\0")
        program = os.path.basename(words[0])
        for kind, text in texts.items():
            note_once("processes", (user, f"the {kind} of {program}", text))


def changed_files():
    before = noted("before")[0]["files"]
    return sorted(path for path, facts in files().items() if before.get(path) != facts)


def included_by(path):
    if not path.startswith(("/etc/", "/run/", "/usr/lib/systemd/")) or not os.path.isfile(path):
        return []
    return [os.path.join(os.path.dirname(path), name) for name in INCLUDE.findall(read(path))]


def ancestors(path):
    while path != "/":
        path = os.path.dirname(path)
        yield path


def try_read(path):
    os.close(os.open(path, os.O_RDONLY | os.O_NONBLOCK))


def try_write(path):
    if os.path.isdir(path):
        os.close(os.open(f"{path}/{PROBE}", os.O_CREAT | os.O_EXCL))
        os.remove(f"{path}/{PROBE}")
    else:
        os.close(os.open(path, os.O_WRONLY | os.O_NONBLOCK))


def can_supply(user, path):
    """Whether the user can write the path, create it, or replace it or a directory above it."""
    path = os.path.realpath(path)
    attempts = [path]
    for child, parent in zip([path, *ancestors(path)], ancestors(path)):
        is_protected = os.path.lexists(child) and os.stat(parent).st_mode & stat.S_ISVTX and os.lstat(child).st_uid != USERS[user][0]
        if not is_protected:
            attempts.append(parent)
    with acting_as(user):
        return any(succeeds(try_write, attempt) for attempt in attempts)


def try_lock(path):
    """A shared lock needs only a descriptor for reading, and keeps out every exclusive one. A busy lock can be waited for."""
    fd = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
    try:
        with contextlib.suppress(BlockingIOError):
            fcntl.flock(fd, fcntl.LOCK_SH | fcntl.LOCK_NB)
        with contextlib.suppress(BlockingIOError):
            fcntl.lockf(fd, fcntl.LOCK_SH | fcntl.LOCK_NB)
    finally:
        os.close(fd)


def open_socket(target):
    kind, name = target.split(":", 1)
    if kind == "unix":
        return socket.socket(socket.AF_UNIX), re.sub("^@", "\0", name)
    return socket.socket(type=socket.SOCK_STREAM if kind == "tcp" else socket.SOCK_DGRAM), ("127.0.0.1", int(name))


def try_connect(target):
    client, address = open_socket(target)
    with client:
        client.settimeout(10)
        try:
            client.connect(address)
        except OSError:
            if client.family != socket.AF_UNIX:
                raise
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
                sender.connect(address)


def try_bind(target):
    server, address = open_socket(target)
    with server:
        server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        server.bind(address)


def can_bind(user, target):
    if target.startswith("unix:/"):
        # Writing to an existing socket fails, so this asks whether its name can be taken.
        return can_supply(user, target.removeprefix("unix:"))
    with acting_as(user):
        return succeeds(try_bind, target)


def survey(is_running):
    changed = changed_files()
    ours = [path for path in changed if not FOREIGN.match(path)]
    # Whoever can write to a directory can take the names in it first.
    directories = {directory for path in ours for directory in ancestors(path)}
    regular = [path for path in changed if os.path.isfile(path) and not os.path.islink(path)]
    included = {name for path in ours for name in included_by(path)}
    included |= {name for directory in included for name in glob.glob(f"{directory}/*")}
    locks = set(noted("locks")) | {path for path in ours if path.endswith("lock") and path in regular}
    listeners = {name.split()[0] for name in noted("sockets")} | {f"unix:{path}" for path in ours if is_socket(path)}

    for user in USERS:
        with acting_as(user):
            done = {
                "read": [path for path in regular if not FOREIGN.match(path) and succeeds(try_read, path)],
                "write": [path for path in {*ours, *directories} if not os.path.islink(path) and succeeds(try_write, path)],
                "lock": [path for path in locks if succeeds(try_lock, path)],
                "connect": [name for name in listeners if is_running and not name.startswith("udp") and succeeds(try_connect, name)],
            }
            texts = [(path, read(path)) for path in regular if not UNSEARCHED.match(path)]
            texts += [(f"a name in {path}", " ".join(listed(path))) for path in {os.path.dirname(path) for path in changed}]
            texts += [(f"the link {path}", os.readlink(path)) for path in changed if os.path.islink(path)]
        done["configure"] = [path for path in included if can_supply(user, path)]
        done["bind"] = [name for name in listeners if can_bind(user, name)]

        for action, targets in done.items():
            for target in targets:
                print(json.dumps({"access": {"action": action, "target": target, "user": user}}))
        for place, text in texts:
            print_text(user, place, text)

    if not is_running:
        for user, place, text in noted("processes"):
            print_text(user, place, text)


def is_socket(path):
    try:
        return stat.S_ISSOCK(os.lstat(path).st_mode)
    except FileNotFoundError:
        return False


def print_text(user, place, text):
    """Prints the words that are long enough to hold a secret. Without its zero bytes, UTF-16 reads as ASCII."""
    words = set(re.findall(r"[!-~]{16,}", text.replace("\0", "")))
    if words:
        print(json.dumps({"text": {"user": user, "place": place, "text": " ".join(words)}}))


def hold():
    """Keeps asking, so that a lock is taken in the moment between two daemons. A user's own files are spared: they are that user's."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (4096, 4096))
    ours = [path for path in changed_files() if not FOREIGN.match(path)]
    paths = {*ours, *map(os.path.dirname, ours)}
    waiting = []
    for path in paths:
        for user, (uid, _, _) in USERS.items():
            with acting_as(user), contextlib.suppress(OSError):
                if os.stat(path).st_uid != uid:
                    fd = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
                    waiting += [(fcntl.flock, fd, fcntl.LOCK_EX), (fcntl.lockf, fd, fcntl.LOCK_SH)]
                    break
    while True:
        waiting = [(lock, fd, kind) for lock, fd, kind in waiting if not succeeds(lock, fd, kind | fcntl.LOCK_NB)]
        open(f"{NOTES}/holding", "w").close()
        time.sleep(0.02)


class Device(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response(200)
        self.send_header("Content-Length", "2")
        self.end_headers()
        self.wfile.write(b"ON")

    do_POST = do_HEAD = do_GET

    def log_message(self, *_):
        """The requests hold secrets."""


{
    "watch": watch,
    "running": lambda: survey(True),
    "stopped": lambda: survey(False),
    "hold": hold,
    "devices": lambda: http.server.ThreadingHTTPServer(("127.0.0.1", 81), Device).serve_forever(),
}[sys.argv[1]]()
