"""The databases of bench.py: how they get into the guests, and how a client outside talks to them."""

import re
from dataclasses import dataclass
from pathlib import Path

from lab import Lab, both, execute


@dataclass(frozen=True)
class Database:
    title: str
    unit: str
    directory: str
    client: str
    """A command that runs the statements on its input, and prints only their values."""


MARIADB = Database("MariaDB", "mariadb", "/var/lib/mysql", "mariadb --no-defaults --skip-ssl -h 192.168.1.10 -u bench -psecret -N bench")
POSTGRESQL = Database(
    "PostgreSQL", "postgresql", "/var/lib/postgresql", "psql -XAtq -v ON_ERROR_STOP=1 'host=192.168.1.10 user=bench sslmode=disable'"
)
DATABASES = {database.unit: database for database in (MARIADB, POSTGRESQL)}

# The clients never fill even a small redo log, and a pair's setup copies it sooner.
MARIADB_SETTINGS = "'[mysqld]' bind-address=0.0.0.0 skip-name-resolve innodb-log-file-size=16M"
MARIADB_SETUP = rf"printf '%s\n' {MARIADB_SETTINGS} >/etc/mysql/mariadb.conf.d/60-bench.cnf"
MARIADB_TABLE = """CREATE DATABASE bench; CREATE USER bench IDENTIFIED BY 'secret'; GRANT ALL ON bench.* TO bench;
    CREATE TABLE bench.t (id serial, at double DEFAULT unix_timestamp(now(6)))"""
POSTGRESQL_SETUP = """set -e
    tar -C / --keep-directory-symlink -xf postgresql.tar; rm postgresql.tar
    useradd --system --user-group --home-dir /var/lib/postgresql postgres
    install -d -o postgres -g postgres /var/lib/postgresql /etc/postgresql
    systemd-tmpfiles --create postgresql-common.conf
    pg_createcluster $(ls /usr/lib/postgresql) main -o 'listen_addresses=*' -o jit=off -- --no-sync
    cd /etc/postgresql/*/main
    install -d -o postgres -g postgres conf.d; echo "include_dir = 'conf.d'" >>postgresql.conf
    echo 'host bench bench 192.168.1.0/24 trust' >>pg_hba.conf
    systemctl daemon-reload"""
POSTGRESQL_TABLE = "CREATE TABLE t (id serial PRIMARY KEY, at float8 DEFAULT date_part('epoch', clock_timestamp()))"


def pack_postgresql(archive: Path) -> None:
    """Packs the host's PostgreSQL, because the image has it only in a container, and dpkg takes minutes in an emulator."""
    version = max(int(server.parent.parent.name) for server in Path("/usr/lib/postgresql").glob("*/bin/postgres"))
    packages = f"postgresql-{version} postgresql-client-{version} postgresql-common postgresql-client-common libjson-perl"
    listed = execute("dpkg", "--listfiles", *packages.split()).output.splitlines()
    unneeded = re.compile(r"/bitcode/|/llvmjit|/share/(doc|man|locale)/|^/etc/(init\.d|apt)/")
    files = [path for path in listed if path.startswith("/") and Path(path).is_file() and not unneeded.search(path)]
    execute("tar", "-cf", archive, *files)


def install(lab: Lab) -> None:
    """Installs both databases on both nodes, and leaves them stopped. Those of alpha have the empty table `t`."""
    archive = lab.directory / "postgresql.tar"
    pack_postgresql(archive)
    both(lambda node: lab.put(node, archive, archive.name))
    archive.unlink()
    both(lambda node: lab.run(node, f"{MARIADB_SETUP}; {POSTGRESQL_SETUP}"))
    lab.run("alpha", f"""set -e; cd /; systemctl start mariadb postgresql; mariadb -e "{MARIADB_TABLE}"
        runuser -u postgres -- psql -c 'CREATE USER bench' -c 'CREATE DATABASE bench OWNER bench'""")
    lab.client(f'{POSTGRESQL.client} <<<"{POSTGRESQL_TABLE}"')
    lab.run("alpha", "systemctl stop mariadb postgresql 'postgresql@*'")
