"""Scenarios in which other software on a node touches DRBD, the kernel or the volume's file system."""

import sites
from lab import both, wait_for
from pair import Pair, log

COMMON = "/etc/drbd.d/global_common.conf"


def foreign_configuration(pair: Pair) -> None:
    """Options in drbd.conf do not weaken the volume, and a syntax error there prevents neither a move nor a write grant."""
    weak = "global { usage-count no; } common { disk { disk-flushes no; } net { allow-two-primaries; } }"
    options = pair.run("beta", "drbdsetup show systole-data")
    assert pair.run("beta", f"echo '{weak}' >{COMMON}; drbdadm adjust all >/dev/null 2>&1; drbdsetup show systole-data") == options

    # This is how version 0.6 leaves a running device.
    pair.run("beta", "drbdsetup disk-options 7788 --disk-flushes=no; for link in /run/drbd/*.conf; do ln -sf /etc/drbd.conf $link; done")
    both(lambda node: pair.run(node, f"echo 'common {{ options {{ quorum majority; }} }}' >{COMMON}; ! drbdadm dump all"))
    wait_for("the volume's own options", lambda: pair.run("beta", "drbdsetup show systole-data") == options, interval=1)
    assert "wo:f" in pair.run("beta", "cat /proc/drbd"), "DRBD does not flush"

    with sites.host_clients(pair) as clients:
        pair.switch_over()
        clients.wait_served("beta")
        pair.lab.power_cut("alpha")
        pair.wait_status("beta", "dead")
        clients.wait_served("beta")
    log(clients.verify("beta"))


def unfit_machine(pair: Pair) -> None:
    """The status reports a new kernel without DRBD, and a missing configuration."""
    resource = "/etc/drbd.d/systole-data.res"
    pair.run("beta", "mkdir -p /boot /lib/modules/99.0; touch /boot/vmlinuz-99.0 /boot/vmlinuz-$(uname -r) /lib/modules/99.0/modules.dep")
    pair.run("alpha", f"mv {resource} /tmp/resource")
    pair.wait_status("beta", "the kernel 99.0 lacks DRBD")
    pair.run("beta", "rm /boot/vmlinuz-99.0")
    pair.wait_status("alpha", "cannot read systole-data")
    pair.run("alpha", f"mv /tmp/resource {resource}")
    pair.wait_fine()


def frozen_move(pair: Pair) -> None:
    """The status names a backup's freeze, and a move does not wait for it."""
    with sites.host_clients(pair) as clients:
        clients.wait_served("alpha")
        pair.run("alpha", "fsfreeze --freeze /srv/shop/uploads")
        pair.wait_status("alpha", "fsfreeze --unfreeze")
        pair.run("alpha", "systole standby --force")
        clients.wait_served("beta")
    log(clients.verify("beta"))
    pair.wait_fine()


def full_volume(pair: Pair) -> None:
    """Uploads that fill the volume stop neither the database nor a move."""
    pair.refuses("alpha", "runuser -u www-data -- fallocate -l 1G /srv/shop/uploads/large", "No space left")
    pair.refuses("alpha", "runuser -u www-data -- dd if=/dev/zero of=/srv/shop/uploads/rest bs=4k", "No space left")
    pair.wait_status("alpha", "nearly full")
    assert pair.run("alpha", "head -c 300K /dev/urandom | redis-cli -x append large") == str(300 << 10)
    pair.run("alpha", "systole standby")
    assert pair.run("beta", "head -c 300K /dev/urandom | redis-cli -x append large") == str(600 << 10)
    pair.run("beta", "rm /srv/shop/uploads/large")
    pair.wait_fine()


def unfit_docker(pair: Pair) -> None:
    """The status reports a version of Docker that unmounts named volumes, until it is replaced."""
    script = r"printf '#!/bin/sh\necho Docker version 24.0.5, build a61e2b4' >/tmp/dockerd; chmod +x /tmp/dockerd"
    pair.run("alpha", f"{script}; mount --bind /tmp/dockerd $(command -v dockerd)")
    pair.wait_status("alpha", "Upgrade to 24.0.6")
    pair.run("alpha", "umount $(command -v dockerd)")
    pair.wait_fine()
