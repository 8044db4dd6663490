"""Scenarios for the refusals and the everyday tasks of docs/volume.md."""

import os
from pathlib import Path

import sites
from lab import NODES, both, wait_for
from pair import ADDRESS, SETUP, WITNESS, Pair, log

HARESOURCES = "/etc/ha.d/haresources"


def refusals(pair: Pair) -> None:
    """A wrong device, a missing module and differing owners are refused before anything changes."""
    init = f"systole init beta {ADDRESS} {sites.HOST_ARGUMENTS} {WITNESS}"
    for device, cause in ("/dev/sdz", "does not exist"), ("/dev/null", "not a disk"), ("/dev/vda", "in use"), ("/dev/vdc", "too small"):
        pair.refuses("alpha", init.replace("/dev/vdb", device), cause)
    pair.refuses("alpha", f"{init} --on-volume /etc", "files of this machine")
    pair.run("alpha", "test ! -e /etc/ha.d/ha.cf")
    pair.type("alpha", init)
    pair.refuses("alpha", "systole status", "systole replica setup --start")

    for damage, cause, repair in (
        ("echo 'install drbd /bin/false' >/etc/modprobe.d/x.conf", "cannot load the module drbd", "rm /etc/modprobe.d/x.conf"),
        ("cp /etc/passwd /tmp; sed -i 's/^redis:x:[0-9]*/redis:x:777/' /etc/passwd", "it has 777", "cp /tmp/passwd /etc"),
        ("mkfs.ext4 -q /dev/vdb", "signature of ext4", "wipefs -a /dev/vdb"),
    ):
        pair.run("beta", damage)
        pair.refuses("beta", pair.join(), cause)
        pair.run("beta", f"test ! -e /etc/ha.d/ha.cf && {repair}")

    pair.type("beta", "systole join")
    before = pair.run("beta", "head -c 1M /dev/vdb | md5sum")
    pair.refuses("beta", SETUP, "nothing was overwritten")
    assert pair.run("beta", "head -c 1M /dev/vdb | md5sum") == before


def upkeep(pair: Pair) -> None:
    """A key rotation, a comparison, a rebuild and a larger disk lose no write."""
    with sites.host_clients(pair) as clients:
        clients.wait_served("alpha")
        keys = "wg show systole7788 preshared-keys | cut -f2"
        old = pair.run("alpha", keys)
        new_key = pair.run("alpha", "systole keygen | awk '$2 == \"sealed\" { print $3 }'")
        for edit in f"$a 2 sealed {new_key}", "s/^auth 1/auth 2/", "/^1 /d":
            for node in NODES:
                pair.run(node, f"sed -i '{edit}' /etc/ha.d/authkeys; systole reload")
            pair.start_witness()
        wait_for("the tunnel's new key", lambda: old != pair.run("alpha", keys) == pair.run("beta", keys), interval=1)

        pair.run("beta", "systole replica verify")
        pair.run("beta", "dd if=/dev/urandom of=/dev/vdb bs=4k count=1 seek=20000 oflag=direct")
        pair.refuses("beta", "systole replica verify", "4 kB differ")
        assert "% done" in pair.run("beta", "systole replica rebuild volume")
        pair.wait_fine()

        pair.refuses("alpha", "systole replica grow", "First enlarge")
        size = pair.group("alpha")["copy"]["volume"]["space"]["size_bytes"]
        for machine in pair.lab.machines.values():
            machine.qmp("block_resize", device="vdb", size=machine.disks[1].stat().st_size + (32 << 20))
        for node in "beta", "alpha":
            pair.run(node, "systole replica grow")
        wait_for("the new size", lambda: pair.group("alpha")["copy"]["volume"]["space"]["size_bytes"] > size, interval=1)
        pair.wait_fine()
        pair.switch_over()
    log(clients.verify("beta"))


def new_directory(pair: Pair) -> None:
    """A directory stays where it is while a program outside the group writes to it."""
    pair.run("alpha", "mkdir /srv/mail; echo hello >/srv/mail/inbox; systemd-run -u writer sh -c 'sleep 1d >>/srv/mail/inbox'")
    for node in NODES:
        pair.run(node, f"sed -i 's| sync=| sync=/srv/mail,|' {HARESOURCES}; systole replica setup")
    for node in NODES:
        pair.run(node, "systole reload --restart")
    pair.run("alpha", "systole group restart volume")
    pair.wait_status("alpha", "being used by writer.service")
    pair.refuses("alpha", "systole standby", "has not moved to the volume")

    pair.run("alpha", "systemctl stop writer; echo world >>/srv/mail/inbox; systole group restart volume")
    pair.wait_fine()
    # A private namespace, as of a monitoring container, keeps a copy of every mount.
    pair.run("alpha", "systemd-run unshare --mount sleep 1d; systemd-run --working-directory=/srv/mail sleep 1d")
    pair.switch_over()
    assert pair.run("beta", "cat /srv/mail/inbox").split() == ["hello", "world"]


def added_to_running_pair(pair: Pair) -> None:
    """The volume gets the files of the active node, even if that is not the home node."""
    pair.type("alpha", f"systole init beta {ADDRESS} apache2 {WITNESS}")
    pair.start_witness()
    pair.run("beta", pair.join())
    pair.wait_fine()
    pair.switch_over()
    for node in NODES:
        pair.run(node, f"hostname >/srv/shop/uploads/origin; sed -i 's/ apache2/ volume::data&/' {HARESOURCES}")
        pair.run(node, f"echo '#@ volume: device=/dev/vdb sync=/srv/shop/uploads' >>{HARESOURCES}")

    pair.set_up_replicas("systole replica setup")
    for node in NODES:
        pair.run(node, "systole reload --restart")
    pair.wait_fine()
    pair.switch_over()
    assert pair.run("alpha", "cat /srv/shop/uploads/origin") == "beta"


def leave(pair: Pair) -> None:
    """The site goes on with its current data. A directory without room for its copy stays on the disk."""
    pair.run("alpha", "head -c 30M /dev/urandom >/var/lib/redis/large; fallocate -l $(($(df -m --output=avail / | tail -1) - 280))M /filler")
    with sites.host_clients(pair) as clients:
        clients.wait_served("alpha")
        for node in "beta", "alpha":
            pair.run(node, "systole leave")
        clients.wait_served("alpha")
    both(lambda node: pair.run(node, "! grep cs: /proc/drbd && ! ip link show systole7788 && blkid -p /dev/vdb | grep ext4"))
    pair.refuses("beta", "systemctl is-enabled redis-server", "disabled")
    pair.refuses("beta", "systole status", "to set up a cluster")

    pair.run("alpha", "sync")
    with pair.powered_off("alpha"):
        pass
    pair.run("alpha", "mountpoint /var/lib/redis && ! mountpoint /srv/shop/uploads")
    log(clients.verify("alpha"))


def later_changes(pair: Pair) -> None:
    """The status reports a new owner whose ID differs, a link out of the volume, an export, and a mount that a move would remove."""
    pair.run("beta", "useradd -u 1501 deploy")
    pair.run("alpha", "useradd -u 1500 deploy; cd /srv/shop/uploads; install -d -o deploy site; mount -m --bind site /srv/sftp")
    pair.run("alpha", "ln -s /opt /srv/shop/uploads/media")
    pair.wait_status("alpha", "media links to a directory outside")
    pair.run("alpha", "rm /srv/shop/uploads/media")
    pair.run("alpha", r"mkdir -p /var/lib/nfs; printf '/srv/shop/uploads\t*(rw)\n' >/var/lib/nfs/etab")
    pair.wait_status("alpha", "is exported by NFS")
    pair.run("alpha", "rm /var/lib/nfs/etab")
    pair.wait_status("alpha", "the mount /srv/sftp depends on the volume")
    pair.wait_status("beta", "it has 1501")

    pair.run("beta", "usermod -u 1500 deploy")
    pair.run("alpha", "umount /srv/sftp; cd /var/lib/redis; modprobe loop; mkfs.ext4 -q image 4M; mount -m -o loop image /srv/image")
    pair.wait_fine()
    pair.switch_over()


def repeated_setup(pair: Pair) -> None:
    """Neither a repeated setup nor the last copy waits for the disks after each small write."""
    pair.type("alpha", f"systole init beta {ADDRESS} {sites.HOST_ARGUMENTS} {WITNESS}")
    pair.type("beta", "systole join")
    pair.run("alpha", "cd /srv/shop/uploads; mkdir album; for n in {1..500}; do echo $n >album/$n; done")
    pair.set_up_replicas("systole replica setup")

    flushes = "awk '{ print $16 }' /sys/block/vdb/stat"
    before = int(pair.run("alpha", flushes))
    pair.run("alpha", "cd /srv/shop/uploads; head -c 2M /dev/urandom >early; systole replica setup; cp early album/late")
    both(lambda node: pair.run(node, "systemctl start systoled"))
    pair.wait_fine()
    count = int(pair.run("alpha", flushes)) - before
    assert 0 < count < 500, f"{count} flushes"

    pair.switch_over()
    assert pair.run("beta", "cd /srv/shop/uploads; cmp early album/late && lsattr -Rl . | grep -c Synchronous") == "503"


def disconnected_setup(pair: Pair) -> None:
    """A connection that has dropped before the daemons run comes back when the setup is repeated."""
    pair.type("alpha", f"systole init beta {ADDRESS} {sites.HOST_ARGUMENTS} {WITNESS}")
    pair.type("beta", "systole join")
    pair.set_up_replicas("systole replica setup")
    wait_for("the first admission to expire", lambda: "expires" not in pair.run("alpha", "nft list ruleset"), interval=5)
    pair.run("beta", "drbdadm disconnect systole-data; drbdadm connect systole-data")
    pair.run("alpha", "echo late >/srv/shop/uploads/late")

    both(lambda node: pair.run(node, "systole replica setup"))
    wait_for("the resync", lambda: "UpToDate/UpToDate" in pair.run("beta", "cat /proc/drbd"), interval=2)


def small_replacement(pair: Pair) -> None:
    """A standby that knows the volume's size refuses a smaller disk. Any other names that cause."""
    pair.run("beta", f"sed -i 's|device=/dev/vdb|&,beta=/dev/vdc|' {HARESOURCES}")
    pair.refuses("beta", "systole replica setup", "/dev/vdc is too small")
    assert "UpToDate/UpToDate" in pair.run("beta", "cat /proc/drbd")

    pair.run("beta", "systemctl stop systoled; drbdadm down systole-data; setsid systole replica setup &>/tmp/small.log &")
    wait_for("the advice", lambda: "too small" in pair.run("beta", "cat /tmp/small.log || true"), interval=2)
    with sites.host_clients(pair) as clients:
        clients.wait_served("alpha")


def failed_first_start(pair: Pair) -> None:
    """The site goes on with its originals, and what it writes there reaches the volume at the next start."""
    pair.type("alpha", f"systole init beta {ADDRESS} {sites.HOST_ARGUMENTS} {WITNESS}")
    pair.type("beta", "systole join")
    pair.set_up_replicas("systole replica setup")
    pair.run("alpha", r"printf '#!/bin/sh\nexit 8' >/tmp/broken; chmod +x /tmp/broken; mount --bind /tmp/broken /sbin/e2fsck")

    with sites.host_clients(pair) as clients:
        both(lambda node: pair.run(node, "systemctl start systoled"))
        pair.wait_status("alpha", "uses its original directories")
        pair.wait_status("beta", "has current data only on alpha")
        clients.wait_served("alpha")
        pair.refuses("alpha", "systole standby", "refused")
        assert pair.active() == "alpha"

        pair.run("alpha", "umount /sbin/e2fsck; systole group restart volume")
        pair.wait_fine()
        pair.switch_over()
    log(clients.verify("beta"))


def upgrade(pair: Pair) -> None:
    """A pair of the newest release is upgraded node by node under writes, without a new copy. SYSTOLE_RELEASED names its systole."""
    pair.lab.install(Path(os.environ["SYSTOLE_RELEASED"]).parent)
    pair.create(sites.HOST_ARGUMENTS)
    both(lambda node: pair.run(node, "dmesg --clear"))
    released = pair.run("alpha", "systole --version")

    with sites.host_clients(pair) as clients:
        for node in "beta", "alpha":
            clients.wait_served("alpha")
            pair.lab.install(pair.programs, only=node)
            assert pair.run(node, "systole --version") != released
            pair.run(node, "systole restart")
            pair.wait_fine()
            for target in "beta", "alpha":
                pair.switch_over()
                clients.wait_served(target)
        both(lambda node: pair.run(node, "! dmesg | grep 'full sync'"))

        pair.lab.power_cut("alpha")
        clients.wait_served("beta")
    log(clients.verify("beta"))
