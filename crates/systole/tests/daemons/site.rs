//! A whole web site under systemd: Debian's WordPress, Apache and MariaDB, set up as
//! docs/php-site.md describes.

mod accidents;
mod audit;
mod chaos;
mod compose;
mod fault;
pub mod fixture;
mod idle;
mod rented;
pub mod server;
mod twin;
mod upgrade;
mod visitors;

use audit::{Audit, Loss};
use fault::{NodeRole, SiteFault};
use fixture::{WebSite, section, wait, wait_for_posts};
use std::time::Instant;

/// Returns the number of visits in the client's PHP session. Uses HTTPS, and accepts only alpha's
/// certificate.
fn visit(site: &WebSite, address: &str) -> String {
    site.on_client(&format!(
        "curl -sS -b cookies -c cookies --cacert nas/fullchain.pem --resolve blog.example.com:443:{address} \
         https://blog.example.com/visits.php 2>&1"
    ))
}

#[track_caller]
fn assert_only_active_node_runs(site: &WebSite, unit: &str) {
    let active = site.active();
    for (node, server) in site.servers.iter().enumerate() {
        assert_eq!(
            server.attempt(&format!("systemctl is-active {unit}")).0,
            node == active,
            "{unit}"
        );
    }
}

#[test]
fn setup_takes_six_commands() {
    let commands = |text: &str| {
        text.replace("\\\n", "")
            .trim()
            .split(['\n', ';', '&', '|'])
            .count()
    };
    assert_eq!(
        section("Set up")
            .iter()
            .map(|block| block.on.len() * commands(&block.text))
            .sum::<usize>(),
        6
    );
}

#[test]
fn php_site_guide_works_and_survives_a_power_cut() {
    let mut site = WebSite::single_server();
    site.servers[0].sh("cp /etc/letsencrypt/live/blog.example.com/fullchain.pem /mnt/nas");
    assert_eq!(visit(&site, "192.168.1.1"), "1");
    let apache = || site.servers[0].sh("systemctl show -p InvocationID -p ActiveState apache2");
    let before = apache();
    site.follow("Set up");
    site.wait_until_fine();
    assert_eq!(apache(), before, "the setup must not restart Apache");
    let visitors = site.start_visitors();
    let mut audit = Audit::default();

    site.follow("Test");
    assert_eq!(site.active(), 1);
    assert_eq!(visit(&site, "192.168.1.236"), "2");
    let visited = Instant::now();
    wait_for_posts(&visitors);
    site.wait_until_fine();
    assert_eq!(audit.check(&site, &visitors, None), []);

    site.follow("Cron jobs");
    site.wait_until_fine();
    site.servers[1].sh("systemctl start --wait blog-cron.service");
    for server in &site.servers {
        server.sh("sync -f /");
    }

    wait("a pass after the visit", || site.mirrored_until() > visited);
    let (_, failure) = SiteFault::PowerCut.run(NodeRole::Active, &mut site, &visitors);
    assert_eq!(site.active(), 0);
    assert_eq!(visit(&site, "192.168.1.236"), "3");
    audit.check(&site, &visitors, failure.as_ref());
    assert_eq!(audit.violations(), []);
    for unit in ["apache2", "certbot.timer", "blog-cron.timer"] {
        assert_only_active_node_runs(&site, unit);
    }

    switchover_needs_every_file(&site);
    audit.check(&site, &visitors, None);
    assert_eq!(audit.violations(), []);
}

/// Moves the site from alpha while beta's rsync waits for a file to be deleted, as it would for a
/// slow link.
fn switchover_needs_every_file(site: &WebSite) {
    let [alpha, beta] = &site.servers;
    site.wait_until_fine();
    beta.sh(r#"touch /run/slow; cp /usr/bin/rsync /usr/bin/rsync.real
        printf '#!/bin/sh\nwhile [ -e /run/slow ]; do sleep 0.1; done; exec rsync.real "$@"' >slow
        chmod +x slow; mv slow /usr/bin/rsync"#);
    alpha.sh("echo new >/etc/letsencrypt/late");

    let (moved, output) = alpha.attempt("systole standby --force");
    assert!(
        !moved && output.contains("did not finish the final pass"),
        "{output}"
    );
    assert_eq!(site.active(), 0);

    wait("the database's replica", || {
        beta.status()["groups"][0]["copy"]["complete"] == true
    });
    alpha.sh("(set +e; systole standby; echo \"exit status $?\") >/run/move 2>&1 &");
    let screen = || std::fs::read_to_string(alpha.path("/run/move")).unwrap_or_default();
    wait("the progress", || {
        screen().contains("the mirror is catching up") || screen().contains("exit status")
    });
    assert_only_active_node_runs(site, "apache2");

    beta.sh("rm /run/slow");
    wait("the move", || screen().contains("exit status"));
    assert!(screen().ends_with("exit status 0\n"), "{}", screen());
    assert_eq!(beta.sh("cat /etc/letsencrypt/late"), "new");
    site.wait_until_fine();
}

#[test]
fn backup_restores_what_was_deleted_and_leave_keeps_it() {
    let site = WebSite::single_server();
    site.follow("Set up");
    let mut visitors = site.start_visitors();
    site.follow("Test");
    visitors.stop();
    site.wait_until_fine();
    site.follow("Backups");

    let beta = &site.servers[1];
    beta.sh("mariadb wordpress -e 'DELETE FROM wp_comments'; rm /var/lib/wordpress/wp-content/uploads/post*");
    let losses = Audit::default().check(&site, &visitors, None);
    assert!(
        losses.contains(&Loss::Row) && losses.contains(&Loss::WithoutFailover),
        "{losses:?}"
    );
    let deleted = Instant::now();
    wait("the standby to delete the files", || {
        site.mirrored_until() > deleted
    });

    beta.sh("mariadb </mnt/nas/blog-*.sql; tar -C / -xf /mnt/nas/blog-*.tar.gz");
    site.wait_until_fine();
    assert_eq!(Audit::default().check(&site, &visitors, None), []);

    // A restart of MariaDB would fail, so `leave` must stop short of it.
    let typo = "/etc/mysql/conf.d/typo.cnf";
    site.servers[0].sh("systole leave");
    let (has_left, output) = beta.attempt(&format!(
        "printf '[mariadbd]\\nnonsense=1\\n' >{typo}; systole leave"
    ));
    assert!(!has_left && output.contains("nonsense"), "{output}");
    beta.sh(&format!("rm {typo}; mariadb -e 'SELECT 1'"));

    site.follow("Back to one server");
    wait_for_posts(&site.start_visitors());
    for server in &site.servers {
        server.sh("systemctl is-enabled apache2; ! grep -rs systole ~root/.ssh /etc/systemd/system/mariadb.service.d");
    }
}
