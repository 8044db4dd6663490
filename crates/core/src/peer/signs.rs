//! Fast failure detection: the signs of failure by which a peer is declared dead before deadtime.
//!
//! | sign | observation | probed first | peer is dead |
//! | --- | --- | --- | --- |
//! | `Cable` | a serial or direct link lost carrier | daemon, host, neighbour | 0.2 s later |
//! | `Pulse` | host probes go unanswered | daemon, host, neighbour | 0.2 s after twice the week's longest gap |
//! | `ClosedPort` | the heartbeat port is closed | daemon, three times | 0.1 s after a missed heartbeat |
//! | `Expiry` | the peer's service addresses have expired | host, which must answer | 0.2 s later |
//! | `LongSilence` | two independent links are silent | daemon | after twice the week's longest stall |
//!
//! If no neighbour answers, `Cable` waits for three missed heartbeats. See verdict.rs for the conditions common to all
//! signs, such as the ARP probe, and fastdead.rs for the timeouts.

use crate::cluster::Cluster;
use crate::fastdead::{EXAMINED, LEARNT_S, PROBE_PAUSE};
use crate::names::LinkName;
use crate::peer::{Cut, Dialect, Examination, Peer, Sight, Silence};
use crate::pulse::Protocol;
use crate::question::Pulse;
use crate::status::Verdict;
use crate::time::Moment;
use crate::vote::Rule;
use std::time::Duration;

/// A host's last frame arrives at most this long after it loses power.
const ON_ITS_WAY: Duration = Duration::from_millis(5);
/// The number of heartbeat requests that must go unanswered before a closed port counts.
const QUESTIONS: u32 = 3;
/// The allowance for the kernel removing an expired address late, which avoids another round of ARP probes.
const LATE: Duration = Duration::from_millis(50);
/// A link is considered stable once it has been up this long.
const STEADY: Duration = Duration::from_secs(60);
/// The extra latency assumed for a serial link.
const SLOWER: Duration = Duration::from_millis(400);

#[derive(Debug, Clone, Copy)]
pub(super) enum Sign {
    Cable,
    Pulse,
    ClosedPort,
    Expiry,
    LongSilence,
}

/// The current evaluation of one sign of failure for a peer.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reading {
    /// When to start requesting heartbeats from the peer. A missed heartbeat starts that in any case.
    pub(super) ask_daemon: Option<Moment>,
    /// When to run the host check.
    pub(super) ask_machine: Option<Moment>,
    /// When to start short rounds of ARP probes. If `None`, the rounds are timed to end with the failure timeout.
    pub(super) ask_wire: Option<Moment>,
    /// The failure timeout, or the reason why this sign gives none.
    pub(super) dead_after: Result<Duration, Verdict>,
}

const NOTHING: Reading =
    Reading { ask_daemon: None, ask_machine: None, ask_wire: None, dead_after: Err(Verdict::NotEarlier) };

impl Sign {
    /// All signs in order of priority. The first that gives a timeout decides.
    pub(super) const ALL: [Sign; 5] = [Sign::Cable, Sign::Pulse, Sign::ClosedPort, Sign::Expiry, Sign::LongSilence];

    /// Evaluates this sign for a peer. `floor` is the minimum timeout from `#@ fastdead`.
    pub(super) fn read(self, cluster: &Cluster, peer: &Peer, floor: Duration) -> Reading {
        let reading = match self {
            Sign::Cable => cable(cluster, peer),
            Sign::Pulse => pulse(cluster, peer, floor),
            Sign::ClosedPort => closed_port(cluster, peer),
            Sign::Expiry => expiry(cluster, peer, floor),
            Sign::LongSilence => Some(Reading { dead_after: long_silence(cluster, peer), ..NOTHING }),
        };
        reading.unwrap_or(NOTHING)
    }

    pub(super) fn verdict(self) -> Verdict {
        match self {
            Sign::Cable => Verdict::Powerless,
            Sign::Pulse => Verdict::Pulseless,
            Sign::ClosedPort | Sign::Expiry | Sign::LongSilence => Verdict::Early,
        }
    }

    /// How long the host and the service addresses are probed. After carrier loss the daemon is asked first: if it
    /// answers, the ARP rate budget is saved for a power failure that may follow.
    pub(super) fn probe_time(self, cluster: &Cluster) -> Duration {
        match self {
            Sign::Cable if cluster.settings.continuity => EXAMINED - ON_ITS_WAY,
            _ => EXAMINED,
        }
    }

    /// The host check for this sign. Each sign has its own, because a result from before the sign proves nothing.
    pub(super) fn examination(self, peer: &mut Peer) -> Option<&mut Examination> {
        match self {
            Sign::Cable => peer.links.cut.as_mut().map(|cut| &mut cut.examination),
            Sign::Pulse => peer.pulse.stop.as_mut().map(|stop| &mut stop.examination),
            Sign::Expiry => Some(peer.heard.examination.get_or_insert(Examination::Wanted)),
            Sign::ClosedPort | Sign::LongSilence => None,
        }
    }
}

/// Evaluates carrier loss. The carrier drops when a host loses power, but not when it hangs or is busy (decision 28).
fn cable(cluster: &Cluster, peer: &Peer) -> Option<Reading> {
    let (cut, timing) = (peer.cut()?, &cluster.settings.timing);
    let suspected = Reading { ask_daemon: (!peer.is_old()).then_some(cut.at), ..NOTHING };
    // Another link must have carried heartbeats until the carrier dropped. Otherwise both links may simply be broken.
    let others = peer.links.sights.iter().filter(|(link, _)| **link != cut.link && cluster.media.works(link));
    let heard = others.filter_map(|(_, sight)| sight.last).any(|at| cut.at.since(at) <= timing.suspicion());
    if !heard || !can_examine(cluster, peer, cut.at) {
        return Some(suspected);
    }
    // A live peer reports its own carrier loss immediately, so probe it shortly after that heartbeat (verdict.rs).
    let asked =
        peer.heard.last.filter(|_| cluster.settings.continuity).map_or(cut.at, |heard| cut.at.max(heard + PROBE_PAUSE));
    let begin = asked + (EXAMINED - Sign::Cable.probe_time(cluster));
    let asking = Reading { ask_machine: Some(begin), ask_wire: Some(begin), ..suspected };
    let examined = peer.heard.silence.lasting(cut.at + EXAMINED);
    Some(match cut.examination {
        Examination::Wanted | Examination::Running => asking,
        Examination::Over(Pulse::None { witnessed: true }) => Reading { dead_after: Ok(examined), ..asking },
        Examination::Over(Pulse::None { witnessed: false }) => {
            Reading { dead_after: Ok(examined.max(timing.unwitnessed_verdict())), ..suspected }
        }
        Examination::Over(Pulse::Beats | Pulse::ArpOnly | Pulse::Unknown) => suspected,
    })
}

/// Evaluates the host probe. A kernel replies even if its processes hang, so a host that stops replying is off, paused
/// or unreachable (decision 34).
fn pulse(cluster: &Cluster, peer: &Peer, floor: Duration) -> Option<Reading> {
    let stop = peer.pulse.stop.filter(|stop| stop.over.is_none())?;
    let suspected = Reading { ask_daemon: Some(stop.noticed), ..NOTHING };
    let end = stop.silence.reaches(peer.pulse_limit(stop.protocol, floor)).max(stop.noticed + peer.answer_time());
    let Some(withdrawn) = cluster.withdrawal_time(peer, stop.protocol) else { return Some(suspected) };
    let end = end.max(stop.silence.reaches(withdrawn));
    // If a local link has come back since the last heartbeat, the fault may have been ours. After losing all links,
    // give the switch a deadtime to recover.
    let steady = peer.heard.last.is_some_and(|heard| heard > cluster.media.reconnected)
        && cluster.media.isolated_until.is_none_or(|at| stop.noticed.since(at) >= cluster.deadtime());
    // Request no ARP probes before the host check begins, so that a faster sign can schedule them.
    let begin = end - EXAMINED;
    let sooner = end < peer.heard.silence.reaches(cluster.deadtime());
    if !steady || !sooner || !can_examine(cluster, peer, stop.noticed) || !cluster.clock.due(begin) {
        return Some(suspected);
    }
    let asking = Reading { ask_machine: Some(begin), ask_wire: Some(begin), ..suspected };
    Some(match stop.examination {
        Examination::Wanted | Examination::Running => asking,
        // A host that answers ARP, but not for its service addresses, proves that our probes get through.
        Examination::Over(Pulse::None { witnessed: true } | Pulse::ArpOnly) => {
            Reading { dead_after: Ok(peer.heard.silence.lasting(end)), ..asking }
        }
        Examination::Over(_) => suspected,
    })
}

/// Whether a failed host check would be meaningful. The peer must have been receiving our heartbeats, and this node
/// must have had a link since `since`.
fn can_examine(cluster: &Cluster, peer: &Peer, since: Moment) -> bool {
    let connected = cluster.media.connected_since.is_some_and(|at| at <= since);
    connected && !peer.life.lags && !peer.misses_us() && cluster.life.hands.up && cluster.deadtime() > EXAMINED
}

/// Evaluates ICMP port unreachable. If the port is closed on every working network link, neither of the peer's
/// processes is running (decision 25).
fn closed_port(cluster: &Cluster, peer: &Peer) -> Option<Reading> {
    if peer.life.dialect != Dialect::Claims || peer.heard.asked.count < QUESTIONS {
        return None;
    }
    let refuses = |at: Option<Moment>| at.is_some_and(|at| peer.heard.last.is_some_and(|heard| at > heard));
    let mut networks = peer.links.sights.iter().filter(|(link, sight)| sight.up && !is_line(link)).peekable();
    let all = networks.peek().is_some() && networks.all(|(_, sight)| refuses(sight.refused));
    all.then(|| Reading { dead_after: Ok(cluster.settings.timing.refused_verdict()), ..NOTHING })
}

/// Evaluates address expiry: the peer's daemon is dead or hangs, and its kernel has removed the service addresses
/// (decision 14). A hung daemon may resume, so groups with a disk wait for deadtime.
fn expiry(cluster: &Cluster, peer: &Peer, floor: Duration) -> Option<Reading> {
    let timing = cluster.settings.timing;
    // With a quorum, also wait for the lease, after which a live but unreachable daemon has released its groups.
    let lease = if cluster.rule() == Rule::Pair { Duration::ZERO } else { timing.lease() };
    let expiry = floor.max(Duration::from_secs(timing.address_lifetime_s()?.into()).max(lease) + LATE);
    let once = || cluster.groups.iter().any(|group| group.settings.once && peer.holds(group.settings.id));
    if expiry + EXAMINED >= cluster.deadtime() || peer.is_old() || !cluster.life.hands.up || once() {
        return None;
    }
    let asking = Reading { ask_machine: Some(peer.heard.silence.reaches(expiry - EXAMINED)), ..NOTHING };
    if !matches!(peer.heard.examination, Some(Examination::Over(Pulse::Beats | Pulse::ArpOnly))) {
        return Some(asking);
    }
    Some(Reading { ask_wire: Some(peer.heard.silence.reaches(expiry)), dead_after: Ok(expiry + EXAMINED), ..asking })
}

/// The timeout for a peer that is silent much longer than usual on two independent links.
fn long_silence(cluster: &Cluster, peer: &Peer) -> Result<Duration, Verdict> {
    // Unsafe with a quorum, because the active node does not withdraw its addresses on this sign.
    if cluster.rule() != Rule::Pair {
        return Err(Verdict::NotEarlier);
    }
    let observed = peer.gaps.observed();
    if observed.for_s < LEARNT_S {
        return Err(Verdict::Learning);
    }
    let limit = cluster.settings.timing.early_verdict(observed, peer.gaps.loss()).ok_or(Verdict::NotEarlier)?;
    let steady = peer.links.sights.iter().filter(|(link, sight)| cluster.is_steady(peer, link, sight));
    let (links, lines) = steady.fold((0, 0), |(links, lines), (link, _)| (links + 1, lines + u32::from(is_line(link))));
    if links < 2 {
        return Err(Verdict::OneLink);
    }
    // Two networks may share a switch, so without a serial link a ping node must confirm our connectivity.
    let apart = lines > 0 && lines < links;
    if apart || cluster.pings.answered_within(limit, cluster.clock.now) { Ok(limit) } else { Err(Verdict::Unwitnessed) }
}

impl Peer {
    /// How long host probes must go unanswered, including the final host check.
    pub(super) fn pulse_limit(&self, protocol: Protocol, floor: Duration) -> Duration {
        let longest = Duration::from_millis(self.gaps.observed().pulse_ms).max(protocol.pace().period);
        floor.max(longest * 2 + EXAMINED)
    }

    /// The time from the peer's last probe reply until it is declared dead.
    pub(super) fn pulse_verdict(&self, protocol: Protocol, floor: Duration) -> Duration {
        self.pulse_limit(protocol, floor).max(protocol.pace().missing_after() + self.answer_time())
    }

    /// How long the peer has to answer a heartbeat request. A serial link must carry three frames: our queued
    /// heartbeat, the request and the reply.
    pub(super) fn answer_time(&self) -> Duration {
        let lines = self.links.sights.iter().filter(|(link, sight)| sight.up && is_line(link));
        lines.map(|(_, sight)| SLOWER.max(sight.lag * 3)).fold(EXAMINED, Duration::max)
    }

    /// The carrier loss since the peer's last message, if any.
    pub(super) fn cut(&self) -> Option<&Cut> {
        self.links.cut.as_ref().filter(|cut| self.heard.last.is_some_and(|heard| cut.at + ON_ITS_WAY > heard))
    }
}

impl Cluster {
    /// With a quorum, the time from the peer's last probe reply until it has withdrawn its addresses; `None` if it
    /// guarantees none. The peer notices a partition at most one probe interval later than this node.
    pub(super) fn withdrawal_time(&self, peer: &Peer, protocol: Protocol) -> Option<Duration> {
        match self.word_of(peer).filter(|_| self.rule() != Rule::Pair).map(|word| word.backs_ms) {
            None => Some(Duration::ZERO),
            Some(0) => None,
            Some(ms) => Some(protocol.pace().period + Duration::from_millis(ms.into()) + PROBE_PAUSE),
        }
    }

    /// Whether the link had been up for a minute and carried the peer's last heartbeats.
    fn is_steady(&self, peer: &Peer, link: &LinkName, sight: &Sight) -> bool {
        let Some(last) = peer.heard.last else { return false };
        let tolerance = self.keepalive() * 2 + SLOWER;
        let brought = sight.last.is_some_and(|at| last.since(at) <= tolerance);
        let long = sight.up_since.is_some_and(|at| last.since(at) >= STEADY);
        let open = self.media.links.get(link).is_some_and(|medium| medium.open);
        // Carrier loss at the time of the last heartbeats is not a link fault: a direct link goes down with the peer.
        let cut = peer.links.cut.as_ref().is_some_and(|cut| cut.at + tolerance >= last);
        sight.up && brought && long && open && (cut || !self.media.is_uncabled(&link.0))
    }

    /// The shortest silence among the peer's stable links. A busy serial link lags, and must miss a heartbeat of its
    /// own before it confirms the failure.
    pub(super) fn silent_from(&self, peer: &Peer) -> Silence {
        let steady = peer.links.sights.iter().filter(|(link, sight)| self.is_steady(peer, link, sight));
        steady.map(|(_, sight)| sight.silence).fold(peer.heard.silence, Silence::shorter)
    }
}

/// Whether this is a serial link, which is named by its device path.
pub(crate) fn is_line(link: &LinkName) -> bool {
    link.0.starts_with('/')
}
