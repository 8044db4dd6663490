//! Tests for the settings of a replicated volume.

use crate::replicas::parse_group;
use systole_config::{Configuration, Severity};
use systole_types::level::ceiling;

const WITNESS: &str = "#@ witness dir:/mnt/nas\n";
const SETTINGS: &str = "#@ volume: device=/dev/sdb sync=/srv/shop/uploads/ buffered=/var/lib/mysql";

fn parse(line: &str, more: &str) -> Result<Configuration, String> {
    let parsed = parse_group(WITNESS, &format!("{line}\n{SETTINGS}\n{more}"));
    let mut diagnostics = parsed.diagnostics.into_iter();
    match diagnostics.find(|found| found.severity == Severity::Error) {
        Some(error) => Err(error.message),
        None => Ok(parsed.configuration.unwrap()),
    }
}

#[test]
fn database_on_a_volume_loses_no_commit_and_waits_for_deadtime() {
    let configuration = parse("volume::data mariadb", "").unwrap();
    assert_eq!(configuration.groups[0].unreplicated_databases().count(), 0);
    assert!(configuration.core.groups[0].has_data);
    assert_eq!(
        ceiling(&configuration.safeguards(), &Default::default()).level(),
        4
    );
}

#[test]
fn mirror_leaves_out_the_directories_of_the_volume() {
    let configuration =
        parse("volume::data mirror::/srv/shop", "#@ mirror: exclude=*.tmp").unwrap();
    let mirror = &configuration.groups[0].resources[1];
    assert_eq!(
        mirror.options.exclude.as_deref(),
        Some("*.tmp,/srv/shop/uploads")
    );
}

#[test]
fn nodes_compare_the_directories_but_a_new_one_keeps_the_write_grant() {
    let [before, after] =
        ["", "#@ volume: sync=/srv"].map(|more| parse("volume::data", more).unwrap().core);
    assert_ne!(before.digest, after.digest);
    assert_eq!(before.groups[0].replica, after.groups[0].replica);
}

#[test]
fn volume_that_cannot_work_is_refused() {
    let second = "dracofeu volume::mail\n#@ volume: device=/dev/sdc sync=/var/mail";
    assert!(parse("volume::data", &format!("{second} port=7789")).is_ok());
    assert!(parse("volume::data mariadb", "#@? mariadb: port=80").is_ok());

    for (line, more, cause) in [
        ("volume::/dev/sdb", "", "needs a name"),
        ("volume::data", "dracofeu volume::mail", "needs a device"),
        ("volume::data", second, "two volumes use port 7788"),
        (
            "volume::data",
            "#@ volume: device=/dev/sdb,nobody=/dev/sdc",
            "not in ha.cf",
        ),
        (
            "volume::data",
            "#@ volume: sync=/var/lib",
            "is inside /var/lib,",
        ),
        (
            "volume::data",
            "#@ volume: sync=/srv/../etc",
            "invalid setting",
        ),
        ("volume::data", "#@ volume: sync=/srv/*", "invalid setting"),
        ("volume::data", "#@ volume: port=10878", "invalid setting"),
        ("volume::data mirror::/var/lib/mysql/a", "", "is inside"),
        (
            "volume::data compose::/srv/shop",
            "#@ volume: sync=/srv",
            "the standby needs",
        ),
        ("mariadb volume::data", "", "starts first"),
        ("volume::data mariadb", "#@ mariadb: warm=yes", "it is warm"),
        ("volume::data mariadb", "#@ mariadb: sync=/srv", "unknown"),
    ] {
        let error = parse(line, more).err().unwrap_or_default();
        assert!(error.contains(cause), "{line} {more}: {error}");
    }
}
