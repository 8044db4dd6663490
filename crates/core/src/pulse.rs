//! The pace at which the kernel of another machine is asked whether it runs. Hands and the simulator both follow it. It counts
//! unanswered questions and reads no clock, so a stall of the asker is no missing pulse.
//! Not here: sockets (systole, hands), what a missing pulse means (peer/signs.rs).

use serde::{Deserialize, Serialize};
use std::time::Duration;

/// ARP is tried after this many unanswered rounds, and again after each as many more.
const ARP_AFTER: u32 = 24;

/// How a machine is asked for its pulse, the better way first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    /// Echo over IPv4, neighbour solicitation over IPv6.
    Icmp,
    /// Where echo is filtered. It is slower, because switches count ARP frames.
    Arp,
}

/// A change of the pulse.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Echo {
    Answers(Protocol),
    Missing,
}

pub(crate) struct Pace {
    /// Between two questions while they are answered.
    pub(crate) period: Duration,
    timeout: Duration,
    /// After this many unanswered questions the pulse is missing.
    misses: u32,
    /// This many are repeated without a pause.
    retries: u32,
}

impl Pace {
    /// From the last answer until the core hears that the pulse is missing.
    pub(crate) fn missing_after(&self) -> Duration {
        self.period + self.timeout * self.misses
    }
}

impl Protocol {
    pub(crate) fn pace(self) -> Pace {
        let millis = Duration::from_millis;
        match self {
            Protocol::Icmp => Pace { period: millis(200), timeout: millis(25), misses: 4, retries: 15 },
            Protocol::Arp => Pace { period: millis(500), timeout: millis(100), misses: 2, retries: 1 },
        }
    }
}

/// Takes the pulse of one machine, in rounds: ask, wait up to the timeout, note the answer, pause.
#[derive(Debug, Clone, Copy, Default)]
pub struct Pulser {
    /// What was answered last. A machine that never answered has no pulse to miss.
    protocol: Option<Protocol>,
    unanswered: u32,
}

impl Pulser {
    fn pace(self) -> Pace {
        self.protocol.unwrap_or(Protocol::Icmp).pace()
    }

    /// Does this round ask by ARP? Every round asks by ICMP.
    pub fn wants_arp(self) -> bool {
        self.protocol == Some(Protocol::Arp) || self.unanswered > 0 && self.unanswered.is_multiple_of(ARP_AFTER)
    }

    /// How long a round waits. A later answer counts for the next round.
    pub fn timeout(self) -> Duration {
        self.pace().timeout
    }

    /// Ends a round. Returns what the core has to hear of it.
    pub fn note(&mut self, answer: Option<Protocol>) -> Option<Echo> {
        let pace = self.pace();
        let Some(protocol) = answer else {
            self.unanswered = self.unanswered.saturating_add(1);
            let missing = self.protocol.is_some() && self.unanswered == pace.misses;
            return missing.then_some(Echo::Missing);
        };
        let before = std::mem::replace(self, Pulser { protocol: answer, unanswered: 0 });
        (before.protocol != answer || before.unanswered >= pace.misses).then_some(Echo::Answers(protocol))
    }

    /// The pause before the next round.
    pub fn pause(self) -> Duration {
        let pace = self.pace();
        if (1..=pace.retries).contains(&self.unanswered) { Duration::ZERO } else { pace.period }
    }
}
