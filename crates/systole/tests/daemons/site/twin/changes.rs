//! The twin's actions that change Systole's configuration.

use super::sites::TwinSite::Php;
use super::step::ActionStep::{self, Boot, Command, PowerCut, Run, ServedBy, ShutDown, Watch};
use super::step::Machines::{Active, Nodes, Standby};
use super::step::OutageTarget::{CommitPause, Harmless, Moves, Reference, Refused};
use super::step::{TwinAction, action};

const ADD_GROUP: &str = "edit /etc/ha.d/haresources '$a alpha 192.168.1.237/24'";
const APPLY: ActionStep = Command(Active, "systole apply");
const RESTORE: ActionStep = Run(Active, "restore /etc/ha.d/haresources");

pub fn actions() -> Vec<TwinAction> {
    let own_address = "edit /etc/ha.d/haresources '$a alpha 192.168.1.1 192.168.1.2'";
    let failing =
        "printf '[Service]\\nType=oneshot\\nExecStart=false' >/etc/systemd/system/broken.service";
    let add_failing = "edit /etc/ha.d/haresources '$a alpha 192.168.1.237/24 broken'";
    let append_failing = "edit /etc/ha.d/haresources '/^alpha/s/$/ broken/'";
    let replace_server = r#"edit /etc/ha.d/haresources "s/ $WEB/ broken/""#;
    let worker = "printf '[Service]\\nExecStart=sleep infinity' >/etc/systemd/system/job.service";
    let check =
        r"printf '#!/bin/sh\ntest ! -e /run/bug\n' | install /dev/stdin /usr/local/sbin/ready";
    let add_check = r#"edit /etc/ha.d/haresources "\$a #@ $WEB: check=cmd=/usr/local/sbin/ready""#;
    let append_worker = "edit /etc/ha.d/haresources '/^alpha/s|$| 192.168.1.237/24 job|'";

    vec![
        action(
            "apply-service",
            "Add an address and a service to the site, and remove them",
            Harmless,
        )
        .notifying_at_most(0)
        .then(&[Run(Nodes, worker), Run(Active, append_worker), APPLY])
        .then(&[Run(Active, "systemctl is-active job"), RESTORE, APPLY]),
        action(
            "apply-failing-service",
            "Add a failing service to the site",
            Harmless,
        )
        .then(&[Run(Nodes, failing), Run(Active, append_failing)])
        .then(&[Run(Active, "systole apply | grep 'rolled back'"), RESTORE]),
        action(
            "apply-rollback",
            "Replace the web server by a failing service; the change is rolled back",
            Reference,
        )
        .only(Php)
        .then(&[Run(Nodes, failing), Run(Active, replace_server)])
        .then(&[
            Run(
                Active,
                "pidof mariadbd >/run/database; systole apply --yes --restart | grep 'rolled back'",
            ),
            Run(Active, "pidof mariadbd | cmp - /run/database"),
            RESTORE,
        ]),
        action(
            "failing-check",
            "A `check=` fails on both nodes for two minutes",
            Moves(3),
        )
        .then(&[Run(Nodes, check), Run(Active, add_check), APPLY])
        .then(&[Run(Nodes, "touch /run/bug"), Watch(120)])
        .then(&[
            Run(Nodes, "rm /run/bug"),
            Watch(11),
            Run(Nodes, "systole cleanup"),
            RESTORE,
            APPLY,
        ]),
        action("apply-group", "Add and remove a group", Harmless).then(&[
            Run(Active, ADD_GROUP),
            APPLY,
            RESTORE,
            APPLY,
        ]),
        action(
            "apply-own",
            "Apply the nodes' own addresses",
            Refused("itself"),
        )
        .then(&[Run(Active, own_address), APPLY, RESTORE]),
        action("apply-empty", "Preview an empty haresources", Harmless).then(&[
            Run(Active, "edit /etc/ha.d/haresources d"),
            Run(
                Active,
                "systole apply --dry-run --allow-empty | grep 'has no group'",
            ),
            RESTORE,
        ]),
        action(
            "apply-failing",
            "Apply a group that fails to start",
            Harmless,
        )
        .then(&[
            Run(Nodes, failing),
            Run(Active, add_failing),
            APPLY,
            RESTORE,
        ]),
        action(
            "apply-outdated",
            "Reload while the standby is off, then apply there",
            CommitPause,
        )
        .then(&[
            ShutDown(Standby),
            Watch(6),
            Run(Active, ADD_GROUP),
            Run(Active, "systole reload"),
            Boot(Standby),
        ])
        .then(&[
            Run(Standby, "retry sh -c 'systole apply | grep outdated'"),
            RESTORE,
            APPLY,
        ]),
        power_cut(
            "apply-cut-early",
            "Power cut while apply reloads the standby",
            Run(Standby, "await_reload"),
        ),
        power_cut(
            "apply-cut-late",
            "Power cut while apply reloads the active node",
            Run(Active, "await_reload"),
        ),
    ]
}

/// Cuts the active node's power as soon as `moment` returns.
fn power_cut(key: &'static str, title: &'static str, moment: ActionStep) -> TwinAction {
    let begin = "echo '# changed' >>/etc/ha.d/ha.cf; systole apply >/dev/null 2>&1 &";
    action(key, title, Reference)
        .then(&[
            Run(Nodes, "cp /etc/ha.d/ha.cf /run/ha.cf.before; sync -f /"),
            Run(Standby, begin),
            moment,
            PowerCut(Active),
            ServedBy(Standby),
            Boot(Active),
        ])
        .then(&[Run(Standby, "retry systole apply --overwrite")])
}
