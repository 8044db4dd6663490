//! What somebody is told who is woken at night: by how it stands, once, and by one of the two machines.
//! Not here: the history and the drill (night.rs), ways that do not take a notice (hands/notices/tests.rs).
use crate::pair::{HARESOURCES, MEDIA, Member, Pair, pair_over, signal};
use rustix::process::Signal;
use std::time::Duration;

/// Each notice ends with a line that no notice has.
const SCRIPT: &str = "#!/bin/sh\nprintf '%s\\n===\\n' \"$HA_TEXT\" >>/var/notices\n";

pub fn notices(member: &Member) -> Vec<String> {
    let text = std::fs::read_to_string(member.node.disk("/var").join("notices")).unwrap_or_default();
    text.split("===\n").filter(|notice| !notice.is_empty()).map(str::to_owned).collect()
}

/// The first lines of all notices, those of alpha first.
fn titles(pair: &Pair) -> Vec<String> {
    let all = [notices(&pair.alpha), notices(&pair.beta)].concat();
    all.iter().map(|notice| notice.lines().next().unwrap().to_owned()).collect()
}

/// A pair that runs, with one group that people call shop; nothing was told yet.
fn shop(media: &str, failback: &str) -> Pair {
    let mut pair = pair_over(media, failback, &format!("{HARESOURCES}#@ name=shop\n"));
    pair.up();
    pair.write("rc.d/notice", SCRIPT, 0o755);
    pair
}

/// Apache starts there no more; one that runs goes on.
fn spoil(member: &Member) {
    let spoilt = member.node.sh("echo NoSuchWord >>/etc/apache2/apache2.conf").unwrap();
    assert_eq!(spoilt.code(), Some(0), "{}", spoilt.err);
}

fn mend(member: &Member) {
    member.node.sh("sed -i /NoSuchWord/d /etc/apache2/apache2.conf").unwrap().ok("sed").unwrap();
}

/// The last notice in whose first line these words stand.
fn told(pair: &Pair, title: &str) -> String {
    let found = |pair: &Pair| {
        let all = [notices(&pair.alpha), notices(&pair.beta)].concat();
        all.into_iter().rev().find(|notice| notice.lines().next().unwrap().contains(title))
    };
    pair.wait(title, |pair| Ok(found(pair).is_some()));
    let notice = found(pair).unwrap();
    println!("{notice}");
    notice
}

#[test]
fn who_is_woken_reads_first_that_the_shop_is_down() {
    let mut pair = shop(MEDIA, "off");
    spoil(&pair.beta);
    pair.alpha.power_cut();
    let notice = told(&pair, "shop is down: alpha is dead, and beta cannot start it");
    assert!(notice.contains("Invalid command 'NoSuchWord'") && !notice.contains("IPaddr2::"), "{notice}");
}

#[test]
fn a_standby_that_could_not_start_the_shop_is_found_by_day() {
    let pair = shop(MEDIA, "off");
    assert_eq!(pair.beta.systole(&["status"]).code(), Some(0));
    spoil(&pair.beta);
    let notice = told(&pair, "beta: apache2 of shop could not be started here, should this node have to take over: ");
    assert!(notice.contains("Invalid command 'NoSuchWord'"), "{notice}");
    let status = pair.beta.systole(&["status"]);
    assert!(status.code() == Some(1) && status.out.contains("could not be started here"), "{status:?}");
    mend(&pair.beta);
    pair.wait("beta to be well", |pair| Ok(pair.beta.systole(&["status"]).code() == Some(0)));
    pair.settled("alpha");
}

#[test]
fn a_death_during_maintenance_and_a_killed_daemon_are_told_as_what_they_are() {
    let mut pair = shop(MEDIA, "off");
    pair.alpha.daemon().signal(Signal::KILL).unwrap();
    told(&pair, "shop: taken over by beta, as the daemon of alpha died");
    pair.settled("beta");
    pair.alpha.start();
    pair.wait("both active", |pair| Ok(pair.alpha.sees("beta") == "active" && pair.beta.sees("alpha") == "active"));
    assert_eq!(pair.alpha.systole(&["maintenance", "on", "--why", "a cable"]).code(), Some(0));
    pair.beta.power_cut();
    told(&pair, "shop is down: beta is dead, and nothing is started during maintenance");
}

#[test]
fn a_shop_that_fails_everywhere_is_one_message_and_another_one_when_it_is_back() {
    let pair = shop(MEDIA, "off");
    [&pair.alpha, &pair.beta].into_iter().for_each(spoil);
    signal(&pair.alpha.apache(), Signal::KILL);
    told(&pair, "shop is down: ");
    // Time for three more tries on either machine, and for a node that leaves it to the other one.
    std::thread::sleep(Duration::from_secs(35));
    assert_eq!(titles(&pair).len(), 1, "{:?}", titles(&pair));
    [&pair.alpha, &pair.beta].into_iter().for_each(mend);
    told(&pair, "shop runs again on ");
    assert_eq!(titles(&pair).len(), 2, "{:?}", titles(&pair));
}

#[test]
fn after_a_split_people_are_told_how_long_both_had_it() {
    let pair = shop(&format!("#@ probe off\n{MEDIA}"), "off");
    pair.cable.cut();
    pair.alpha.node.silence(true).unwrap();
    pair.wait("beta in service", |pair| Ok(!pair.beta.apache().is_empty()));
    std::thread::sleep(Duration::from_secs(5));
    let status = pair.beta.systole(&["status"]).out;
    assert!(status.contains("node alpha is dead, or out of reach"), "{status}");
    pair.cable.restore();
    pair.alpha.node.silence(false).unwrap();
    let notice = told(&pair, "shop ran on both machines for ");
    assert!(notice.contains("compare what was written on both"), "{notice}");
}
