//! A copy changes no value, and a comparison finds one that has changed.

use super::{DRIVER, MariaNode, with_servers};

const TABLES: &str = r#"
    CREATE TABLE kinds (id INT AUTO_INCREMENT PRIMARY KEY, f FLOAT, scaled FLOAT(12,3), d DOUBLE, n DECIMAL(30,9),
        bits BIT(9), bytes BLOB, latin TEXT CHARSET latin1, wide TEXT CHARSET utf16, e ENUM('2','1'), s SET('a','b'),
        stamp TIMESTAMP(6) NULL, day DATE, span TIME(3), y YEAR, j JSON, place POINT, u UUID, ip INET6,
        hidden FLOAT INVISIBLE, twice DOUBLE AS (f * 2) STORED);
    INSERT INTO kinds VALUES (1, 12345.67, 1234567.891, PI(), 1 / 3, 257, x'00ff275c', _latin1 x'e9275c', _utf16 x'd83dde00',
        '1', 'a,b', NOW(6), '0000-00-00', '-1:2:3.4', 0, '{"a": 1}', POINT(0, 2), UUID(), '::1', DEFAULT);
    INSERT INTO kinds (id, f, hidden) VALUES (2, 3.4028234e38, 1.2345678e-30), (99, 0, 0);
    UPDATE kinds SET id = 0 WHERE id = 2; DELETE FROM kinds WHERE id = 99;
    CREATE TRIGGER spoil BEFORE INSERT ON kinds FOR EACH ROW SET NEW.f = 0;
    CREATE TABLE `a``b` (kind INT REFERENCES kinds (id) ON DELETE CASCADE, f FLOAT);
    INSERT INTO `a``b` VALUES (1, 1234567), (1, 1234567);
    CREATE TABLE past (id INT PRIMARY KEY, f FLOAT) WITH SYSTEM VERSIONING;
    INSERT INTO past VALUES (1, 1234567); UPDATE past SET f = f + 1;
    CREATE TABLE words (word VARCHAR(9) COLLATE utf8mb4_unicode_ci PRIMARY KEY, n INT) SELECT seq AS word, 0 AS n FROM seq_1_to_10100"#;
const VALUES: &str = "SELECT *, f + 0e0, hidden + 0e0 FROM kinds; SHOW CREATE TABLE kinds; SELECT f + 0e0 FROM `a``b`;
    SELECT f + 0e0, row_start, row_end FROM past FOR SYSTEM_TIME ALL;
    SELECT trigger_name FROM information_schema.triggers WHERE trigger_schema = 'shop'";

#[test]
fn a_copy_under_load_is_exact_and_a_changed_row_is_found() {
    with_servers(|_, alpha, beta| {
        alpha.sql(TABLES);
        alpha.sh("driver setup; driver start; driver alone
            (while [ ! -e enough ]; do echo 'UPDATE `a``b` SET f = f + 1;'; sleep 0.1; done | mariadb shop; touch ended) &>/dev/null &");
        beta.expect(
            "mv /usr/bin/mariadb-backup .; driver setup; mv mariadb-backup /usr/bin",
            0,
            "falling back to a dump",
        );
        alpha.synchronize();
        let (_, under_load) = beta.attempt("driver verify");
        assert!(!under_load.contains("differ"), "{under_load}");

        alpha.until("touch enough; test -e ended", "");
        beta.expect("driver verify", 0, "All 5 tables are equal");
        assert_eq!(beta.sql(VALUES), alpha.sql(VALUES));
        assert!(!beta.sh("driver check").contains("skipped"));
        alpha.expect("driver verify", 1, "Run this on the standby");

        differences_are_reported_until_a_rebuild(beta);
    });
}

fn differences_are_reported_until_a_rebuild(beta: MariaNode<'_>) {
    beta.sql("SET sql_log_bin = 0; UPDATE past SET f = 1234570; DROP TABLE orders; DROP TRIGGER spoil; UPDATE words SET n = NULL WHERE word = '9999'");
    beta.expect(
        "driver verify",
        1,
        "standby: shop.kinds, shop.orders, shop.past, shop.words",
    );
    beta.shows("risk: tables differ");

    beta.sh("driver rebuild");
    beta.peer().sh("driver alone; driver fit");
    beta.expect("driver rejoin", 0, "preparing the copy");
    assert_eq!(beta.sql(VALUES), beta.peer().sql(VALUES));
    assert!(!beta.shows("\ncomplete").contains("tables differ"));

    // On a busy machine the background job may give a table up, and then names it too.
    beta.sql("SET sql_log_bin = 0; DELETE FROM past");
    beta.sh("touch -d yesterday $DATA/.systole/data.replica");
    beta.shows("shop.past");
}

#[test]
#[ignore = "make upgrade"]
fn an_upgraded_standby_finds_and_repairs_what_version_0_4_has_rounded() {
    with_servers(|fixture, alpha, beta| {
        alpha.sql("CREATE TABLE prices (id INT PRIMARY KEY, f FLOAT); INSERT INTO prices VALUES (1, 1234567)");
        for node in [alpha, beta] {
            node.install_release(fixture, "8a692433");
            node.sh("driver setup");
        }
        alpha.sh("driver start");
        alpha.synchronize();

        beta.sh(&format!("mv current {DRIVER}"));
        beta.shows("note: Systole has updated");
        beta.expect("driver verify", 1, "on the standby: shop.prices");
        beta.sh("driver rebuild");
        beta.rejoin(true, false);
        beta.sh("driver verify");

        alpha.sh("driver stop");
        beta.promote();
        assert_eq!(beta.sql("SELECT f + 0e0 FROM prices"), "1234567");
        beta.sql("INSERT INTO orders SELECT seq, SPACE(4000) FROM seq_1_to_300");
        alpha.rejoin(false, false);
        beta.shows("only when the standby is upgraded");

        let primary = beta.sh("systemctl show -p MainPID mariadb");
        alpha.sh(&format!("mv current {DRIVER}"));
        alpha.shows("\nunknown");
        alpha.rejoin(false, false);
        beta.until("driver fit; sql 'SHOW CREATE USER systole'", "ACCOUNT LOCK");
        alpha.assert_narrow_admission();
        assert_eq!(beta.sh("systemctl show -p MainPID mariadb"), primary);

        // A server has its certificate from its next start.
        beta.sh("driver stop");
        alpha.promote();
        beta.rejoin(false, false);
        beta.assert_verified();
    });
}
