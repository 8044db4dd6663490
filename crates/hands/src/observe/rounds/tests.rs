//! Tests of the standby's service probe against a real kernel at the far end of a veth pair.
#![allow(clippy::unwrap_used)]

use super::*;
use crate::peer_messages::PeerSender;
use crate::shared_observer::SharedObserver;
use std::path::Path;
use systole_drivers::network::testing::FarHost;
use systole_drivers::testing::{
    LONG, VirtualTime, address, configuration, in_private_network, ip, veth_pair,
};
use systole_observer::rounds::HEALTHY_ROUNDS;
use systole_protocol::bridge::StartupMessage;
use systole_types::readiness::SafeguardHealth;
use systole_types::readiness::service::{self, ServiceResponse, ServiceTarget};
use tokio::sync::mpsc::{channel, unbounded_channel};

const SERVICE: &str = "10.9.0.50/24/left";
const REMOVE_OWN_ADDRESS: &str = "addr del 10.9.0.1/24 dev left";
const LOST: &str = "alpha can no longer probe 10.9.0.50 on beta: alpha has lost its own IP address";

/// The node alpha, as the standby of a group that runs on beta.
struct ProbingStandby {
    rounds: ProbeRounds,

    finding: Option<String>,
    status: ClusterStatus,
}

impl ProbingStandby {
    fn start(state_dir: &Path) -> ProbingStandby {
        let configuration = configuration(vec![vec![address(SERVICE)]]);
        let startup = StartupMessage {
            configuration,
            state_dir: state_dir.to_owned(),
            ..crate::tests::startup_message(state_dir)
        };
        let peers = PeerSender::of(&startup.configuration.core, unbounded_channel().0);
        let observer =
            SharedObserver::open(&startup, Vec::new(), peers.clone(), unbounded_channel().0);
        let readiness = Readiness::open(&startup, &[], peers, observer, unbounded_channel().0);
        let mut status = systole_protocol::samples::status();
        status.groups[0].group = GroupId::of_key(SERVICE);
        systole_protocol::samples::run_on(&mut status, "beta", LONG);
        let mut rounds = ProbeRounds::new(readiness, channel(1).0);
        rounds.configure(ProbedGroups::of(&[]));
        ProbingStandby {
            rounds,
            finding: None,
            status,
        }
    }

    /// Probes `count` times, and returns the problem that `systole status` would show.
    async fn probe(&mut self, count: u32) -> Option<&str> {
        for _ in 0..count {
            sleep(service::ROUND / 2).await;
            for _ in 0..HEALTHY_ROUNDS {
                self.rounds.readiness.observer().begin_round(&self.status);
            }
            self.rounds.probe(&self.status).await;
            self.rounds.readiness.publish();
        }
        let finding = self.rounds.readiness.observer().findings().findings.pop();
        self.finding = finding.filter(|it| !it.remark).map(|it| it.text);
        self.finding.as_deref()
    }

    /// Records that the service address answered the peer's probe at a time when the group ran
    /// on this node.
    fn learn_from_peer(&self) {
        let mut status = self.status.clone();
        systole_protocol::samples::run_on(&mut status, "alpha", LONG);
        let mut observer = self.rounds.readiness.observer();
        observer.begin_round(&status);

        let address = observer
            .addresses_of(GroupId::of_key(SERVICE))
            .next()
            .unwrap();
        let message = ProbeMessage::Results {
            ip: address.id.ip,
            public_of: None,
            run: address.run_id().unwrap(),
            results: vec![(ServiceTarget::Address, ServiceResponse::Open)],
            neighbour: None,
        };
        observer.receive(&status.nodes[1].name, message);
    }

    fn health(&self) -> Option<SafeguardHealth> {
        self.rounds
            .readiness
            .observer()
            .safeguards()
            .first()
            .map(|check| check.result)
    }
}

#[test]
fn standby_reports_the_loss_of_its_own_address_until_it_is_back() {
    in_private_network(|| async {
        veth_pair();
        let _time = VirtualTime::start();
        let _active = FarHost::with(&["10.9.0.50/24"]);
        let state_dir = tempfile::tempdir().unwrap();
        let mut standby = ProbingStandby::start(state_dir.path());
        assert_eq!(standby.probe(1).await, None);

        ip(REMOVE_OWN_ADDRESS);
        assert_eq!(
            standby.probe(service::MISSES - 1).await,
            None,
            "a network restart is tolerated"
        );
        let finding = standby.probe(1).await.unwrap();
        assert!(
            finding.starts_with(LOST) && finding.ends_with("systole cleanup 10.9.0.50"),
            "{finding}"
        );
        assert_eq!(standby.health(), Some(SafeguardHealth::Unknown));

        ip("addr add 10.9.0.1/24 dev left");
        assert_eq!(standby.probe(1).await, None);
        assert_eq!(standby.health(), Some(SafeguardHealth::Healthy));
    });
}

#[test]
fn a_reload_keeps_the_results_unless_it_removes_a_resource() {
    in_private_network(|| async {
        veth_pair();
        let _time = VirtualTime::start();
        let _active = FarHost::with(&["10.9.0.50/24"]);
        let state_dir = tempfile::tempdir().unwrap();
        let mut standby = ProbingStandby::start(state_dir.path());
        standby.probe(1).await;
        ip(REMOVE_OWN_ADDRESS);
        assert!(standby.probe(service::MISSES).await.is_some());

        let plain = configuration(vec![vec![address(SERVICE)]]);
        let extended = configuration(vec![vec![address(SERVICE), address("10.9.0.51/24/left")]]);
        let readiness = standby.rounds.readiness.clone();
        readiness.configure(&extended, &[]);
        assert!(standby.probe(0).await.is_some());
        readiness.configure(&plain, &[]);
        assert_eq!(standby.probe(0).await, None);
    });
}

#[test]
fn address_lost_in_a_reboot_is_reported_until_a_cleanup_names_the_group() {
    in_private_network(|| async {
        veth_pair();
        let _time = VirtualTime::start();
        let _active = FarHost::with(&["10.9.0.50/24"]);
        let state_dir = tempfile::tempdir().unwrap();
        let mut before = ProbingStandby::start(state_dir.path());
        assert_eq!(before.probe(1).await, None);
        before.rounds.readiness.observer.close(LONG);

        ip(REMOVE_OWN_ADDRESS);
        let mut standby = ProbingStandby::start(state_dir.path());
        assert!(
            standby
                .probe(service::MISSES)
                .await
                .unwrap()
                .starts_with(LOST)
        );
        assert!(!standby.rounds.readiness.observer().forget_unreachable(None));
        assert!(
            standby
                .rounds
                .readiness
                .observer()
                .forget_unreachable(Some(GroupId::of_key(SERVICE)))
        );
        standby.learn_from_peer();
        assert_eq!(standby.probe(service::MISSES).await, None);
    });
}

#[test]
fn standby_that_never_had_an_address_in_the_subnet_has_no_finding() {
    in_private_network(|| async {
        veth_pair();
        let _time = VirtualTime::start();
        ip(REMOVE_OWN_ADDRESS);
        let state_dir = tempfile::tempdir().unwrap();
        let mut standby = ProbingStandby::start(state_dir.path());
        standby.learn_from_peer();
        assert_eq!(standby.probe(2 * service::MISSES).await, None);
        assert_eq!(standby.health(), None);
    });
}
