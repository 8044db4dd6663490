//! What other machines on the wire say about the addresses of this node, as troubles of its status.
//! Not here: hearing them (hands).

use super::Trouble;
use crate::exit;
use crate::protocol::Rival;
use crate::time::span;

/// Never more than a shadow over a service that runs: whether clients reach it, or the other machine, depends on whom they
/// believe.
pub fn trouble(rival: &Rival) -> Trouble {
    let (by, ago) = (&rival.by, span(rival.last_ms));
    let text = match rival.address {
        Some(address) if rival.unanswered => format!(
            "{by} answers this node, but not {address}, which is here (for {}): it or a switch between believes that another \
             machine has it; look at its neighbour table (ip neigh, arp -a) and its firewall",
            span(rival.for_ms)
        ),
        Some(address) => format!(
            "{by} also answers for {address}, which is here (for {}, last heard {ago} ago): find that machine and take the \
             address off it",
            span(rival.for_ms)
        ),
        None => format!(
            "{by} answers for addresses that nobody has (proxy ARP, last {ago} ago), so a takeover goes by silence alone: \
             switch proxy ARP off on it for this network"
        ),
    };
    Trouble { code: exit::DEGRADED, text }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_rival_and_who_answers_for_all_are_told_apart() {
        let mut rival = Rival {
            address: "192.0.2.7".parse().ok(),
            by: "02:00:00:00:00:01".into(),
            for_ms: 65_000,
            last_ms: 500,
            unanswered: false,
        };
        let said = trouble(&rival);
        assert_eq!(said.code, 1);
        assert!(said.text.starts_with("02:00:00:00:00:01 also answers for 192.0.2.7"), "{}", said.text);
        assert!(said.text.contains("for 1 min 5 s, last heard 0.5 s ago"), "{}", said.text);
        rival.unanswered = true;
        assert!(trouble(&rival).text.contains("answers this node, but not 192.0.2.7"));
        rival.address = None;
        assert!(trouble(&rival).text.contains("proxy ARP"));
    }
}
