//! Records a power failure as a terminal session, in the asciicast format. `make recording` turns it
//! into the animation of the README.

use crate::pair::{TestNode, TestPair, pair_with};
use serde_json::json;
use std::time::{Duration, Instant};

/// The configuration that the README shows.
const HA_CF: &str = "#@ profile default\nbcast eth0\nauto_failback off\nnode alpha beta\n";
/// Narrow enough to be legible on a phone.
const COLUMNS: usize = 44;
const ROWS: usize = 18;
/// The lines of the status with the verdict and the group. The others are too long for that width.
const STATUS_LINES: usize = 3;
/// The time that each line about the client covers.
const INTERVAL: Duration = Duration::from_millis(200);
/// The time for a viewer to read a command's output.
const READING_TIME: Duration = Duration::from_secs(3);

/// Terminal output, with the real time at which each line appeared.
struct TerminalSession {
    began: Instant,
    lines: Vec<String>,
}

impl TerminalSession {
    fn new() -> Self {
        let header = json!({"version": 2, "width": COLUMNS, "height": ROWS});
        Self {
            began: Instant::now(),
            lines: vec![header.to_string()],
        }
    }

    fn print(&mut self, text: &str) {
        let output = format!("{text}\n").replace('\n', "\r\n");
        let event = json!([self.began.elapsed().as_secs_f64(), "o", output]);
        self.lines.push(event.to_string());
    }

    fn show_status(&mut self, node: &TestNode) {
        let name = node.node.name();
        self.print(&format!(
            "\x1b[1m{name}# systole status | head -n {STATUS_LINES}\x1b[0m"
        ));
        let status = node.systole(&["status"]).out;
        for line in status.lines().take(STATUS_LINES) {
            self.print(line);
        }
        self.print("");
    }

    /// Shows who answered the client in the next interval, and returns that node.
    fn show_client(&mut self, pair: &TestPair) -> Option<&'static str> {
        let from = Instant::now();
        pair.idle(INTERVAL).unwrap();
        let server = ["beta", "alpha"]
            .into_iter()
            .find(|name| pair.prober.query(|seen| seen.first(from, name).is_some()));

        match server {
            Some(name) => self.print(&format!("client: \x1b[32mgot the page from {name}\x1b[0m")),
            None => self.print("client: \x1b[31mno answer\x1b[0m"),
        }
        server
    }
}

#[test]
#[ignore = "make recording"]
fn power_failure_is_recorded_for_the_readme() {
    let path = std::env::var("SYSTOLE_RECORDING").expect("SYSTOLE_RECORDING names no file");
    let mut pair = pair_with(HA_CF);
    pair.up();
    pair.wait("the host probe and the service probe", |pair| {
        let status = pair.beta.systole(&["status"]);
        let is_probed = !status.out.contains("that clients reach");
        Ok(status.code() == Some(0) && is_probed && status.out.contains("begins within 0."))
    });

    let mut session = TerminalSession::new();
    session.show_status(&pair.beta);
    pair.idle(READING_TIME).unwrap();
    for _ in 0..3 {
        assert_eq!(session.show_client(&pair), Some("alpha"));
    }

    session.print("\x1b[33malpha loses power\x1b[0m");
    let cut = pair.alpha.power_cut();
    while session.show_client(&pair) != Some("beta") {
        assert!(cut.elapsed() < crate::pair::TIMEOUT, "{}", pair.logs());
    }
    for _ in 0..2 {
        assert_eq!(session.show_client(&pair), Some("beta"));
    }

    let outage = pair.prober.query(|seen| seen.moved(cut, "beta")).unwrap();
    session.print(&format!(
        "\nThe site was down for {:.2} s.",
        outage.as_secs_f64()
    ));
    std::fs::write(path, session.lines.join("\n") + "\n").unwrap();
}
