//! Upgrades a PostgreSQL pair of each release under writes. site/upgrade.rs covers MariaDB and the mirror.

use super::shop::{Shop, Store};
use crate::site::upgrade::{install_release, upgrade};
use std::path::Path;

#[test]
#[ignore = "make upgrade"]
fn postgresql_of_0_4_is_upgraded_without_a_copy() {
    upgrade_under_writes("8a692433");
}

#[test]
#[ignore = "make upgrade"]
fn postgresql_of_0_5_is_upgraded_without_a_copy() {
    upgrade_under_writes("4cc5a136");
}

#[test]
#[ignore = "make upgrade"]
fn postgresql_of_0_6_is_upgraded_without_a_copy() {
    upgrade_under_writes("daee8445");
}

fn upgrade_under_writes(commit: &str) {
    let release = crate::upgrade::release(commit);
    let mut shop = Shop::open_with(Store::PostgreSql, |server| {
        install_release(server, Path::new(&release));
    });
    let directories_before = data_directories(&shop);

    upgrade(&shop.site.servers[1]);
    for source in 0..2 {
        shop.wait_for_orders();
        shop.site.wait_until_fine();
        shop.site.servers[source].sh("systole standby");
        assert_eq!(shop.site.active(), 1 - source);
    }
    shop.site.wait_until_fine();
    upgrade(&shop.site.servers[0]);
    shop.wait_for_orders();
    shop.site.wait_until_fine();
    assert_eq!(
        data_directories(&shop),
        directories_before,
        "a base backup was taken"
    );

    shop.site.power_cut(0);
    shop.wait_for_orders();
    let confirmed = shop.confirmed();
    assert_eq!(confirmed.difference(&shop.served(1)).next(), None);
}

fn data_directories(shop: &Shop) -> Vec<String> {
    let identify = "stat -c '%i %w' /var/lib/postgresql/*/main";
    shop.site.servers.iter().map(|it| it.sh(identify)).collect()
}
