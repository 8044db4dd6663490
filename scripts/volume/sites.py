"""The two sites of the scenarios: the Compose project of the image, and a lighter one on the host."""

from clients import Clients
from lab import both
from pair import Pair

HOST_ARGUMENTS = "redis-server apache2 --volume /dev/vdb --on-volume /srv/shop/uploads"
HOST_SETUP = r"""set -e
    printf '%s\n' 'bind 0.0.0.0' 'protected-mode no' 'appendonly yes' 'appendfsync always' >>/etc/redis/redis.conf
    mkdir -p /usr/share/shop
    echo '<?php http_response_code(copy("php://input", "/srv/shop/uploads/" . basename($_SERVER["QUERY_STRING"])) ? 201 : 500);' \
        >/usr/share/shop/upload.php
    printf '%s\n' 'ServerName shop' 'Alias /cgi-bin/upload /usr/share/shop/upload.php' >/etc/apache2/conf-enabled/shop.conf
    install -d -o www-data /srv/shop/uploads
    sync"""


def start_host_site(pair: Pair) -> None:
    """Starts Redis, and Apache with a PHP script that stores uploads without fsync."""
    both(lambda node: pair.run(node, HOST_SETUP))
    pair.run("alpha", "systemctl enable --now redis-server apache2")


def host_clients(pair: Pair) -> Clients:
    return Clients(pair.lab, ("key", "upload"))


def start_project(pair: Pair) -> None:
    pair.run("alpha", "cd /srv/shop; docker compose up -d")


def project_clients(pair: Pair) -> Clients:
    return Clients(pair.lab, ("row", "key", "upload"))
