//! A quorum that is half broken: either the next failover works, or `status` says beforehand that it will not.

use super::directories::nas;
use super::{THIRD, TIMES, assert_no_split_brain, reload_periodically, says, shows, split, three, witnessed};
use crate::pair::{TestNode, TestPair};
use std::time::Instant;
use systole_lab::LabProcess;

const DEAF: &str = "nft 'add table inet deaf; add chain inet deaf in { type filter hook input priority 0; policy drop; }; \
                    add rule inet deaf in iif lo accept'";

fn with_machine() -> (TestPair, TestNode) {
    witnessed(TIMES, &format!("#@ witness pi {THIRD}"))
}

fn with_directory() -> (TestPair, TestNode, LabProcess) {
    let (mut pair, pi) = three(super::STORE_TIMES, &format!("#@ witness ssh:ha@{THIRD}/shop"));
    let sshd = nas(&pair, &pi);
    pair.both().into_iter().for_each(|member| says(member, &["witness", "setup"], 0, ""));
    pair.up();
    wait_until_verified(&pair);
    (pair, pi, sshd)
}

/// A released version reports no evidence, so for that the rule must do.
pub fn wait_until_verified(pair: &TestPair) {
    reload_periodically(pair, "majority");
    let is_healthy = |member: &TestNode| {
        let status = crate::support::control_socket::status(&member.node);
        status["voices"]["rule"] == "majority"
            && status.get("safeguards").is_none_or(|all| all[0]["result"] == "healthy")
    };
    pair.wait("the evidence for the witness", |pair| Ok(pair.both().into_iter().all(is_healthy)));
}

#[test]
fn a_directory_that_is_restored_from_a_backup_is_repaired_before_it_counts_again() {
    let (pair, pi, _sshd) = with_directory();
    pi.sh("mkdir /var/ha/backup; cp -a /var/ha/shop/mark.* /var/ha/shop/right.009000000000.* /var/ha/backup; chown 4000 /var/ha/backup");
    split(&pair, true);
    pair.wait("numbers of the lease", |_| Ok(pi.sh("ls /var/ha/shop").contains("000000000003\n")));
    pair.wait("beta to say why it waits", |pair| Ok(pair.beta.why().contains("still sees it")));
    split(&pair, false);
    pair.both_active();
    wait_until_verified(&pair);

    let from = Instant::now();
    pi.sh("cd /var/ha; mv shop lost; mv -T backup shop || { rm -r shop; mv -T backup shop; }");
    pair.wait("the warning", |pair| {
        Ok(pair.both().iter().any(|member| member.daemon_log().contains("has lost writes")))
    });
    wait_until_verified(&pair);
    pair.undisturbed("alpha", from);
    assert_no_split_brain(&pair);
}

#[test]
fn a_node_that_cannot_reach_the_active_one_says_where_the_service_runs() {
    let (pair, _pi) = with_machine();
    split(&pair, true);
    shows(&pair, &pair.beta, 1, "runs on alpha, which this node cannot reach; the witness pi still sees alpha");
}

#[test]
fn the_standby_takes_over_from_an_active_node_that_hears_nothing() {
    let (pair, _pi) = with_machine();
    let from = Instant::now();
    pair.alpha.sh(DEAF);
    pair.page("beta", from);
    pair.alpha.sh("nft delete table inet deaf");
    pair.both_active();
    pair.settled("beta");
    pair.never_two(from);
}

#[test]
fn a_standby_that_shuts_down_leaves_a_service_that_needs_no_witness() {
    let (mut pair, mut pi) = with_machine();
    let from = Instant::now();
    pair.beta.stop();
    shows(&pair, &pair.alpha, 1, "node beta was shut down");
    pi.power_cut();
    shows(&pair, &pair.alpha, 1, "the witness pi is not usable");
    pair.undisturbed("alpha", from);
}

#[test]
fn two_nodes_stay_a_pair_until_the_third_is_heard() {
    let (mut pair, _pi) = three(TIMES, "");
    pair.up();
    pair.edit(|text| format!("{text}node pi\n"));
    for side in systole_lab::PairSide::BOTH {
        says(pair.at(side), &["reload", "--no-wait"], 0, "");
        pair.wait("its end", |pair| Ok(pair.at(side).alive().is_err()));
        pair.at_mut(side).start();
        pair.both_active();
        pair.settled("alpha");
    }
    shows(&pair, &pair.beta, 1, "pi has never joined the cluster, so the other two nodes act as a pair");
    let cut = pair.alpha.power_cut();
    pair.page("beta", cut);
}
