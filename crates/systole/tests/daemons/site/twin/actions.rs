//! The actions of the twin benchmark, in the order in which they run. Each repairs what it has
//! broken.

use super::sites::TwinSite::{Compose, Nginx, Php};
use super::step::ActionStep::{
    self, Boot, Command, Disconnect, Fine, PowerCut, Reconnect, Run, ServedBy, ShutDown, Watch,
};
use super::step::Machines::{Active, Configured, Nodes, Serving, Standby, Witness};
use super::step::OutageTarget::{CommitPause, Harmless, Moves, Reference, Refused, Undone};
use super::step::{TwinAction, action};
use crate::site::compose::shop::NEW_IMAGE;

const THREE_DEADTIMES: ActionStep = Watch(6);
const ONE_HEALTH_CHECK: ActionStep = Watch(11);
const TWO_HEALTH_CHECKS: ActionStep = Watch(22);

const RELOAD: ActionStep = Run(Serving, "systemctl reload $WEB");
const SWITCH_OVER: ActionStep = Command(Active, "systole standby");
const CLEAN_UP: ActionStep = Run(Nodes, "systole cleanup");

const TYPO: &str = "edit $CONFIG '1i gzip_level 5;'";
const WRONG_PORT: &str =
    "edit /etc/ha.d/ha.cf '/^udpport/d; 1i udpport 695'; systemctl restart systoled";
const RIGHT_PORT: &str = "restore /etc/ha.d/ha.cf; systemctl restart systoled";

pub fn all() -> Vec<TwinAction> {
    [
        administration(),
        routine_work(),
        database(),
        containers(),
        standby_and_witness(),
        refused_moves(),
        moves(),
        failures(),
        super::changes::actions(),
    ]
    .into_iter()
    .flatten()
    .collect()
}

fn administration() -> Vec<TwinAction> {
    vec![
        action("reload", "Reload the web server and Systole", Harmless)
            .notifying_at_most(0)
            .then(&[RELOAD, Command(Active, "systole reload"), ONE_HEALTH_CHECK]),
        action("renewal", "Renew the certificate", Harmless).then(&[
            Run(Configured, "certificate 90"),
            RELOAD,
            ONE_HEALTH_CHECK,
        ]),
        action("typo", "Reload with a typo in the configuration", Harmless)
            .then(&[
                Run(Configured, TYPO),
                Command(Serving, "systemctl reload $WEB"),
                ONE_HEALTH_CHECK,
            ])
            .then(&[Run(Configured, "restore $CONFIG"), RELOAD]),
        action("close-port", "Close port 80", Harmless)
            .then(&[
                Run(Configured, "edit $CONFIG '/listen 80/Id'"),
                RELOAD,
                TWO_HEALTH_CHECKS,
            ])
            .then(&[Run(Configured, "restore $CONFIG"), RELOAD]),
        action("clear-cache", "Empty a cache directory", Harmless)
            .then(&[
                Run(Serving, "find /var/cache/blog -mindepth 1 -delete"),
                ONE_HEALTH_CHECK,
            ])
            .then(&[Run(Serving, "random_files /var/cache/blog 50 20000")]),
    ]
}

fn routine_work() -> Vec<TwinAction> {
    let stop_and_start =
        "for _ in 1 2 3 4; do systemctl stop $WEB; sleep 1; systemctl start $WEB; sleep 2; done";

    vec![
        action(
            "routine-stop-start",
            "Stop and start the web server four times",
            Reference,
        )
        .then(&[Run(Serving, stop_and_start), ServedBy(Active)]),
        action(
            "routine-maintenance",
            "Reload under `maintenance --`, and collect a report",
            Harmless,
        )
        .then(&[
            Command(Active, "systole maintenance -- systemctl reload $WEB"),
            Run(Standby, "systole report"),
        ]),
        action("routine-restart", "Restart the group", Moves(1)).then(&[
            Command(Active, "systole group restart $WEB"),
            ServedBy(Active),
        ]),
        action("routine-stop", "Stop the group for 6 s", Reference).then(&[
            Run(Standby, "systole group stop $WEB"),
            THREE_DEADTIMES,
            Command(Standby, "systole group start $WEB"),
            ServedBy(Active),
        ]),
        action(
            "routine-drain",
            "Drain the active node, and reboot it",
            Moves(1),
        )
        .then(&[
            Command(Active, "systole drain"),
            ShutDown(Active),
            Boot(Active),
            Run(
                Active,
                "systole status --wait | grep drained; systole undrain",
            ),
            ServedBy(Standby),
        ]),
    ]
}

fn database() -> Vec<TwinAction> {
    let small_commits = "seq -f 'UPDATE wp_postmeta SET meta_value = RAND() WHERE meta_id = %g;' 3000 | mariadb wordpress";
    let large_update = "mariadb wordpress -e 'UPDATE wp_posts SET menu_order = menu_order + 1'";
    let hang = "fsfreeze --freeze /run/disk; sleep 60; fsfreeze --unfreeze /run/disk";

    let actions = [
        action(
            "database-return",
            "The standby returns after 3,000 commits",
            CommitPause,
        )
        .then(&[
            ShutDown(Standby),
            Run(Serving, small_commits),
            Boot(Standby),
        ]),
        action("database-rebuild", "Rebuild the replica", CommitPause)
            .then(&[Command(Standby, "systole replica rebuild mariadb-replica")]),
        action(
            "database-copy-restart",
            "Restart both daemons while the replica is rebuilt",
            CommitPause,
        )
        .then(&[
            Run(
                Standby,
                "systemd-run systole replica rebuild mariadb-replica; retry pgrep -x mbstream",
            ),
            Run(Standby, "pgrep -x mbstream >/run/copy; systole restart"),
            Run(Active, "systole restart"),
            Run(Standby, "pgrep -x mbstream | cmp - /run/copy"),
        ]),
        action(
            "database-maintenance",
            "Restart the database during maintenance",
            Reference,
        )
        .then(&[
            Run(Active, "systole maintenance on"),
            Run(Serving, "systemctl restart mariadb"),
            TWO_HEALTH_CHECKS,
            Run(Active, "systole maintenance off"),
        ]),
        action("database-crash", "The database crashes", Reference).then(&[
            Run(Serving, "systemctl kill -s KILL mariadb"),
            ONE_HEALTH_CHECK,
        ]),
        action("database-verify", "Compare the databases", Harmless)
            .then(&[Command(Standby, "systole replica verify")]),
        action(
            "database-update",
            "Update 50 MB in one transaction",
            Reference,
        )
        .then(&[Run(Serving, large_update), ONE_HEALTH_CHECK]),
        action(
            "database-disk",
            "The serving machine's disk hangs for 60 s",
            Reference,
        )
        .then(&[Run(Serving, hang), ONE_HEALTH_CHECK, CLEAN_UP]),
    ];
    actions.map(|action| action.only(Php)).into()
}

fn containers() -> Vec<TwinAction> {
    let copy_image = Run(
        Active,
        "for node in alpha beta; do docker save shop:latest | ssh $node docker load; done",
    );
    let crash = "kill -9 $(docker inspect -f '{{.State.Pid}}' shop-worker-1)";

    let actions = [
        action(
            "container-update",
            "Update the image with `up -d`",
            Harmless,
        )
        .then(&[
            Run(Serving, NEW_IMAGE),
            copy_image,
            Run(Serving, "cd shop; docker compose up -d"),
        ]),
        action("container-crash", "The worker crashes", Harmless)
            .then(&[Run(Serving, crash), THREE_DEADTIMES]),
        action("container-engine", "Restart the Docker engine", Harmless)
            .then(&[Run(Serving, "systemctl restart docker")]),
        action(
            "container-pruned",
            "Move to a node without the image",
            Refused("shop:latest"),
        )
        .then(&[
            Run(Standby, "docker system prune -af"),
            SWITCH_OVER,
            copy_image,
        ]),
    ];
    actions.map(|action| action.only(Compose)).into()
}

fn standby_and_witness() -> Vec<TwinAction> {
    vec![
        action("standby-reboot", "The standby reboots", CommitPause)
            .notifying_at_most(1)
            .then(&[ShutDown(Standby), Watch(3), Boot(Standby)]),
        action("standby-full", "The standby's disk fills up", CommitPause).then(&[
            Run(Standby, "fill_disk"),
            THREE_DEADTIMES,
            Run(Standby, "free_disk"),
        ]),
        action(
            "standby-misconfigured",
            "The standby gets a wrong `udpport`",
            CommitPause,
        )
        .then(&[
            Run(Standby, WRONG_PORT),
            THREE_DEADTIMES,
            Run(Standby, RIGHT_PORT),
        ]),
        action("standby-cut-off", "The standby is cut off", CommitPause).then(&[
            Disconnect(Standby),
            THREE_DEADTIMES,
            Reconnect(Standby),
        ]),
        action("witness-reboot", "The witness reboots", CommitPause).then(&[
            ShutDown(Witness),
            Watch(3),
            Boot(Witness),
        ]),
        action("witness-full", "The witness's disk fills up", CommitPause).then(&[
            Run(Witness, "fill_disk"),
            THREE_DEADTIMES,
            Run(Witness, "free_disk"),
        ]),
        action(
            "witness-misconfigured",
            "The witness gets a wrong `udpport`",
            CommitPause,
        )
        .then(&[
            Run(Witness, WRONG_PORT),
            THREE_DEADTIMES,
            Run(Witness, RIGHT_PORT),
        ]),
        action("witness-cut-off", "The witness is cut off", CommitPause).then(&[
            Disconnect(Witness),
            THREE_DEADTIMES,
            Reconnect(Witness),
        ]),
        action(
            "standby-then-witness",
            "The standby is cut off, then the witness too for 6 s",
            CommitPause,
        )
        .then(&[
            Disconnect(Standby),
            THREE_DEADTIMES,
            Disconnect(Witness),
            THREE_DEADTIMES,
        ])
        .then(&[Reconnect(Witness), Reconnect(Standby)]),
    ]
}

fn refused_moves() -> Vec<TwinAction> {
    vec![
        action(
            "refused-typo",
            "Move with a typo in the configuration",
            Refused("gzip_level"),
        )
        .then(&[
            Run(Configured, TYPO),
            SWITCH_OVER,
            Run(Configured, "restore $CONFIG"),
        ]),
        action(
            "refused-masked",
            "Move to a node whose web server is masked",
            Refused("masked"),
        )
        .then(&[
            Run(Standby, "systemctl mask $WEB"),
            SWITCH_OVER,
            Run(Standby, "systemctl unmask $WEB"),
        ]),
        action(
            "refused-expired",
            "Move to a node with an expired certificate",
            Refused("expired"),
        )
        .only(Nginx)
        .then(&[
            Run(Standby, "certificate -1"),
            SWITCH_OVER,
            Run(Standby, "certificate 90"),
        ]),
        action(
            "refused-certificate",
            "Move to a node without the certificate",
            Refused("fullchain.pem"),
        )
        .only(Nginx)
        .then(&[
            Run(Standby, "rm -r /etc/letsencrypt/live"),
            SWITCH_OVER,
            Run(Standby, "certificate 90"),
        ]),
        action(
            "refused-firewall",
            "Move to a node that blocks reverse replication",
            Refused("3307"),
        )
        .only(Php)
        .then(&[
            Run(Standby, "block tcp dport 3307"),
            SWITCH_OVER,
            Run(Standby, "unblock"),
        ]),
    ]
}

fn moves() -> Vec<TwinAction> {
    let lock_table = "systemd-run mariadb wordpress -e 'LOCK TABLES wp_postmeta READ; DO SLEEP(8)'";
    let update_rows = "for first in $(seq 1 1000 100000); do
            echo \"UPDATE wp_postmeta SET meta_value = SHA2(RAND(), 256) WHERE meta_id BETWEEN $first AND $first + 999;\"
        done | mariadb wordpress";

    vec![
        action("move-takeover", "Move with `takeover`", Moves(1))
            .notifying_at_most(1)
            .then(&[Command(Standby, "systole takeover"), ServedBy(Standby)]),
        action(
            "move-database-backlog",
            "Move with 100,000 rows still to apply",
            Moves(1),
        )
        .only(Php)
        .then(&[
            Run(Standby, lock_table),
            Run(Serving, update_rows),
            SWITCH_OVER,
            ServedBy(Standby),
        ]),
        action(
            "move-mirror-backlog",
            "Move with 200 MB still to mirror",
            Moves(1),
        )
        .only(Php)
        .then(&[
            Run(Serving, "random_files $UPLOADS/import 200 1000000"),
            SWITCH_OVER,
            ServedBy(Standby),
        ])
        .then(&[Run(
            Standby,
            "test $(find $UPLOADS/import -size 1000000c | wc -l) = 200",
        )]),
        action(
            "undone-application",
            "Move to a node whose application is down",
            Undone,
        )
        .only(Nginx)
        .then(&[
            Run(Standby, "systemctl stop app"),
            SWITCH_OVER,
            Run(Standby, "systemctl start app"),
            CLEAN_UP,
        ]),
        action(
            "undone-extension",
            "Move to a node that lacks a PHP extension",
            Undone,
        )
        .only(Php)
        .then(&[
            Run(Standby, "phpdismod mysqli"),
            SWITCH_OVER,
            Run(Standby, "phpenmod mysqli"),
            CLEAN_UP,
        ]),
        action(
            "rolling-reboot",
            "Reboot the standby, then the active node",
            Moves(1),
        )
        .notifying_at_most(2)
        .then(&[ShutDown(Standby), Watch(12), Boot(Standby), Fine])
        .then(&[ShutDown(Active), ServedBy(Standby), Watch(12), Boot(Active)]),
        action(
            "move-failback",
            "Shut down the home node; fail back after a 15 s boot (two moves)",
            Moves(2),
        )
        .on_home_node()
        .notifying_at_most(1)
        .then(&[Run(
            Nodes,
            "edit /etc/ha.d/ha.cf 's/^auto_failback off/auto_failback on/'; systole reload",
        )])
        .then(&[
            Run(Active, "slow_boot 15"),
            ShutDown(Active),
            ServedBy(Standby),
            Boot(Active),
            ServedBy(Active),
        ])
        .then(&[
            Watch(2),
            Run(Nodes, "restore /etc/ha.d/ha.cf; systole reload"),
        ]),
    ]
}

fn failures() -> Vec<TwinAction> {
    vec![
        action(
            "missing-driver",
            "The active node's replica driver is missing",
            Harmless,
        )
        .only(Php)
        .then(&[
            Run(Active, "mv /usr/lib/systole/systole-replica /srv"),
            TWO_HEALTH_CHECKS,
        ])
        .then(&[Run(Active, "mv /srv/systole-replica /usr/lib/systole")]),
        action("restart-cut", "The active node loses power while its daemon restarts", Reference).then(&[
            Run(Active, "sync -f /; systemd-run systole restart; while systemctl is-active -q systoled; do :; done"),
            PowerCut(Active),
            ServedBy(Standby),
            Boot(Active),
        ]),
        action(
            "power-cut",
            "The serving machine loses power for 10 s",
            Reference,
        )
        .then(&[
            Run(Serving, "sync -f /"),
            Watch(2),
            PowerCut(Serving),
            Watch(10),
            Boot(Serving),
        ]),
    ]
}
