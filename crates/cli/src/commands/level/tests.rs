//! Tests of the protection level in `check` and `status`, on real configuration directories.
#![allow(clippy::unwrap_used)]

use super::*;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use systole_protocol::samples;
use systole_types::status::{SilenceStatus, TimeoutReason};
use tempfile::TempDir;

const MEDIA: &str = "bcast eth0\nserial /dev/ttyS0\n";

fn pair(link_lines: &str) -> TempDir {
    let root = tempfile::tempdir().unwrap();
    let ha_cf =
        format!("keepalive 2\ndeadtime 10\nauto_failback on\nnode alpha beta\n{link_lines}");
    let haresources = "alpha IPaddr2::192.168.1.236/24/eth0:0\n";
    fs::write(root.path().join("ha.cf"), ha_cf).unwrap();
    fs::write(root.path().join("haresources"), haresources).unwrap();
    root
}

fn paths(root: &Path) -> Paths {
    Paths {
        config_dir: Some(root.to_owned()),
        state_dir: root.to_owned(),
        run_dir: root.to_owned(),
    }
}

fn in_force(
    status: &systole_types::ClusterStatus,
    fixed: &[std::net::IpAddr],
    paths: &Paths,
) -> ProtectionLevel {
    let faults = LevelFaults {
        fixed: fixed.to_vec(),
        ..LevelFaults::of(status, &Default::default(), &[])
    };
    from_files(paths, &status.node, faults).unwrap()
}

#[test]
fn the_level_in_force_follows_the_links() {
    let root = pair(MEDIA);
    let mut status = samples::status();
    let found =
        |status: &systole_types::ClusterStatus| in_force(status, &[], &paths(root.path())).detail;
    let derived = found(&status).unwrap();
    assert_eq!((derived.level, &derived.now), (2, &None));
    assert!(
        derived.missing.contains("without a witness"),
        "{}",
        derived.missing
    );
    // A failed link counts as if it were not configured.
    let serial = systole_types::LinkName("/dev/ttyS0".into());
    for part in 0..2 {
        let mut lame = status.clone();
        if part == 0 {
            lame.media
                .iter_mut()
                .filter(|local_link| local_link.link == serial)
                .for_each(|local_link| local_link.open = false);
        } else {
            let links = lame.nodes.iter_mut().flat_map(|node| &mut node.links);
            links
                .filter(|link| link.link == serial)
                .for_each(|link| link.up = false);
        }
        let now = found(&lame).unwrap().now.unwrap();
        assert_eq!(
            (now.level, now.faults.without, now.faults.fixed),
            (0, vec![serial.clone()], vec![]),
            "{part}"
        );
        let line = in_force(&lame, &[], &paths(root.path())).text;
        assert!(
            line.starts_with(
                "Protection level 0 of 4, because /dev/ttyS0 does not work: a network fault"
            ),
            "{line}"
        );
        assert!(
            line.contains("why not level 1: if eth0 fails")
                && !line.contains("ha.cf")
                && line.contains("once that is fixed: level 2, no single"),
            "{line}"
        );
    }
    // The links to a dead node do not count as failed, so the protection level does not drop.
    status
        .nodes
        .iter_mut()
        .flat_map(|node| &mut node.links)
        .for_each(|link| link.up = false);
    assert_eq!(found(&status).unwrap().now, None);
    // A link that failed before the node died still counts as failed.
    status.nodes[1].silence = Some(SilenceStatus {
        verdict_ms: 10_000,
        verdict: TimeoutReason::NoUse,
        worst_gap_ms: 0,
        watched_s: 0,
        lost: 0,
        near_misses: 0,
        own_stalls: 0,
        worst_stall_ms: 0,
        better_deadtime_ms: None,
        host_probe: None,
    });
    assert_eq!(found(&status).unwrap().now, None);
    for last_beat_ms in [None, Some(3_600_000)] {
        let links = status.nodes.iter_mut().flat_map(|node| &mut node.links);
        links
            .filter(|link| link.link == serial)
            .for_each(|link| link.last_beat_ms = last_beat_ms);
        assert_eq!(
            found(&status).unwrap().now.map(|now| now.level),
            Some(0),
            "{last_beat_ms:?}"
        );
    }
    fs::remove_file(root.path().join("ha.cf")).unwrap();
    assert!(
        from_files(&paths(root.path()), &status.node, LevelFaults::default())
            .unwrap_err()
            .to_string()
            .contains("cannot be read")
    );
}

#[test]
fn while_an_address_does_not_expire_the_level_is_that_of_expire_off() {
    let address: std::net::IpAddr = "192.168.1.236".parse().unwrap();
    for (level, link_lines) in [(2, MEDIA.to_owned()), (1, format!("{MEDIA}#@ probe off\n"))] {
        let root = pair(&link_lines);
        let reached = in_force(&samples::status(), &[address], &paths(root.path()));
        let derived = reached.detail.unwrap();
        let now = derived.now.clone().unwrap();
        assert_eq!(
            (derived.level, derived.in_force()),
            (level, 0),
            "{link_lines}"
        );
        assert_eq!(
            (now.level, now.faults.without.len(), &now.faults.fixed),
            (0, 0, &vec![address])
        );
        let off = pair(&format!("{link_lines}#@ expire off\n"));
        let by_files = in_force(&samples::status(), &[], &paths(off.path()));
        let by_files = by_files.detail.unwrap();
        assert_eq!((by_files.level, &by_files.means), (now.level, &now.means));
        assert_eq!(
            by_files.missing,
            format!(
                "{}; `#@ expire on` in ha.cf on all nodes gives level {level}",
                now.missing
            )
        );
    }
    let root = pair(MEDIA);
    let text = in_force(&samples::status(), &[address], &paths(root.path())).text;
    let expected = "\
Protection level 0 of 4, because 192.168.1.236 does not expire: a network fault can cause a split brain
  why not level 1: if the daemon on alpha is killed, the address of 192.168.1.236 does not expire, \
and a failure of eth0 then starts the group on a second node
  once that is fixed: level 2, no single fault causes a split brain (details: systole rehearse)";
    assert_eq!(text, expected);
}

#[test]
fn check_says_what_expire_off_costs() {
    let root = pair(&format!("{MEDIA}#@ expire off\n"));
    fs::write(
        root.path().join("authkeys"),
        "auth 1\n1 sha1 correct-horse-battery\n",
    )
    .unwrap();
    fs::set_permissions(
        root.path().join("authkeys"),
        fs::Permissions::from_mode(0o600),
    )
    .unwrap();
    let (sources, facts) = host_facts::gather(&paths(root.path()));
    // Ignore the interfaces and ports of the test host.
    let facts = HostFacts {
        uname: "alpha".into(),
        my_uid: facts.my_uid,
        ..HostFacts::default()
    };
    let text = render_text(
        &systole_config::read(&sources, &facts)
            .configuration
            .unwrap(),
        &Default::default(),
    );
    assert!(
        text.starts_with("Protection level 0 of 4: a network fault can cause"),
        "{text}"
    );
    assert!(
        text.contains("Risk: if the daemon on alpha is killed, the address of"),
        "{text}"
    );
    assert!(
        text.contains("To raise it: let the service addresses expire when the daemon dies or hangs (`#@ expire on`"),
        "{text}"
    );
}

#[test]
fn check_advises_to_repair_a_link_rather_than_to_add_one() {
    let root = pair(MEDIA);
    let (sources, facts) = host_facts::gather(&paths(root.path()));
    let (sources, facts) = without_host_facts(sources, facts);
    let parsed = systole_config::read(
        &sources,
        &HostFacts {
            uname: "alpha".into(),
            ..facts
        },
    );
    let down = [systole_types::LinkName("/dev/ttyS0".into())].into();
    let text = render_text(&parsed.configuration.unwrap(), &down);
    assert!(
        text.starts_with("Protection level 0 of 4") && !text.contains("bcast"),
        "{text}"
    );
    assert!(
        text.contains("/dev/ttyS0. Once those links work, the protection level is 2."),
        "{text}"
    );
}
