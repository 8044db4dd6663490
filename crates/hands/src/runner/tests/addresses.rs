//! Tests of service addresses through the executor, against the real kernel.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
use crate::runner::ExecutorOptions;
use crate::runner::GroupExecutor;
use crate::runner::testing::{ExecutorFixture, LIFETIME_S};
use rustix::net::{AddressFamily, Protocol, RecvFlags, SocketFlags, SocketType, recv, socket_with};
use std::os::fd::OwnedFd;
use std::time::Duration;
use systole_drivers::reports::TaskReport;
use systole_drivers::testing::{
    ScriptedAgents, VirtualTime, address, block_until, in_private_network, ip, set_far_end, until,
    veth_pair,
};
use systole_protocol::decision::StageKind;
use systole_types::{GroupCondition, Input, JobId, JobKind, JobOutcome};

#[test]
fn label_and_broadcast_are_as_written_or_as_the_agent_has_them() {
    in_private_network(|| async {
        veth_pair();
        let group = vec![
            address("IPaddr2::10.9.0.7/24/left:0"),
            address("10.9.0.8"),
            address("IPaddr::10.9.0.9/28/left:x/10.9.0.200"),
            address("IPv6addr::fd09::7/64/left"),
        ];
        let mut fixture = ExecutorFixture::new(vec![group], &ExecutorOptions::default());
        assert_eq!(
            fixture.work(0, JobKind::Inspect).await,
            JobOutcome::Found(GroupCondition::Stopped)
        );
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        let shown = ip("-4 -o addr show dev left");
        assert!(
            shown.contains("10.9.0.7/24 brd 10.9.0.255 scope global secondary left:0"),
            "{shown}"
        );
        assert!(
            shown.contains("10.9.0.8/24 brd 10.9.0.255 scope global secondary left"),
            "{shown}"
        );
        assert!(
            shown.contains("10.9.0.9/28 brd 10.9.0.200 scope global left:x"),
            "{shown}"
        );
        assert!(ip("-6 -o addr show dev left").contains("fd09::7/64"));
        assert_eq!(
            fixture.work(0, JobKind::Inspect).await,
            JobOutcome::Found(GroupCondition::Running)
        );
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        let left = ip("-o addr show dev left");
        assert!(
            !left.contains("10.9.0.7") && !left.contains("10.9.0.9") && !left.contains("fd09::7"),
            "{left}"
        );
        assert!(left.contains("10.9.0.1/24"), "the node's own address stays");
        assert_eq!(
            fixture.work(0, JobKind::Inspect).await,
            JobOutcome::Found(GroupCondition::Stopped)
        );
    });
}

#[test]
fn leftovers_of_a_killed_daemon_are_found_and_removed_whatever_their_label() {
    in_private_network(|| async {
        veth_pair();
        ip("addr add 10.9.0.7/32 dev left");
        let mut fixture = ExecutorFixture::new(
            vec![vec![address("IPaddr2::10.9.0.7/24/left:0")]],
            &ExecutorOptions::default(),
        );
        assert_eq!(
            fixture.work(0, JobKind::Inspect).await,
            JobOutcome::Found(GroupCondition::Running)
        );
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert!(!ip("-o addr show dev left").contains("10.9.0.7"));
    });
}

#[test]
fn own_address_is_primary_again_after_a_network_restart() {
    in_private_network(|| async {
        veth_pair();
        let group = vec![address("10.9.0.7/24/left"), address("10.9.0.8/24/left")];
        let mut fixture = ExecutorFixture::new(vec![group], &ExecutorOptions::default());
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        ip("addr del 10.9.0.1/24 dev left");
        assert!(!ip("route get 10.9.0.2").contains("src 10.9.0.1 "));
        ip("addr add 10.9.0.1/24 dev left");
        until("it speaks by its own", || {
            ip("route get 10.9.0.2").contains("src 10.9.0.1 ")
        })
        .await;
        let there = ip("-4 -o addr show dev left");
        assert!(
            there.contains("10.9.0.7/24") && there.contains("10.9.0.8/24"),
            "{there}"
        );
    });
}

#[test]
fn address_is_removed_from_a_renamed_interface() {
    in_private_network(|| async {
        veth_pair();
        let mut fixture = ExecutorFixture::new(
            vec![vec![address("10.9.0.7/24/left")]],
            &ExecutorOptions::default(),
        );
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        ip("link set left name other");
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert!(!ip("-o addr show dev other").contains("10.9.0.7"));
    });
}

#[test]
fn an_address_without_a_place_fails_the_group_and_says_what_to_write() {
    in_private_network(|| async {
        veth_pair();
        for (word, expected) in [
            ("IPaddr2::10.9.0.7/24/eth9", "there is no interface eth9"),
            (
                "192.0.2.7",
                "no interface is in this subnet. Specify the interface in haresources, for example 192.0.2.7/24/eth0",
            ),
        ] {
            let agents = ScriptedAgents::new();
            let mut fixture = ExecutorFixture::new(
                vec![vec![agents.agent("first", ""), address(word)]],
                &ExecutorOptions::default(),
            );
            let JobOutcome::Failed { why } = fixture.work(0, JobKind::Start).await else {
                panic!("{word} started")
            };
            assert!(why.starts_with(word) && why.contains(expected), "{why}");
            assert_eq!(agents.trace(), ["first start", "first stop"]);
        }
    });
}

#[test]
fn groups_that_start_together_get_their_addresses_in_one_write_and_fail_alone() {
    in_private_network(|| async {
        veth_pair();
        // The MTU is too small for IPv6, so the kernel rejects the address.
        ip("link set right mtu 1000");
        let words = [
            "10.9.0.7/24/left",
            "IPv6addr::fd09::7/64/right",
            "10.9.0.8/24/left",
            "10.9.0.9/24/eth9",
        ];
        let groups = words.iter().map(|word| vec![address(word)]).collect();
        let mut fixture = ExecutorFixture::new(groups, &ExecutorOptions::default());
        let jobs: Vec<JobId> = (0..words.len())
            .map(|group| fixture.begin(group, JobKind::Start))
            .collect();
        let mut up = Vec::new();
        let mut done = Vec::new();
        while done.len() < words.len() {
            match fixture.reports.recv().await.unwrap() {
                TaskReport::Reached { stage: reached, .. }
                    if reached.mark == StageKind::AddressUp =>
                {
                    up.push(reached.at_ns)
                }
                TaskReport::Input(Input::JobDone {
                    id,
                    outcome: JobOutcome::Done,
                    ..
                }) => done.push((id, true)),
                TaskReport::Input(Input::JobDone {
                    id,
                    outcome: JobOutcome::Failed { .. },
                    ..
                }) => done.push((id, false)),
                _ => {}
            }
        }
        done.sort_unstable();
        assert_eq!(
            done,
            jobs.into_iter()
                .zip([true, false, true, false])
                .collect::<Vec<_>>()
        );
        assert!(
            up.len() == 2 && up[0] == up[1],
            "not at the same moment: {up:?}"
        );
        let shown = ip("-o addr show");
        assert!(
            shown.contains("10.9.0.7/24")
                && shown.contains("10.9.0.8/24")
                && !shown.contains("fd09::7"),
            "{shown}"
        );
    });
}

/// A capture of all ARP frames in the namespace.
struct ArpCapture(OwnedFd);

impl ArpCapture {
    fn open() -> ArpCapture {
        let arp = Protocol::from_raw(u32::from(0x0806_u16.to_be()).try_into().unwrap());
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        ArpCapture(socket_with(AddressFamily::PACKET, SocketType::RAW, flags, Some(arp)).unwrap())
    }

    /// Waits for `after_ms` of virtual time, and returns the ARP announcements captured since the
    /// last call.
    async fn heard_after(&self, after_ms: u64) -> Vec<(u8, [u8; 4])> {
        tokio::time::sleep(Duration::from_millis(after_ms)).await;
        self.heard()
    }

    /// Returns the operation (1 request, 2 reply) and address of each gratuitous ARP so far. Skips
    /// the probes of conflict detection, and the replies of the other local interface.
    fn heard(&self) -> Vec<(u8, [u8; 4])> {
        let mut all = Vec::new();
        let mut frame = [0u8; 128];
        while let Ok((_, length)) = recv(&self.0, frame.as_mut_slice(), RecvFlags::empty()) {
            let arp = &frame[14..length];
            let is_probe = arp[7] == 1 && arp[14..18] != arp[24..28];
            if is_probe || arp[24..28] == [0; 4] || arp[24..28] == [10, 9, 0, 1] {
                continue;
            }
            assert_eq!(arp[14..18], arp[24..28], "not gratuitous: {arp:?}");
            all.push((arp[7], arp[14..18].try_into().unwrap()));
        }
        all
    }
}

#[test]
fn new_address_is_announced_in_both_forms_and_again_after_a_second() {
    in_private_network(|| async {
        veth_pair();
        let _time = VirtualTime::start();
        let listener = ArpCapture::open();
        let group = vec![address("10.9.0.7/24/left"), address("10.9.0.8/24/left")];
        let mut fixture = ExecutorFixture::new(vec![group], &ExecutorOptions::default());
        // All requests precede all replies, so that the last address is announced early.
        let round = [
            (1, [10, 9, 0, 7]),
            (1, [10, 9, 0, 8]),
            (2, [10, 9, 0, 7]),
            (2, [10, 9, 0, 8]),
        ];
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(listener.heard_after(100).await, round, "at once");
        assert_eq!(listener.heard_after(800).await, []);
        // ARP requests and ARP replies take turns at going first, in case the rate limit allows
        // only one of the two.
        let [a, b, c, d] = round;
        assert_eq!(
            listener.heard_after(200).await,
            [c, d, a, b],
            "again by itself"
        );
        assert_eq!(fixture.work(0, JobKind::Announce).await, JobOutcome::Done);
        // The next repetition is due 5 s after the start. The pause lets the ARP rate limit
        // recover.
        assert_eq!(listener.heard_after(1100).await, round, "when asked to");
        set_far_end(false);
        set_far_end(true);
        assert_eq!(
            listener.heard_after(100).await,
            [c, d, a, b],
            "when the cable is back"
        );
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        listener.heard();
        assert_eq!(fixture.work(0, JobKind::Announce).await, JobOutcome::Done);
        assert_eq!(
            listener.heard_after(100).await,
            [],
            "nobody announces what is not there"
        );
    });
}

#[test]
fn an_address_that_expired_on_a_busy_node_is_blamed_on_no_other_program() {
    in_private_network(|| async {
        veth_pair();
        let mut fixture =
            ExecutorFixture::one_of_two(vec![vec![address("10.9.0.7/24/left")]], true);
        let groups = fixture.groups.clone();
        let now_ns = systole_sys::wait::monotonic_ns;
        let there = || ip("-o addr show dev left").contains("10.9.0.7");
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        // Backdate a renewal so that the address has two seconds left, then block this thread until
        // it expires. Retry, because a renewal that a stall delays beyond those seconds is not
        // written.
        block_until("the lifetime is short", || {
            fixture.executor.renew_leases(
                &groups,
                now_ns() - (u64::from(LIFETIME_S) * 1000 - 2600) * 1_000_000,
            );
            !ip("-o addr show dev left to 10.9.0.7").contains("valid_lft 5")
        });
        block_until("the address expires", || !there());
        fixture.executor.renew_leases(&groups, now_ns());
        fixture.note("10.9.0.7 ").await;
        assert!(
            fixture
                .notes
                .iter()
                .any(|note| note.contains("too busy to renew it"))
                && there(),
            "{:?}",
            fixture.notes
        );
    });
}

#[test]
fn removed_address_is_restored_up_to_a_limit() {
    in_private_network(|| async {
        veth_pair();
        let _time = VirtualTime::start();
        let mut fixture = ExecutorFixture::new(
            vec![vec![
                address("10.9.0.7/24/left:0"),
                address("fd09::7/64/left"),
            ]],
            &ExecutorOptions::default(),
        );
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        let there = |what: &str| ip("-o addr show dev left").contains(what);
        for _ in 0..2 {
            ip("addr del 10.9.0.7/24 dev left");
            until("the address is back", || {
                there("10.9.0.7/24 brd 10.9.0.255 scope global secondary left:0")
            })
            .await;
        }
        fixture
            .note("10.9.0.7 was removed by another program; restored it")
            .await;
        // The kernel itself drops IPv6 addresses of an interface that goes down.
        ip("link set left down");
        ip("link set left up");
        until("the IPv6 address is back", || there("fd09::7")).await;
        ip("addr del 10.9.0.7/24 dev left");
        until("the address is back", || there("10.9.0.7")).await;
        ip("addr del 10.9.0.7/24 dev left");
        fixture
            .note("Find and stop the program that removes it")
            .await;
        assert!(!there("10.9.0.7"));
        tokio::time::sleep(Duration::from_millis(9500)).await;
        assert!(!there("10.9.0.7"), "the pause is 10 s");
        until("after the pause the address is back", || there("10.9.0.7")).await;
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert!(!there("10.9.0.7") && !there("fd09::7"));
    });
}

#[test]
fn when_heart_is_gone_addresses_go_before_a_slow_stop_ends() {
    in_private_network(|| async {
        veth_pair();
        let agents = ScriptedAgents::new();
        let slow = format!(
            "[ $action = stop ] && ip -o addr show dev left > {}",
            agents.path("seen").display()
        );
        let group = vec![address("10.9.0.7/24/left"), agents.agent("slow", &slow)];
        let mut fixture = ExecutorFixture::new(vec![group], &ExecutorOptions::default());
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert!(fixture.executor.release_everything().await);
        let seen = std::fs::read_to_string(agents.path("seen")).unwrap();
        assert!(
            seen.contains("10.9.0.1") && !seen.contains("10.9.0.7"),
            "{seen}"
        );
        assert!(!agents.is_on("slow"));
    });
}

#[test]
fn a_new_hardware_address_is_announced_at_once() {
    in_private_network(|| async {
        veth_pair();
        let _time = VirtualTime::start();
        let listener = ArpCapture::open();
        let mut fixture = ExecutorFixture::new(
            vec![vec![address("10.9.0.7/24/left")]],
            &ExecutorOptions::default(),
        );
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        // The next regular announcement is a minute away.
        listener.heard_after(8000).await;
        ip("link set left address 02:00:00:00:00:77");
        assert!(
            listener
                .heard_after(2000)
                .await
                .contains(&(2, [10, 9, 0, 7]))
        );
    });
}

#[test]
fn adopted_address_is_announced_after_confirmation() {
    in_private_network(|| async {
        veth_pair();
        let _time = VirtualTime::start();
        ip("addr add 10.9.0.7/24 dev left");
        let listener = ArpCapture::open();
        let mut fixture = ExecutorFixture::new(
            vec![vec![address("10.9.0.7/24/left")]],
            &ExecutorOptions::default(),
        );
        let found = fixture.executor.inspect_all().await;
        assert_eq!(found, [(fixture.groups[0], GroupCondition::Running)]);
        set_far_end(false);
        set_far_end(true);
        tokio::time::sleep(Duration::from_millis(300)).await;
        assert_eq!(
            fixture.work(0, JobKind::Inspect).await,
            JobOutcome::Found(GroupCondition::Running)
        );
        listener.heard();
        let groups = fixture.groups.clone();
        fixture
            .executor
            .renew_leases(&groups, systole_sys::wait::monotonic_ns());
        // The address is announced at once and a second later. In between comes an announcement
        // caused by the restored link.
        for (what, after_ms) in [
            ("at once", 100),
            ("for the link", 750),
            ("a second later", 300),
        ] {
            // Each announcement is sent as an ARP request and as a reply. Their order varies, so
            // sort them.
            let mut both = listener.heard_after(after_ms).await;
            both.sort_unstable();
            assert_eq!(both, [(1, [10, 9, 0, 7]), (2, [10, 9, 0, 7])], "{what}");
        }
        // Another renewal does not restart the announcements.
        fixture
            .executor
            .renew_leases(&groups, systole_sys::wait::monotonic_ns());
        assert_eq!(listener.heard_after(100).await, []);
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        fixture
            .executor
            .renew_leases(&groups, systole_sys::wait::monotonic_ns());
        assert_eq!(listener.heard_after(100).await, []);
    });
}

#[test]
fn dadfailed_address_is_added_again_once() {
    in_private_network(|| async {
        veth_pair();
        let there = || ip("-6 -o addr show dev left to fd09::7");
        let mut fixture = ExecutorFixture::new(
            vec![vec![address("fd09::7/64/left")]],
            &ExecutorOptions::default(),
        );
        // A start must make the address usable even if another program added it as tentative.
        std::fs::write("/proc/sys/net/ipv6/conf/left/dad_transmits", "100").unwrap();
        ip("addr add fd09::7/64 dev left");
        assert!(there().contains("tentative"), "{}", there());
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert!(!there().contains("tentative"), "{}", there());
        // Another program adds the address with duplicate address detection, which fails because a
        // host at the far end answers.
        let announcer = systole_sys::announce::Announcer::open("right").unwrap();
        let make_fail = || {
            ip("addr del fd09::7/64 dev left");
            ip("addr add fd09::7/64 dev left");
        };
        make_fail();
        until("the kernel to give up", || {
            announcer.announce("fd09::7".parse().unwrap()).unwrap();
            !there().contains("tentative")
        })
        .await;
        fixture.note("fd09::7 failed duplicate address detection (dadfailed) and was unusable; added it again").await;
        assert!(
            there().contains("fd09::7") && !there().contains("dadfailed"),
            "{}",
            there()
        );
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
    });
}

#[test]
fn adopted_address_is_not_restored_before_confirmation() {
    in_private_network(|| async {
        veth_pair();
        let (network, mut reports) = systole_drivers::network::testing::node(Some(LIFETIME_S));
        let specs = [systole_drivers::network::testing::spec("10.9.0.7/24/left")];
        let _watchers = network.watch(vec![], vec![], |_| None);
        // Wait for the empty list, which the address monitor sends once it has subscribed to
        // the kernel's events.
        let subscribed = TaskReport::problem(systole_protocol::FindingKind::KernelEvents, None);
        while reports.recv().await.unwrap() != subscribed {}
        ip("addr add 10.9.0.7/24 dev left valid_lft 600 preferred_lft 600");
        network.addresses.lock().adopt(&specs);
        let there = || ip("-4 -o addr show dev left").contains("10.9.0.7/");
        ip("addr del 10.9.0.7/24 dev left");
        let logged = |line: &String| line.starts_with("10.9.0.7 is gone");
        until("the watcher has seen it", || {
            systole_drivers::network::testing::logged(&mut reports)
                .iter()
                .any(logged)
        })
        .await;
        assert!(!there(), "nobody has the right to it");
        network
            .addresses
            .lock()
            .renew(&specs, systole_sys::wait::monotonic_ns());
        until("it is ours", there).await;
    });
}
