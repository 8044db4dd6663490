//! Fast failure detection: the signs of failure by which a peer is declared dead before deadtime.
//!
//! | sign | observation | probed first | peer is dead |
//! | --- | --- | --- | --- |
//! | `Carrier` | a serial or direct link lost carrier | daemon, host, neighbour | 0.2 s later, or when a remaining serial link would have answered |
//! | `HostProbe` | host probes go unanswered | daemon, host, neighbour | 0.2 s after twice the week's longest gap |
//! | `ClosedPort` | the heartbeat port is closed | daemon, three times | 0.1 s after a missed heartbeat |
//! | `Expiry` | the peer's service addresses have expired | host, which must answer | 0.2 s later |
//! | `LongSilence` | two independent links are silent | daemon | after twice the week's longest stall |
//!
//! If no neighbour answers, `Carrier` waits for three missed heartbeats. With a quorum, it also waits
//! until a live peer would have withdrawn its addresses. See detection.rs for the conditions common to
//! all signs, such as the ARP probe, and types/src/fastdead.rs for the timeouts.

use crate::cluster::RuleContext;
use crate::peer::{HostCheckState, LinkCarrierLoss, Peer, PeerLink, PeerProtocol, SilenceTimer};
use crate::quorum::QuorumState;
use std::time::Duration;
use systole_types::api::network::HostCheckResult;
use systole_types::api::signals::PowerSignal;
use systole_types::fastdead::{HOST_CHECK_TIME, LEARNING_PERIOD_S, PROBE_PAUSE};
use systole_types::names::{LinkName, is_serial};
use systole_types::probe_schedule::HostProbeProtocol;
use systole_types::settings::ClusterSettings;
use systole_types::settings::rules::Rules;
use systole_types::status::TimeoutReason;
use systole_types::time::Moment;
use systole_types::vote::QuorumRule;

/// A host's last frame arrives at most this long after it loses power.
const IN_FLIGHT_TIME: Duration = Duration::from_millis(5);
/// How many heartbeat requests must go unanswered before a closed port counts as a failure of the
/// peer.
const UNANSWERED_MIN: u32 = 3;
/// The allowance for the kernel removing an expired address late, which avoids another round of ARP
/// probes.
const LATE: Duration = Duration::from_millis(50);
/// A link is considered stable once it has been up this long.
const STEADY: Duration = Duration::from_secs(60);
/// The extra latency assumed for a serial link.
const SERIAL_LATENCY: Duration = Duration::from_millis(400);

#[derive(Debug, Clone, Copy)]
pub(super) enum FailureSign {
    Carrier,
    HostProbe,
    ClosedPort,
    Expiry,
    LongSilence,
}

/// What one sign of a peer's failure, such as carrier loss, calls for: the probes to send, and a
/// timeout.
#[derive(Debug, Clone, Copy)]
pub(super) struct SignEvaluation {
    /// When to start requesting heartbeats from the peer. A missed heartbeat starts that in any
    /// case.
    pub(super) request_heartbeat_at: Option<Moment>,
    /// When to test whether the peer's host is up.
    pub(super) check_host_at: Option<Moment>,
    /// When to start short rounds of ARP probes. If `None`, the rounds are timed to end with the
    /// failure timeout.
    pub(super) probe_arp_at: Option<Moment>,
    /// The silence after which the peer is declared dead, or why the evidence (such as carrier
    /// loss) sets no timeout.
    pub(super) dead_after: Result<Duration, TimeoutReason>,
}

const NOTHING: SignEvaluation = SignEvaluation {
    request_heartbeat_at: None,
    check_host_at: None,
    probe_arp_at: None,
    dead_after: Err(TimeoutReason::NotEarlier),
};

impl FailureSign {
    /// All kinds of evidence that a peer has failed, such as carrier loss, by priority. The first
    /// with a timeout decides.
    pub(super) const ALL: [FailureSign; 5] = [
        FailureSign::Carrier,
        FailureSign::HostProbe,
        FailureSign::ClosedPort,
        FailureSign::Expiry,
        FailureSign::LongSilence,
    ];

    pub(super) fn timeout_reason(self) -> TimeoutReason {
        match self {
            FailureSign::Carrier => TimeoutReason::Powerless,
            FailureSign::HostProbe => TimeoutReason::HostProbeFailed,
            FailureSign::ClosedPort | FailureSign::Expiry | FailureSign::LongSilence => {
                TimeoutReason::Early
            }
        }
    }

    /// How long the host and the service addresses are probed. After carrier loss the daemon is
    /// asked first: if it answers, the ARP rate budget is saved for a power failure that may
    /// follow.
    pub(super) fn probe_time(self, settings: &ClusterSettings) -> Duration {
        match self {
            FailureSign::Carrier if settings.rules.include(Rules::Continuity) => {
                HOST_CHECK_TIME - IN_FLIGHT_TIME
            }
            _ => HOST_CHECK_TIME,
        }
    }

    /// The state of the test whether the peer's host is up. Each symptom, such as carrier loss or
    /// unanswered pings, has its own test, because a result from before the symptom proves nothing.
    pub(super) fn host_check(self, peer: &mut Peer) -> Option<&mut HostCheckState> {
        match self {
            FailureSign::Carrier => peer
                .links
                .carrier_loss
                .as_mut()
                .map(|carrier_loss| &mut carrier_loss.host_check),
            FailureSign::HostProbe => peer
                .host_probe
                .outage
                .as_mut()
                .map(|outage| &mut outage.host_check),
            FailureSign::Expiry => Some(
                peer.contact
                    .host_check
                    .get_or_insert(HostCheckState::Wanted),
            ),
            FailureSign::ClosedPort | FailureSign::LongSilence => None,
        }
    }
}

impl Peer {
    /// How long the peer's host must leave pings unanswered to count as down, including a final
    /// round of probes.
    pub(super) fn host_probe_timeout(
        &self,
        protocol: HostProbeProtocol,
        floor: Duration,
    ) -> Duration {
        let longest =
            Duration::from_millis(self.gaps.observed().probe_gap_ms).max(protocol.pace().period);
        floor.max(longest * 2 + HOST_CHECK_TIME)
    }

    /// The time from the peer's last probe reply until it is declared dead.
    pub(super) fn host_probe_detection_time(
        &self,
        protocol: HostProbeProtocol,
        floor: Duration,
    ) -> Duration {
        self.host_probe_timeout(protocol, floor)
            .max(protocol.pace().missing_after() + self.answer_time())
    }

    /// How long the peer has to answer a heartbeat request. A serial link must carry three frames:
    /// our queued heartbeat, the request and the reply.
    pub(super) fn answer_time(&self) -> Duration {
        match self.links.serial_lag() {
            Some(lag) => SERIAL_LATENCY.max(lag * 3),
            None => HOST_CHECK_TIME,
        }
    }

    /// The time by which a live peer is heard, if heartbeats are requested from `since` on. A busy
    /// serial link drops requests, and then only the peer's next regular heartbeat is certain.
    fn answer_due(&self, cx: RuleContext<'_>, since: Moment) -> Moment {
        if !cx.settings.rules.include(Rules::LateEvidence) || self.links.serial_lag().is_none() {
            return since + self.answer_time();
        }

        let regular = self.contact.silence.reaches(cx.keepalive());
        let requested = self.contact.requests.first_transmitted.unwrap_or(regular);
        requested.min(regular).max(since) + self.answer_time()
    }

    /// The carrier loss since the peer's last message, if any.
    pub(super) fn carrier_loss(&self) -> Option<&LinkCarrierLoss> {
        self.links.carrier_loss.as_ref().filter(|carrier_loss| {
            self.contact
                .last
                .is_some_and(|heard| carrier_loss.at + IN_FLIGHT_TIME > heard)
        })
    }

    /// Decides which probes and timeout follow from one symptom of a peer's failure, such as
    /// carrier loss. `floor` is the shortest failure timeout that the configuration allows.
    pub(super) fn evaluate_sign(
        &self,
        cx: RuleContext<'_>,
        quorum: &QuorumState,
        sign: FailureSign,
        floor: Duration,
    ) -> SignEvaluation {
        let reading = match sign {
            FailureSign::Carrier => carrier_loss(cx, quorum, self),
            FailureSign::HostProbe => host_probe(cx, quorum, self, floor),
            FailureSign::ClosedPort => closed_port(cx.settings, self),
            FailureSign::Expiry => expiry(cx, quorum, self, floor),
            FailureSign::LongSilence => Some(SignEvaluation {
                dead_after: long_silence(cx, quorum, self),
                ..NOTHING
            }),
        };
        reading.unwrap_or(NOTHING)
    }

    /// With a quorum, the time from the peer's last probe reply until it has withdrawn its
    /// addresses; `None` if it guarantees none. The peer notices a partition at most one probe
    /// interval later than this node.
    pub(super) fn withdrawal_time(
        &self,
        settings: &ClusterSettings,
        quorum: &QuorumState,
        protocol: HostProbeProtocol,
    ) -> Option<Duration> {
        if quorum.rule(settings) == QuorumRule::Pair {
            return Some(Duration::ZERO);
        }
        match self.vote(settings).map(|vote| vote.withdrawal_ms) {
            None => Some(Duration::ZERO),
            Some(0) => None,
            Some(ms) => {
                Some(protocol.pace().period + Duration::from_millis(ms.into()) + PROBE_PAUSE)
            }
        }
    }

    /// Whether the link had been up for a minute and carried the peer's last heartbeats.
    fn is_link_steady(&self, cx: RuleContext<'_>, link: &LinkName, link_state: &PeerLink) -> bool {
        let Some(last) = self.contact.last else {
            return false;
        };
        let tolerance = cx.keepalive() * 2 + SERIAL_LATENCY;
        let brought = link_state
            .last
            .is_some_and(|at| last.since(at) <= tolerance);
        let long = link_state
            .up_since
            .is_some_and(|at| last.since(at) >= STEADY);
        let open = cx
            .network
            .links
            .get(link)
            .is_some_and(|local_link| local_link.open);
        // Carrier loss at the time of the last heartbeats is not a link fault: a direct link goes
        // down with the peer.
        let carrier_loss = self
            .links
            .carrier_loss
            .as_ref()
            .is_some_and(|carrier_loss| carrier_loss.at + tolerance >= last);
        link_state.up
            && brought
            && long
            && open
            && (carrier_loss || !cx.network.lacks_carrier(&link.0))
    }

    /// The shortest silence among the peer's stable links. A busy serial link lags, and must miss a
    /// heartbeat of its own before it confirms the failure.
    pub(super) fn silent_from(&self, cx: RuleContext<'_>) -> SilenceTimer {
        let steady = self
            .links
            .states
            .iter()
            .filter(|(link, link_state)| self.is_link_steady(cx, link, link_state));
        steady
            .map(|(_, link_state)| link_state.silence)
            .fold(self.contact.silence, SilenceTimer::shorter)
    }
}

/// Evaluates carrier loss. The carrier drops when a host loses power, but not when it hangs or is
/// busy (decision 28).
fn carrier_loss(cx: RuleContext<'_>, quorum: &QuorumState, peer: &Peer) -> Option<SignEvaluation> {
    let carrier_loss = peer.carrier_loss()?;
    let timing = &cx.settings.timing;
    let suspected = SignEvaluation {
        request_heartbeat_at: (!peer.is_legacy()).then_some(carrier_loss.at),
        ..NOTHING
    };
    // Another link must have carried heartbeats until the carrier dropped. Otherwise both links may
    // simply be broken.
    let others = peer
        .links
        .states
        .iter()
        .filter(|(link, _)| **link != carrier_loss.link && cx.network.works(link));
    let heard = others
        .filter_map(|(_, link_state)| link_state.last)
        .any(|at| carrier_loss.at.since(at) <= timing.suspicion_timeout());
    if !heard || !can_check_host(cx, peer, carrier_loss.at) {
        return Some(suspected);
    }
    let Some(withdrawal) = withdrawal_after_carrier_loss(cx, quorum, peer, &carrier_loss.link)
    else {
        return Some(suspected);
    };
    // A live peer reports its own carrier loss immediately, so probe it shortly after that
    // heartbeat (detection.rs).
    let asked = match peer.contact.last {
        Some(heard) if cx.settings.rules.include(Rules::Continuity) => {
            carrier_loss.at.max(heard + PROBE_PAUSE)
        }
        _ => carrier_loss.at,
    };
    let begin = asked + (HOST_CHECK_TIME - FailureSign::Carrier.probe_time(cx.settings));
    let asking = SignEvaluation {
        check_host_at: Some(begin),
        probe_arp_at: Some(begin),
        ..suspected
    };
    let mut end = carrier_loss.at + HOST_CHECK_TIME;
    if cx.settings.rules.include(Rules::LateEvidence) && may_answer_over_serial(cx, peer) {
        end = peer.answer_due(cx, asked);
    }
    let end = end.max(carrier_loss.at + withdrawal);
    let examined = peer.contact.silence.lasting(end);
    Some(match carrier_loss.host_check {
        HostCheckState::Wanted | HostCheckState::Running => asking,
        HostCheckState::Over(HostCheckResult::None { witnessed: true }) => SignEvaluation {
            dead_after: Ok(examined),
            ..asking
        },
        HostCheckState::Over(HostCheckResult::None { witnessed: false }) => SignEvaluation {
            dead_after: Ok(examined.max(timing.unconfirmed_timeout())),
            ..suspected
        },
        HostCheckState::Over(
            HostCheckResult::Beats | HostCheckResult::ArpOnly | HostCheckResult::Unknown,
        ) => suspected,
    })
}

/// With a quorum, the time that a live peer needs to withdraw its addresses after the link has lost its
/// signal here; `None` if it guarantees none. An Ethernet cable may lead to a switch. The peer then keeps
/// its carrier, and only its host probe shows it the partition.
fn withdrawal_after_carrier_loss(
    cx: RuleContext<'_>,
    quorum: &QuorumState,
    peer: &Peer,
    link: &LinkName,
) -> Option<Duration> {
    let power = cx.network.links.get(link).and_then(|local| local.power);
    let mut groups = cx.groups.iter().map(|group| &group.settings);
    let must_withdraw = cx.settings.rules.include(Rules::LateEvidence)
        && quorum.rule(cx.settings) != QuorumRule::Pair
        && groups.any(|group| !group.has_data && peer.holds(group.id));
    if !must_withdraw || power == Some(PowerSignal::Lost) {
        return Some(Duration::ZERO);
    }

    match peer.vote(cx.settings)?.withdrawal_ms {
        0 => None,
        ms => Some(Duration::from_millis(ms.into()) + PROBE_PAUSE),
    }
}

/// Whether a serial link to the peer shows no fault. An answer over it takes longer than the probes.
fn may_answer_over_serial(cx: RuleContext<'_>, peer: &Peer) -> bool {
    peer.links.states.iter().any(|(link, link_state)| {
        let power = cx.network.links.get(link).and_then(|local| local.power);
        link_state.up && is_serial(link) && power != Some(PowerSignal::Lost)
    })
}

/// Evaluates the host probe. A kernel replies even if its processes hang, so a host that stops
/// replying is off, paused or unreachable (decision 34).
fn host_probe(
    cx: RuleContext<'_>,
    quorum: &QuorumState,
    peer: &Peer,
    floor: Duration,
) -> Option<SignEvaluation> {
    let outage = peer
        .host_probe
        .outage
        .filter(|outage| outage.ended_at.is_none())?;
    let suspected = SignEvaluation {
        request_heartbeat_at: Some(outage.noticed),
        ..NOTHING
    };
    let end = outage
        .silence
        .reaches(peer.host_probe_timeout(outage.protocol, floor))
        .max(peer.answer_due(cx, outage.noticed));
    let Some(withdrawn) = peer.withdrawal_time(cx.settings, quorum, outage.protocol) else {
        return Some(suspected);
    };
    let end = end.max(outage.silence.reaches(withdrawn));
    // If a local link has come back since the last heartbeat, the fault may have been ours. After
    // losing all links, give the switch a deadtime to recover.
    let steady = peer
        .contact
        .last
        .is_some_and(|heard| heard > cx.network.reconnected)
        && cx
            .network
            .isolated_until
            .is_none_or(|at| outage.noticed.since(at) >= cx.deadtime());
    // Request no ARP probes before the final test of the peer's host, so a faster detection method
    // can schedule them.
    let begin = end - HOST_CHECK_TIME;
    let sooner = end < peer.contact.silence.reaches(cx.deadtime());
    if !steady || !sooner || !can_check_host(cx, peer, outage.noticed) || !cx.clock.due(begin) {
        return Some(suspected);
    }
    let asking = SignEvaluation {
        check_host_at: Some(begin),
        probe_arp_at: Some(begin),
        ..suspected
    };
    Some(match outage.host_check {
        HostCheckState::Wanted | HostCheckState::Running => asking,
        // A host that answers ARP, but not for its service addresses, proves that our probes get
        // through.
        HostCheckState::Over(
            HostCheckResult::None { witnessed: true } | HostCheckResult::ArpOnly,
        ) => SignEvaluation {
            dead_after: Ok(peer.contact.silence.lasting(end)),
            ..asking
        },
        HostCheckState::Over(_) => suspected,
    })
}

/// Whether unanswered probes would show that the peer's host is down. The peer must have been
/// receiving our heartbeats, and this node must have had a link since `since`.
fn can_check_host(cx: RuleContext<'_>, peer: &Peer, since: Moment) -> bool {
    let connected = cx.network.connected_since.is_some_and(|at| at <= since);
    connected
        && !peer.incarnation.lags
        && !peer.misses_us()
        && cx.incarnation.hands.up
        && cx.deadtime() > HOST_CHECK_TIME
}

/// Evaluates ICMP port unreachable. If the port is closed on every working network link, neither of
/// the peer's processes is running (decision 25).
fn closed_port(settings: &ClusterSettings, peer: &Peer) -> Option<SignEvaluation> {
    if peer.incarnation.protocol != PeerProtocol::Systole
        || peer.contact.requests.count < UNANSWERED_MIN
    {
        return None;
    }
    let refuses =
        |at: Option<Moment>| at.is_some_and(|at| peer.contact.last.is_some_and(|heard| at > heard));
    let mut networks = peer
        .links
        .states
        .iter()
        .filter(|(link, link_state)| link_state.up && !is_serial(link))
        .peekable();
    let all = networks.peek().is_some()
        && networks.all(|(_, link_state)| refuses(link_state.port_closed_at));
    all.then(|| SignEvaluation {
        dead_after: Ok(settings.timing.closed_port_timeout()),
        ..NOTHING
    })
}

/// Evaluates address expiry: the peer's daemon is dead or hangs, and its kernel has removed the
/// service addresses (decision 14). A hung daemon may resume, so groups with a disk wait for
/// deadtime.
fn expiry(
    cx: RuleContext<'_>,
    quorum: &QuorumState,
    peer: &Peer,
    floor: Duration,
) -> Option<SignEvaluation> {
    let timing = cx.settings.timing;
    // With a quorum, also wait for the lease, after which a live but unreachable daemon has
    // released its groups.
    let lease = if quorum.rule(cx.settings) == QuorumRule::Pair {
        Duration::ZERO
    } else {
        timing.lease()
    };
    let expiry =
        floor.max(Duration::from_secs(timing.address_lifetime_s()?.into()).max(lease) + LATE);
    let holds_data = || {
        cx.groups
            .iter()
            .any(|group| group.settings.has_data && peer.holds(group.settings.id))
    };
    if expiry + HOST_CHECK_TIME >= cx.deadtime()
        || peer.is_legacy()
        || !cx.incarnation.hands.up
        || holds_data()
    {
        return None;
    }
    let asking = SignEvaluation {
        check_host_at: Some(peer.contact.silence.reaches(expiry - HOST_CHECK_TIME)),
        ..NOTHING
    };
    if !matches!(
        peer.contact.host_check,
        Some(HostCheckState::Over(
            HostCheckResult::Beats | HostCheckResult::ArpOnly
        ))
    ) {
        return Some(asking);
    }
    Some(SignEvaluation {
        probe_arp_at: Some(peer.contact.silence.reaches(expiry)),
        dead_after: Ok(expiry + HOST_CHECK_TIME),
        ..asking
    })
}

/// The timeout for a peer that is silent much longer than usual on two independent links.
fn long_silence(
    cx: RuleContext<'_>,
    quorum: &QuorumState,
    peer: &Peer,
) -> Result<Duration, TimeoutReason> {
    // Unsafe with a quorum, because a long silence alone does not make the active node withdraw its
    // addresses.
    if quorum.rule(cx.settings) != QuorumRule::Pair {
        return Err(TimeoutReason::NotEarlier);
    }
    let observed = peer.gaps.observed();
    if observed.for_s < LEARNING_PERIOD_S {
        return Err(TimeoutReason::Learning);
    }
    let limit = cx
        .settings
        .timing
        .adaptive_timeout(observed, peer.gaps.loss())
        .ok_or(TimeoutReason::NotEarlier)?;
    let steady = peer
        .links
        .states
        .iter()
        .filter(|(link, link_state)| peer.is_link_steady(cx, link, link_state));
    let (links, serial_links) = steady.fold((0, 0), |(links, serial_links), (link, _)| {
        (links + 1, serial_links + u32::from(is_serial(link)))
    });
    if links < 2 {
        return Err(TimeoutReason::OneLink);
    }
    // Two networks may share a switch, so without a serial link a ping node must confirm our
    // connectivity.
    let apart = serial_links > 0 && serial_links < links;
    if apart || cx.pings.answered_within(limit, cx.clock.now) {
        Ok(limit)
    } else {
        Err(TimeoutReason::Unwitnessed)
    }
}
