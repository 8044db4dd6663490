//! Chooses the secret and the peer's address for a tunnel, without a message between the nodes.
//!
//! New key pairs end a WireGuard session at once, whereas a new preshared key takes effect at the next
//! handshake. So a connected tunnel follows a key rotation with its preshared key alone. While the nodes sign
//! with different keys, the first node keeps its own, and the second tries each that it accepts.

use serde::{Deserialize, Serialize};

/// The seconds for which a tunnel tries one secret and address.
const ATTEMPT_SECONDS: u64 = 20;

/// What a node knows when it looks at its tunnel.
#[derive(Debug, Clone, Copy)]
pub struct TunnelFacts<'a> {
    pub signing: &'a String,
    pub others: &'a [String],
    pub is_first: bool,
    pub is_connected: bool,
    pub now: u64,
}

/// The configuration of a tunnel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TunnelChoice {
    /// The secret from which both nodes' key pairs derive.
    pub identity: String,
    /// The secret from which the preshared key derives.
    pub preshared: String,
    /// Counts through the peer's addresses.
    pub address: usize,
}

/// The search for a configuration that connects.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TunnelSearch {
    pub choice: TunnelChoice,
    signing: String,
    /// When this choice began to fail.
    failing_since: Option<u64>,
}

impl TunnelSearch {
    /// Begins with the signing key and the first address.
    pub fn new(signing: &str) -> TunnelSearch {
        let choice = TunnelChoice {
            identity: signing.to_owned(),
            preshared: signing.to_owned(),
            address: 0,
        };
        TunnelSearch {
            choice,
            signing: signing.to_owned(),
            failing_since: None,
        }
    }

    /// Updates the choice.
    pub fn advance(&mut self, facts: TunnelFacts<'_>) {
        let mut candidates = vec![facts.signing];
        if !facts.is_first {
            candidates.extend(facts.others);
        }
        let choice = &mut self.choice;
        if self.signing != *facts.signing || !candidates.contains(&&choice.preshared) {
            self.signing.clone_from(facts.signing);
            choice.preshared.clone_from(facts.signing);
        }
        if facts.is_connected {
            self.failing_since = None;
            return;
        }

        if facts.now >= *self.failing_since.get_or_insert(facts.now) + ATTEMPT_SECONDS {
            self.failing_since = Some(facts.now);
            let next = candidates
                .into_iter()
                .skip_while(|it| **it != choice.preshared)
                .nth(1);
            choice.address += usize::from(next.is_none());
            choice.preshared.clone_from(next.unwrap_or(facts.signing));
        }
        choice.identity.clone_from(&choice.preshared);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The keys of a node at each step of a rotation. The first one signs.
    const STEPS: [&[&str]; 4] = [&["old"], &["old", "new"], &["new", "old"], &["new"]];

    fn advance(search: &mut TunnelSearch, node: usize, step: usize, is_connected: bool, now: u64) {
        let keys: Vec<String> = STEPS[step].iter().map(|key| key.to_string()).collect();
        let (signing, others, is_first) = (&keys[0], &keys[1..], node == 0);
        search.advance(TunnelFacts {
            signing,
            others,
            is_first,
            is_connected,
            now,
        });
    }

    fn agree([first, second]: &[TunnelSearch; 2]) -> bool {
        first.choice.identity == second.choice.identity
            && first.choice.preshared == second.choice.preshared
    }

    #[test]
    fn connected_tunnel_keeps_its_key_pairs_during_a_rotation() {
        let mut search = TunnelSearch::new("old");
        for step in 0..STEPS.len() {
            advance(&mut search, 1, step, true, 1000 * step as u64);
        }
        assert_eq!(
            [search.choice.identity, search.choice.preshared],
            ["old", "new"]
        );
    }

    #[test]
    fn nodes_agree_at_every_step_of_a_slow_rotation_and_after_any_reboot() {
        for (order, rebooted) in [([0, 1], 0), ([0, 1], 1), ([1, 0], 0), ([1, 0], 1)] {
            for reboot_at in 0..7 {
                let mut nodes = [TunnelSearch::new("old"), TunnelSearch::new("old")];
                let mut steps = [0, 0];
                for (turn, node) in (0..6).zip(order.into_iter().cycle()) {
                    steps[node] += 1;
                    if turn == reboot_at {
                        nodes[rebooted] = TunnelSearch::new(STEPS[steps[rebooted]][0]);
                    }
                    for now in (turn * 60..).take(60) {
                        let is_connected = agree(&nodes);
                        advance(&mut nodes[0], 0, steps[0], is_connected, now);
                        advance(&mut nodes[1], 1, steps[1], is_connected, now);
                    }
                    assert!(agree(&nodes), "{steps:?} {nodes:?}");
                }
                assert_eq!(nodes[0].choice.preshared, "new");
            }
        }
    }
}
