//! Tests for the settings of a replicated volume.

use crate::replicas::parse_group;
use systole_config::data_map::Carrier;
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
    assert!(configuration.core.groups[0].has_data);
    assert_eq!(
        ceiling(&configuration.safeguards(), &Default::default()).level(),
        4
    );
}

#[test]
fn database_is_carried_only_by_what_holds_its_directory() {
    let share = "Filesystem::nas:/db::/mnt/db::nfs";
    let bind = "Filesystem::/srv/shop/uploads/db::/mnt/db::none::bind";
    let drbd = "drbd::r0 Filesystem::/dev/drbd0::/mnt/db::ext4";
    for (more, directory, carrier, is_safe) in [
        ("", Some("/var/lib/mysql"), Carrier::Volume, true),
        ("", Some("/var/lib/mysql2"), Carrier::Nothing, false),
        ("", None, Carrier::Unverified, true),
        ("mirror::/srv", Some("/srv/db"), Carrier::Mirror, false),
        (
            "mirror::/srv",
            Some("/srv/shop/uploads/db"),
            Carrier::Volume,
            false,
        ),
        (share, Some("/mnt/db/a"), Carrier::Share, false),
        (bind, Some("/mnt/db"), Carrier::Volume, true),
        (drbd, Some("/mnt/db"), Carrier::ReplicatedDisk, true),
        (drbd, Some("/mnt/other"), Carrier::Nothing, false),
    ] {
        let mut configuration = parse(&format!("volume::data {more} mariadb"), "").unwrap();
        let known = directory.map(|it| ("mariadb".to_owned(), vec![it.into()]));
        configuration.database_directories.0.extend(known);

        let database = configuration
            .data_map(&configuration.groups[0])
            .pop()
            .unwrap();
        let level = ceiling(&configuration.safeguards(), &Default::default()).level();
        assert_eq!(
            (database.carrier, level == 4),
            (carrier, is_safe),
            "{more} {directory:?}"
        );
    }
}

#[test]
fn repeated_lists_add_up_and_refuse_nothing() {
    for (more, expected, warns) in [
        ("buffered=/a", "/srv/shop/uploads /var/lib/mysql /a", false),
        (
            "sync=/a,/b sync=/c",
            "/srv/shop/uploads /a /b /c /var/lib/mysql",
            false,
        ),
        ("sync=/srv", "/srv /var/lib/mysql", false),
        (
            "sync=/var/lib/mysql buffered=/a",
            "/srv/shop/uploads /var/lib/mysql /a",
            false,
        ),
        (
            "sync=/srv/shop/uploads/a",
            "/srv/shop/uploads/a /var/lib/mysql",
            true,
        ),
    ] {
        let parsed = parse_group(
            WITNESS,
            &format!("volume::data\n{SETTINGS}\n#@ volume: {more}"),
        );
        let configuration = parsed.configuration.unwrap();
        let volume = &configuration.groups[0].resources[0].options.volume;
        assert_eq!(
            Vec::from_iter(volume.directories().cloned()).join(" "),
            expected
        );
        let has_warning = parsed.diagnostics.iter().any(|it| it.code == "given-twice");
        assert_eq!(has_warning, warns, "{more}");
    }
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
