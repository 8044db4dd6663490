//! The Debian package that the tests install.

use crate::support::once::{fingerprint, made_once};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The package's file name in the manual.
pub const PACKAGE: &str = "systole.deb";

const PACKAGING: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../packaging");
const BUILD: &str = r#"set -eu
        mkdir -p "$1/DEBIAN" "$1/usr/bin" "$1/usr/sbin" "$1/lib/systemd/system"
        strip -o "$1/usr/bin/systole" "$2"
        strip -o "$1/usr/sbin/systoled" "$7"
        cp "$3"/*.service "$1/lib/systemd/system/"
        install -D -m 644 "$3/logind.conf" "$1/usr/lib/systemd/logind.conf.d/zz-systole.conf"
        install -D -m 755 -t "$1/usr/lib/systole/resource.d" "$3"/resource.d/*
        strip -o "$1/usr/lib/systole/systole-replica" "$6"
        [ ! -e "$2-rehearse" ] || strip -o "$1/usr/lib/systole/systole-rehearse" "$2-rehearse"
        install -m 755 "$3"/hooks/* "$1/DEBIAN/"
        printf 'Package: systole\nVersion: %s\nArchitecture: amd64\nMaintainer: test <test@localhost>\nDescription: test\n' "$5" \
            >"$1/DEBIAN/control"
        dpkg-deb -Znone --root-owner-group --build "$1" "$4""#;

/// Returns a package of the programs under test, with the units and scripts of the released
/// package. All tests share the file.
pub fn shared_package(version: &str) -> PathBuf {
    // A benchmark names an optimised build.
    let measured = std::env::var_os("SYSTOLE_PROGRAM").map(PathBuf::from);
    let [systole, systoled, driver] = match measured {
        Some(program) => {
            ["systole", "systoled", "systole-replica"].map(|name| program.with_file_name(name))
        }
        None => [
            env!("CARGO_BIN_EXE_systole").into(),
            crate::support::systoled(),
            crate::postgresql::driver(),
        ],
    };
    let programs = [&*systole, &systoled, &driver];
    let inputs = [
        BUILD,
        &fingerprint(&programs),
        &fingerprint(&[PACKAGING, env!("CARGO_BIN_EXE_systole-rehearse")].map(Path::new)),
    ]
    .concat();
    made_once(&format!("systole_{version}.deb"), &inputs, |package| {
        build(programs, version, package);
    })
}

/// Copies the [`shared_package`] into a directory.
pub fn package(directory: &Path, version: &str) {
    std::fs::create_dir_all(directory).unwrap();
    std::fs::copy(shared_package(version), directory.join(PACKAGE)).unwrap();
}

/// Like [`package`], for the programs of any build. Returns the file.
pub fn package_of(programs: [&Path; 3], directory: &Path, version: &str) -> PathBuf {
    std::fs::create_dir_all(directory).unwrap();
    let package = directory.join(PACKAGE);
    build(programs, version, &package);
    package
}

fn build([systole, systoled, driver]: [&Path; 3], version: &str, package: &Path) {
    let scratch = tempfile::tempdir().unwrap();
    let mut command = Command::new("sh");
    command
        .args(["-c", BUILD, "sh"])
        .arg(scratch.path().join("root"))
        .arg(systole)
        .arg(PACKAGING)
        .arg(package)
        .arg(version)
        .arg(driver)
        .arg(systoled);
    let made = command.output().unwrap();
    assert!(
        made.status.success(),
        "strip and dpkg-deb are needed: {made:?}"
    );
}

#[test]
fn needrestart_spares_only_a_replicated_database() {
    systole_lab::require_program("perl");
    let haresources = tempfile::NamedTempFile::new().unwrap();
    let settings = std::fs::read_to_string(format!("{PACKAGING}/needrestart.conf")).unwrap();
    let settings = settings.replace(
        "/etc/ha.d/haresources",
        haresources.path().to_str().unwrap(),
    );
    let program = format!(
        "use strict; my %nrconf; {settings}
         for my $unit (@ARGV) {{ print qq($unit ) if grep {{ $unit =~ /$_/ }} keys %{{$nrconf{{override_rc}}}} }}"
    );

    for (line, spared) in [
        ("alpha mariadb # mariadb-replica", "systoled "),
        ("alpha mariadb-replica nginx", "systoled mariadb.service "),
        (
            "alpha postgresql-replica::15",
            "systoled postgresql@15-main ",
        ),
    ] {
        std::fs::write(haresources.path(), line).unwrap();
        let output = Command::new("perl")
            .args(["-e", &program, "systoled", "nginx"])
            .args(["mariadb.service", "postgresql@15-main"])
            .output()
            .unwrap();
        assert_eq!(output.stdout, spared.as_bytes(), "{line}: {output:?}");
    }
}
