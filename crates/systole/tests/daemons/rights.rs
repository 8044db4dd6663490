//! What unprivileged users gain through Systole, on a pair with both databases, the mirror and the
//! status page. Systole's files, sockets and locks are discovered, and each access is really tried.

mod access;
mod intended;
mod pair;
mod secrets;

use pair::AuditedPair;

#[test]
fn local_users_gain_only_the_intended_access() {
    let mut pair = AuditedPair::install();
    pair.set_up();
    pair.rotate_key();
    pair.steer_inventory();
    pair.move_and_fail();
    pair.survey("running");
    pair.operate_while_users_hold_locks();
    pair.collect_outputs();
    pair.stop();
    pair.survey("stopped");

    let faults = intended::compare(&pair.accesses());
    assert!(faults.is_empty(), "\n{}", faults.join("\n"));
}
