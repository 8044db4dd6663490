//! Judges the exit statuses of `systole status` by what the pair's client saw.

use super::client::ClientResponse;
use std::time::{Duration, Instant};

/// A status may lag behind the client by the time that a service probe takes to confirm a failure.
const DETECTION: Duration = Duration::from_secs(10);
/// The same for the requests that confirm a recovery.
const RECOVERY: Duration = Duration::from_secs(2);

/// One call on one node.
#[derive(Debug, Clone)]
pub struct SeenStatus {
    pub began: Instant,
    pub ended: Instant,
    pub code: Option<i32>,
    /// The verdict and the problems.
    pub text: String,
}

impl SeenStatus {
    /// Degraded claims nothing about the clients, and so contradicts none.
    pub fn fault(&self, pages: &[ClientResponse]) -> Option<&'static str> {
        let successes_within = |span: Duration| -> Vec<bool> {
            let recent = pages
                .iter()
                .filter(|page| (self.began - span..self.ended).contains(&page.at));
            recent.map(|page| page.error.is_none()).collect()
        };
        let recent = successes_within(RECOVERY);
        match self.code? {
            0 if !successes_within(DETECTION).contains(&true) => Some("falsely fine"),
            2 if !recent.is_empty() && !recent.contains(&false) => Some("falsely down"),
            _ => None,
        }
    }
}

#[test]
fn fine_needs_a_page_and_down_a_failure() {
    let at = Instant::now() + DETECTION;
    for (code, error, expected) in [
        (0, None, None),
        (0, Some("refused"), Some("falsely fine")),
        (2, None, Some("falsely down")),
        (2, Some("refused"), None),
    ] {
        let page = ClientResponse {
            kind: super::request::RequestKind::Page,
            name: String::new(),
            at,
            error: error.map(str::to_owned),
        };
        let status = SeenStatus {
            began: at,
            ended: at + RECOVERY,
            code: Some(code),
            text: String::new(),
        };
        assert_eq!(status.fault(&[page]), expected);
    }
}
