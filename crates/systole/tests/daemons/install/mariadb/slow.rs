//! Replicas that receive or apply too slowly.

use super::with_pair;

const TOO_SLOW: &str = "has held commits up";
const FLAG: &str = "/run/systole-mariadb/too-slow";

#[test]
fn slow_replica_is_given_up_for_a_while_and_a_late_one_gets_an_estimate() {
    with_pair(|alpha, beta| {
        // Only what this server sends is slow. Each statement arrives as an event of its own.
        alpha.sh(
            "tc qdisc add dev eth0 root handle 1: htb
            tc class add dev eth0 parent 1: classid 1:1 htb rate 800kbit
            tc filter add dev eth0 parent 1: protocol ip u32 match ip sport 3307 0xffff flowid 1:1
            { echo 'BEGIN;'; seq -f 'INSERT INTO orders VALUES (%g, SPACE(10000));' 2000; echo 'COMMIT;'; } >large
            (mariadb shop <large && touch confirmed) &>/dev/null &",
        );
        assert!(alpha.shows(TOO_SLOW).ends_with("unknown"));
        alpha.sh(&format!(
            "test ! -e confirmed; test -e {FLAG}; driver alone"
        ));
        alpha.until("test -e confirmed", "");

        alpha.sh("tc qdisc del dev eth0 root");
        beta.until("sql 'SELECT COUNT(*) FROM orders'", "2000");
        let pausing = alpha.until(&format!("touch {FLAG}; driver fit"), TOO_SLOW);
        assert!(pausing.ends_with("unknown"));
        alpha.sh(&format!("touch -d '1 minute ago' {FLAG}"));
        alpha.shows("\nbehind ");
        alpha.synchronize();

        beta.sql(
            "SET GLOBAL slave_run_triggers_for_rbr = YES, SESSION sql_log_bin = 0;
            CREATE TRIGGER slow AFTER DELETE ON orders FOR EACH ROW SET @slept = SLEEP(0.3)",
        );
        alpha.sh(
            "{ echo 'SET timestamp = UNIX_TIMESTAMP() - 60;'; seq -f 'DELETE FROM orders WHERE id = %g;' 600; } | mariadb shop",
        );
        beta.shows("s late; a failover would wait about ");
    });
}
