//! Tests of `rehearse` and `plan` on real configuration directories.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::plan::tests_only as plan_output;
use super::*;
use rustix::fs::{Mode, OFlags};
use std::fs;
use std::os::fd::OwnedFd;
use std::path::Path;
use systole_cli::commands::level;
use systole_config::HostFacts;
use systole_config::level::LevelProposal;
use systole_host::machine::host_facts;
use systole_sim::rehearse::{RehearsalCluster, level_of};
use tempfile::TempDir;

const MEDIA: &str = "bcast eth0\nserial /dev/ttyS0\n";

/// Writes the tutorial's configuration with these links. There is no authkeys, because the commands
/// must not need it.
fn directory(link_lines: &str, haresources: &str) -> TempDir {
    let root = tempfile::tempdir().unwrap();
    let head =
        "keepalive 2\nwarntime 6\ndeadtime 10\ninitdead 60\nauto_failback on\nnode alpha beta\n";
    fs::write(root.path().join("ha.cf"), format!("{head}{link_lines}")).unwrap();
    fs::write(root.path().join("haresources"), haresources).unwrap();
    root
}

fn pair(link_lines: &str) -> TempDir {
    directory(
        link_lines,
        "alpha IPaddr2::192.168.1.236/24/eth0:0 IPaddr2::192.168.1.237/24/eth0\n",
    )
}

fn paths(root: &Path) -> Paths {
    Paths {
        config_dir: Some(root.to_owned()),
        state_dir: "/x".into(),
        run_dir: root.to_owned(),
    }
}

#[test]
fn table_lists_the_faults_of_a_serial_link() {
    let root = pair(MEDIA);
    let rehearsal = rehearse(
        start_cluster(&paths(root.path()), "").unwrap(),
        Some("/dev/ttyS0"),
        &ProgressLine::default(),
    );
    let page = table::page(&rehearsal, false);
    let (table, _) = page.rsplit_once("\n\n").unwrap();
    let expected = "\
Failure of one link, cable or switch
  fault                     what happens        outage  duplicate address
  silent /dev/ttyS0         alpha stays active  0 s     0 s
  deaf alpha on /dev/ttyS0  alpha stays active  0 s     0 s
  deaf beta on /dev/ttyS0   alpha stays active  0 s     0 s

What the faults mean
  silent /dev/ttyS0: the serial cable on /dev/ttyS0 is unplugged
  deaf alpha on /dev/ttyS0: alpha can send but not receive on /dev/ttyS0
";
    assert_eq!(table, expected);
}

#[test]
fn split_brain_is_listed_first_and_flagged() {
    let root = pair("bcast eth0\n");
    let rehearsal = rehearse(
        start_cluster(&paths(root.path()), "").unwrap(),
        Some("eth0"),
        &ProgressLine::default(),
    );
    let page = table::page(&rehearsal, false);
    let first = page.lines().nth(2).unwrap();
    assert!(
        first.contains("active on both nodes until fixed") && first.ends_with("SPLIT BRAIN"),
        "{page}"
    );
}

#[test]
fn the_json_is_one_object() {
    let root = pair(MEDIA);
    let rehearsal = rehearse(
        start_cluster(&paths(root.path()), "").unwrap(),
        Some("power-cut alpha"),
        &ProgressLine::default(),
    );
    let value: serde_json::Value = serde_json::from_str(&json::text(&rehearsal, false)).unwrap();
    assert_eq!(value["faults"][0]["fault"], "power-cut alpha");
    assert_eq!(value["faults"][0]["verdict"], "fine");
    assert!(
        value["faults"][0]["groups"][0]["outage_ms"]["worst"]
            .as_u64()
            .unwrap()
            > 100
    );
    assert!(
        value.get("level").is_none(),
        "some faults alone give no level"
    );
}

/// Runs a full rehearsal of a single node, and returns its progress output.
fn progress_written(output: fs::File, mut input: fs::File) -> String {
    let reader = std::thread::spawn(move || {
        let mut written = Vec::new();
        std::io::BufRead::read_until(&mut std::io::BufReader::new(&mut input), 0, &mut written)
            .unwrap();
        assert_eq!(written.pop(), Some(0));
        String::from_utf8(written).unwrap()
    });
    let root = directory("bcast eth0\n", "alpha 192.168.1.236\n");
    fs::write(root.path().join("ha.cf"), "bcast eth0\nnode alpha\n").unwrap();
    rehearse(
        start_cluster(&paths(root.path()), "").unwrap(),
        None,
        &ProgressLine::on(&output),
    );
    std::io::Write::write_all(&mut &output, &[0]).unwrap();
    reader.join().unwrap()
}

#[test]
fn a_terminal_shows_every_phase_from_its_start_and_is_cleared_afterwards() {
    let pty = systole_sys::pty::Pty::open().unwrap();
    let terminal = rustix::fs::open(
        &pty.path,
        OFlags::WRONLY | OFlags::NOCTTY | OFlags::CLOEXEC,
        Mode::empty(),
    )
    .unwrap();
    let written = progress_written(terminal.into(), pty.master.try_clone().unwrap().into());
    let lines: Vec<&str> = written.split("\r\x1b[K").skip(1).collect();
    let mut rest = lines.iter();
    for start in [
        "single faults ...",
        "single faults: 1 of ",
        "ways to raise the level ...",
        "pairs of faults ...",
        "pairs of faults: 1 of ",
    ] {
        assert!(
            rest.any(|line| line.starts_with(start)),
            "{start} is missing or out of order in {lines:?}"
        );
    }
    assert_eq!(lines.last(), Some(&""));
}

#[test]
fn no_progress_is_written_to_a_pipe() {
    let (input, output) = std::io::pipe().unwrap();
    assert_eq!(
        progress_written(OwnedFd::from(output).into(), OwnedFd::from(input).into()),
        ""
    );
}

#[test]
fn files_with_errors_are_shown_as_check_shows_them() {
    let root = directory(MEDIA, "alpah IPaddr2::192.168.1.236/24/eth0\n");
    let why = start_cluster(&paths(root.path()), "")
        .unwrap_err()
        .to_string();
    assert!(why.contains("haresources:1:1"), "{why}");
}

#[test]
fn plan_describes_a_fault_and_a_configuration_change() {
    let root = pair(MEDIA);
    let text = plan_output::situation(&paths(root.path()), "unplug alpha eth0").unwrap();
    assert!(
        text.contains("beta takes over; fails back to alpha\n  outage 0."),
        "{text}"
    );
    assert!(plan_output::situation(&paths(root.path()), "unplug nobody eth0").is_err());
    let other = directory(
        "bcast eth0\n",
        "beta IPaddr2::192.168.1.236/24/eth0:0\nalpha 192.168.1.240\n",
    );
    let text = plan_output::change(&paths(root.path()), other.path()).unwrap();
    for part in [
        "192.168.1.236 moves from alpha to beta",
        "192.168.1.240 is started on alpha",
        "was:     2 (",
        "will be: 0 (",
    ] {
        assert!(text.contains(part), "{part} is missing in\n{text}");
    }
}

#[test]
fn named_group_is_shown_by_its_name() {
    let root = directory(
        "bcast eth0\n",
        "alpha IPaddr2::192.168.1.236/24/eth0\n#@ name=shop\n",
    );
    let other = directory(MEDIA, "beta IPaddr2::192.168.1.236/24/eth0\n");
    let situation = plan_output::situation(&paths(root.path()), "power-cut alpha").unwrap();
    let change = plan_output::change(&paths(root.path()), other.path()).unwrap();
    assert!(
        situation.contains("shop: runs on beta") && !situation.contains("192.168."),
        "{situation}"
    );
    assert!(
        change.contains("shop moves from alpha to beta")
            && change.contains("shop is active on both nodes"),
        "{change}"
    );
}

#[test]
fn check_and_rehearse_print_the_same_level_for_programs() {
    let root = pair("bcast eth0\n");
    let cluster = start_cluster(&paths(root.path()), "").unwrap();
    let (sources, facts) = host_facts::gather(&paths(root.path()));
    let (sources, facts) = level::without_host_facts(sources, facts);
    let parsed = systole_config::read(
        &sources,
        &HostFacts {
            uname: "alpha".into(),
            ..facts
        },
    );
    let mut checked =
        level::render_json(&parsed.configuration.unwrap(), &Default::default()).unwrap();
    let found = rehearse(cluster, Some("silent eth0"), &ProgressLine::default());
    let level = level_of(found.cluster.plan(), &found.results);
    let raise = LevelProposal {
        line: Some("bcast eth1".into()),
        expire: false,
        level: 2,
    };
    // Exclude the reason from the comparison, because only the simulation knows how long a split
    // brain lasts.
    checked["because"] = level.because.as_str().into();
    assert_eq!(checked, level::format::json(&level, Some(&raise)));
}

#[test]
fn similar_groups_share_a_representative_unless_named() {
    let line = |n: usize| format!("{} 192.168.2.{n}\n", if n == 7 { "beta" } else { "alpha" });
    let root = directory(MEDIA, &(1..=40).map(line).collect::<String>());
    let set = |words: &str| start_cluster(&paths(root.path()), words).unwrap();
    let names = |cluster: &RehearsalCluster| {
        cluster
            .plan()
            .groups()
            .iter()
            .map(|group| group.key.clone())
            .collect::<Vec<_>>()
    };
    assert_eq!(names(&set("")), ["192.168.2.1", "192.168.2.7"]);
    let named = set("agent-start-fails alpha 192.168.2.33");
    assert_eq!(
        names(&named),
        ["192.168.2.1", "192.168.2.7", "192.168.2.33"]
    );
    assert_eq!(named.names(&[0]), "192.168.2.1 and 37 similar groups");
    assert_eq!(
        named.active_node_of("192.168.2.8"),
        named.active_node_of("192.168.2.33")
    );
    let text = plan_output::situation(&paths(root.path()), "power-cut alpha").unwrap();
    assert!(
        text.contains("192.168.2.1 and 38 similar groups: beta takes over"),
        "{text}"
    );
    let rehearsal = rehearse(
        set("power-cut alpha"),
        Some("power-cut alpha"),
        &ProgressLine::default(),
    );
    let value: serde_json::Value = serde_json::from_str(&json::text(&rehearsal, false)).unwrap();
    let groups = value["faults"][0]["groups"].as_array().unwrap();
    assert_eq!(
        (groups.len(), groups[39]["group"].as_str()),
        (40, Some("192.168.2.40"))
    );
}

const OBJECT_STORE: &str = "bcast eth0\n#@ witness s3:https://store.example/b/ha\n";

#[test]
fn the_summary_of_a_plan_agrees_with_its_timeline_and_names_other_outcomes() {
    let root = pair(OBJECT_STORE);
    let mut varied = false;
    for gap in [5, 15, 25, 40] {
        let words = format!("witness-down and after {gap} part alpha from beta");
        let text = plan_output::situation(&paths(root.path()), &words).unwrap();
        let (timeline, summary) = text.rsplit_once("\n\n").unwrap();
        let shown = summary.lines().next().unwrap();
        assert_eq!(
            timeline.contains("runs on both"),
            shown.contains("active on both nodes"),
            "{text}"
        );
        assert_eq!(
            summary.contains("active on both nodes"),
            summary.contains("duplicate address until fixed"),
            "{text}"
        );
        varied |= summary.contains("with different timing");
    }
    assert!(
        varied,
        "the outcome depends on whether the loss of the store was noticed"
    );
}

#[test]
fn a_rehearsal_waits_until_the_loss_of_an_object_store_is_noticed() {
    let root = pair(OBJECT_STORE);
    let cluster = start_cluster(&paths(root.path()), "").unwrap();
    let words = format!(
        "witness-down and after {} silent eth0",
        cluster.gaps_ms()[2] / 1000
    );
    let (name, acts) = cluster.read(&words).unwrap();
    let result = cluster.situation(name, acts);
    assert!(
        result
            .of_group(0)
            .all(|group_outcome| group_outcome.doubled_ms > systole_sim::rehearse::SPLIT_BRAIN_MS),
        "{result:?}"
    );
}
