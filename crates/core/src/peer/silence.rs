//! Tracks how long a peer has been silent, overall and on each link, and how it has been probed
//! meanwhile.
//!
//! See detection.rs and signs.rs for when it is declared dead.

use crate::clock::CoreClock;
use crate::small_map::SmallMap;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use systole_types::api::network::HostCheckResult;
use systole_types::names::{LinkName, Sequence, is_serial};
use systole_types::probe_schedule::HostProbeProtocol;
use systole_types::time::Moment;

/// The time since a peer's last message, excluding stalls during which this node could not receive.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct SilenceTimer {
    counted_from: Moment,
}

impl SilenceTimer {
    pub(crate) fn starting(now: Moment) -> Self {
        SilenceTimer { counted_from: now }
    }

    /// The length of the silence at time `at`.
    pub(crate) fn lasting(&self, at: Moment) -> Duration {
        at.since(self.counted_from)
    }

    /// Returns whichever of the two silences began later.
    pub(super) fn shorter(self, other: SilenceTimer) -> SilenceTimer {
        SilenceTimer {
            counted_from: self.counted_from.max(other.counted_from),
        }
    }

    /// The moment at which the silence will have lasted `span`.
    pub(crate) fn reaches(&self, span: Duration) -> Moment {
        self.counted_from + span
    }

    /// Subtracts a local stall. A long stall restarts the timer, because messages may have been
    /// dropped and the peer must get a full timeout.
    pub(crate) fn discount_stall(&mut self, now: Moment, stall: Duration, long: bool) {
        self.counted_from = if long {
            now
        } else {
            (self.counted_from + stall).min(now)
        };
    }
}

/// The heartbeat requests sent to a peer since its last message.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct HeartbeatRequests {
    pub(crate) count: u32,
    /// When the latest request was sent.
    pub(crate) at: Moment,
    first: Moment,
    /// When the first request was sent that no serial link has dropped for being busy.
    #[serde(default)]
    pub(super) first_transmitted: Option<Moment>,
}

impl HeartbeatRequests {
    /// When the first request was sent, if any was.
    pub(crate) fn first(&self) -> Option<Moment> {
        (self.count > 0).then_some(self.first)
    }

    /// Counts a request sent at `now`.
    pub(crate) fn note(&mut self, now: Moment) {
        *self = HeartbeatRequests {
            count: self.count.saturating_add(1),
            at: now,
            first: self.first().unwrap_or(now),
            ..*self
        };
    }
}

/// The state of one link to one peer.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct PeerLink {
    pub(crate) up: bool,
    pub(crate) last: Option<Moment>,
    /// Since when the link has been up continuously.
    pub(super) up_since: Option<Moment>,
    /// The highest sequence number received on this link since the peer's daemon last started.
    newest: Option<Sequence>,
    pub(crate) silence: SilenceTimer,
    /// When the peer's host last reported on this link that the heartbeat port is closed.
    pub(crate) port_closed_at: Option<Moment>,
    /// The last measured delay of this link relative to the fastest one.
    #[serde(default)]
    pub(super) lag: Duration,
    /// A sequence number that has arrived only on another link, and when. Used to measure `lag`.
    #[serde(default)]
    awaited: Option<(Sequence, Moment)>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct PeerLinks {
    pub(crate) states: SmallMap<LinkName, PeerLink>,
    /// The latest carrier loss on a link that carried the peer's heartbeats.
    pub(crate) carrier_loss: Option<LinkCarrierLoss>,
}

impl PeerLinks {
    pub(crate) fn unseen(links: &[LinkName], now: Moment) -> PeerLinks {
        let silence = SilenceTimer::starting(now);
        let lag = Duration::ZERO;
        let link_state = PeerLink {
            up: false,
            last: None,
            up_since: None,
            newest: None,
            silence,
            port_closed_at: None,
            lag,
            awaited: None,
        };
        PeerLinks {
            states: links
                .iter()
                .map(|link| (link.clone(), link_state.clone()))
                .collect(),
            carrier_loss: None,
        }
    }

    /// Records a message on a link, and returns true if that brings the link up. Ignores possible
    /// replays: numbers already seen on this link, or from before this node started.
    pub(crate) fn record(
        &mut self,
        link: &LinkName,
        number: Option<Sequence>,
        floor: Sequence,
        now: Moment,
    ) -> bool {
        let Some(link_state) = self.states.get_mut(link) else {
            return false;
        };
        if number.is_some()
            && number
                <= link_state
                    .newest
                    .max(Some(floor).filter(|floor| floor.0 > 0))
        {
            return false;
        }
        link_state.newest = link_state.newest.max(number);
        link_state.last = Some(now);
        link_state.silence = SilenceTimer::starting(now);
        if !link_state.up || link_state.up_since.is_none() {
            link_state.up_since = Some(now);
        }
        if let Some((_, since)) = link_state
            .awaited
            .take_if(|(awaited, _)| Some(*awaited) <= number)
        {
            link_state.lag = now.since(since);
        }
        let comes_up = !std::mem::replace(&mut link_state.up, true);
        for behind in self
            .states
            .values_mut()
            .filter(|other| other.newest < number)
        {
            behind.awaited = behind.awaited.or(number.zip(Some(now)));
        }
        comes_up
    }

    /// Whether heartbeats arrive over serial links only.
    pub(crate) fn is_serial_only(&self) -> bool {
        let mut states = self.states.iter();
        self.serial_lag().is_some() && states.all(|(link, state)| !state.up || is_serial(link))
    }

    /// The delay of the slowest serial link that is up.
    pub(super) fn serial_lag(&self) -> Option<Duration> {
        self.states
            .iter()
            .filter(|(link, link_state)| link_state.up && is_serial(link))
            .map(|(_, link_state)| link_state.lag)
            .max()
    }

    /// Forgets the sequence numbers seen on each link, because a restarted peer may begin at any
    /// number.
    pub(super) fn forget_numbers(&mut self) {
        self.states
            .values_mut()
            .for_each(|link_state| (link_state.newest, link_state.awaited) = (None, None));
    }

    /// Marks the links that have been silent for `span` as down, and returns their names.
    pub(crate) fn drop_silent(&mut self, clock: &CoreClock, span: Duration) -> Vec<LinkName> {
        let mut dropped = Vec::new();
        for (name, link_state) in self.states.iter_mut() {
            if link_state.up && clock.due(link_state.silence.reaches(span)) {
                link_state.up = false;
                dropped.push(name.clone());
            }
        }
        dropped
    }

    /// Restarts the timeouts of all links, after a silence that was not a link fault.
    pub(super) fn restart_timeouts(&mut self, now: Moment) {
        self.states
            .values_mut()
            .for_each(|link_state| link_state.silence = SilenceTimer::starting(now));
    }

    pub(crate) fn discount_stall(&mut self, now: Moment, stall: Duration, long: bool) {
        self.states
            .values_mut()
            .for_each(|link_state| link_state.silence.discount_stall(now, stall, long));
    }
}

/// A loss of carrier on a link to the peer.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct LinkCarrierLoss {
    pub(crate) at: Moment,
    pub(crate) link: LinkName,
    pub(crate) host_check: HostCheckState,
}

/// The progress of a one-off test of whether a silent peer's host is up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum HostCheckState {
    Wanted,
    Running,
    Over(HostCheckResult),
}

/// The state of the frequent pings (the host probe) that detect early that one peer's host has
/// died.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct HostProbeState {
    /// The links being probed. Empty while the probe is off.
    pub(crate) links: Vec<LinkName>,
    /// The protocol that the host replies to, or `None` while it does not reply.
    pub(crate) answers: Option<HostProbeProtocol>,
    /// Whether the host has replied, and then stopped. Unlike `outage`, this outlasts its messages.
    #[serde(default)]
    pub(crate) is_missing: bool,
    /// An interruption of probe replies that began after the peer's last message.
    pub(super) outage: Option<ProbeOutage>,
    /// The length of an interruption after which heartbeats resumed before probe replies did. It
    /// enters the statistics if the replies resume by the given deadline.
    #[serde(default)]
    pub(super) open_gap: Option<(Duration, Moment)>,
    /// Whether no other host is known on these links, in which case missing replies cannot be
    /// blamed on the peer.
    #[serde(default)]
    pub(crate) lacks_neighbour: bool,
}

/// An interruption of a host's probe replies.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct ProbeOutage {
    pub(crate) protocol: HostProbeProtocol,
    /// The time since the last probe reply.
    pub(crate) silence: SilenceTimer,
    pub(super) noticed: Moment,
    pub(crate) host_check: HostCheckState,
    /// When the host replied again.
    pub(super) ended_at: Option<Moment>,
}
