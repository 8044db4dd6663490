//! Sites with MariaDB and the mirror: one that a release has set up is upgraded node by node, and
//! the guide of a release is typed with the current package.

use super::audit::Audit;
use super::fixture::{WebSite, rotate_key, section_of, wait, wait_for_posts};
use super::server::Server;
use crate::upgrade::manual::ReleasedManual;
use std::path::Path;
use std::process::Command;

const PROGRAMS: &str = "/usr/bin/systole /usr/sbin/systoled /usr/lib/systole/systole-replica";
/// A file of the database and one of the mirror, which only a new copy replaces.
const UNCHANGING_FILES: &str = "/var/lib/mysql/ibdata1 /var/www/visits.php";

/// Installs the released programs, and diverts those of the current package.
pub fn install_release(server: &Server, systole: &Path) {
    server.sh(&format!(
        "for program in {PROGRAMS}; do dpkg-divert --local --rename $program; done
        mkdir -p /usr/lib/systole; ln -s ../bin/systole /usr/sbin/systoled"
    ));

    for (name, directory) in [
        ("systole", "/usr/bin"),
        ("systole-replica", "/usr/lib/systole"),
    ] {
        let mut install = Command::new("install");
        install
            .arg("--strip")
            .arg(systole.with_file_name(name))
            .arg(server.path(directory));
        assert!(install.status().unwrap().success());
    }
}

/// Replaces the released programs by the current ones, and restarts the daemon.
pub fn upgrade(server: &Server) {
    assert!(
        !server
            .sh("systole --version")
            .contains(env!("CARGO_PKG_VERSION"))
    );
    server.sh(&format!(
        "for program in {PROGRAMS}; do mv $program.distrib $program; done; systole restart"
    ));
}

/// Types one section of a release's PHP guide.
fn follow_released_guide(site: &WebSite, commit: &str, heading: &str) {
    let page = ReleasedManual::of(commit).page("docs/php-site.md");
    site.type_blocks(&section_of(&page, heading));
}

#[test]
#[ignore = "make upgrade"]
fn a_site_of_0_4_moves_both_ways_during_its_upgrade_and_loses_nothing() {
    upgrade_site("8a692433");
}

#[test]
#[ignore = "make upgrade"]
fn a_site_of_0_5_moves_both_ways_during_its_upgrade_and_loses_nothing() {
    upgrade_site("4cc5a136");
}

#[test]
#[ignore = "make test-full"]
fn a_site_of_0_6_moves_both_ways_during_its_upgrade_and_loses_nothing() {
    upgrade_site("daee8445");
}

#[test]
#[ignore = "make upgrade"]
fn php_site_guide_of_0_4_works() {
    let site = WebSite::single_server();
    for heading in ["Set up", "Test", "Cron jobs", "Backups"] {
        follow_released_guide(&site, "8a692433", heading);
        site.wait_until_fine();
    }
    assert_eq!(site.active(), 1);
    site.servers[1].sh("systemctl is-active blog-cron.timer");
}

fn upgrade_site(commit: &str) {
    let release = crate::upgrade::release(commit);
    let site = WebSite::single_server();
    for server in &site.servers {
        install_release(server, Path::new(&release));
    }
    follow_released_guide(&site, commit, "Set up");
    site.wait_until_fine();
    let visitors = site.start_visitors();
    let [alpha, beta] = &site.servers;
    let files =
        || [alpha, beta].map(|server| server.sh(&format!("stat -c '%i %w' {UNCHANGING_FILES}")));
    let files_before = files();

    upgrade(beta);
    wait("a report without a position that would be outdated", || {
        let (_, report) = beta.attempt("/usr/lib/systole/resource.d/mariadb-replica fit 2>&1");
        report.contains("identity:") && !report.contains("position:")
    });
    // The released node would derive other passwords from a marked key.
    assert!(!rotate_key([beta, alpha]).starts_with("5e9a4a7e"));
    for (source, target) in [(alpha, 1), (beta, 0)] {
        site.wait_until_fine();
        source.sh("systole standby");
        assert_eq!(site.active(), target);
        wait_for_posts(&visitors);
    }

    site.wait_until_fine();
    upgrade(alpha);
    wait_for_posts(&visitors);
    site.wait_until_fine();
    assert_eq!(Audit::default().check(&site, &visitors, None), []);
    assert_eq!(files(), files_before, "the data were copied again");
}
