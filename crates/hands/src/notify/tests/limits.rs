//! Tests which events bypass the rate limit, and that old details cause no notification.

use super::*;
use systole_protocol::FindingKind;

fn death(node: &str) -> Event {
    Event::PeerDead { node: name(node), silent_ms: 3000 }
}

fn alive(status: &mut ClusterStatus) {
    status.nodes.iter_mut().for_each(|node| node.state = NodeState::Active);
}

fn returns(node: &NotifyFixture, other: &str) {
    node.stands(alive);
    node.told(Event::PeerState { node: name(other), state: NodeState::Active });
}

/// Uses up the node's hourly limit for the group shop.
async fn exhaust_rate_limit(node: &mut NotifyFixture) {
    for _ in 0..4 {
        node.told(group(GroupChange::Acquired, ""));
        sleep(MINUTE).await;
    }
    assert_eq!(node.titles().len(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_split_brain_is_told_whatever_was_told_of_its_group_by_either_node() {
    let mut alpha = node("alpha");
    let mut beta = node("beta");
    exhaust_rate_limit(&mut alpha).await;
    pass(MINUTE, &mut alpha, &mut beta).await;
    // Only the node that yields sees the split brain. The peer reports a different event of the group.
    alpha.stands(|status| runs_on(status, "beta"));
    beta.stands(|status| runs_on(status, "beta"));
    alpha.told(Event::SplitBrain { group: GroupId::of_key(KEY), key: KEY.into(), node: name("beta"), we_keep: false });
    beta.told(group(GroupChange::Acquired, ""));
    pass(MINUTE, &mut alpha, &mut beta).await;
    assert_eq!(alpha.titles(), ["split brain: shop ran on both nodes; compare the data"]);
    assert_eq!(beta.titles(), ["shop: runs on beta"]);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_comes_and_goes_is_few_notices_and_one_more_when_it_stays_away() {
    let mut alpha = node("alpha");
    for _ in 0..10 {
        alpha.stands(dead);
        alpha.told(death("beta"));
        sleep(20 * SECOND).await;
        returns(&alpha, "beta");
        sleep(70 * SECOND).await;
    }
    assert_eq!(alpha.titles().len(), 3);
    alpha.stands(dead);
    alpha.notices.add_event(1, death("beta").into());
    sleep(70 * SECOND).await;
    assert_eq!(alpha.titles(), ["beta is dead; shop runs on alpha"]);
    sleep(120 * MINUTE).await;
    assert!(alpha.titles().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_takeover_is_told_while_an_earlier_outage_is_not_yet_called_over() {
    let mut beta = node("beta");
    beta.stands(fails);
    beta.told(group(GroupChange::Failed, "apache2: start failed"));
    assert!(beta.heard.recv().await.unwrap().title.starts_with("shop is down"));
    beta.stands(|status| runs_on(status, "alpha"));
    sleep(6 * SECOND).await;
    beta.stands(dead);
    beta.stands(|status| runs_on(status, "beta"));
    beta.told(death("alpha"));
    beta.told(group(GroupChange::Acquired, ""));
    assert_eq!(beta.heard.recv().await.unwrap().title, "shop: taken over by beta, as alpha is dead");
}

#[tokio::test(start_paused = true)]
async fn details_of_an_earlier_event_make_no_second_notice_of_an_outage() {
    let mut alpha = node("alpha");
    let mut beta = node("beta");
    beta.told(silent("alpha", "eth0"));
    pass(MINUTE, &mut alpha, &mut beta).await;
    beta.told(Event::LinkUp { node: name("alpha"), link: LinkName("eth0".into()) });
    beta.notices.add_event(0, ReportedEvent::Found(Finding::new(FindingKind::DiskSpace, "the disk is full")));
    pass(MINUTE, &mut alpha, &mut beta).await;
    assert_eq!(beta.titles().len(), 2);
    fail_repeatedly(MINUTE, &mut alpha, &mut beta).await;
    assert_eq!((alpha.titles().len(), beta.titles()), (1, vec![]));
}
