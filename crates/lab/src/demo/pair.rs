//! What the steps of the demo share: the tutorial's names, and waits that show their progress. Alpha is the master, beta the slave.
//! Not here: verdicts.

use super::report::Report;
use super::{DEADTIME, PATIENCE};
use crate::prober::PERIOD;
use crate::{ADDRESS, Member, Pair, Seen, Status, Stop, Wiring, last_lines};
use anyhow::{Context, Result};
use std::path::Path;
use std::time::{Duration, Instant};

impl Pair {
    pub(super) fn of_tutorial(stop: &Stop, program: &Path) -> Result<Pair> {
        let wiring = Wiring { names: ["nico.test.local", "dracofeu"], program: Some(program), ..Wiring::default() };
        let mut pair = Pair::new(stop, &wiring, |node| Ok(Member::new(node)))?;
        pair.browse(PERIOD)?;
        Ok(pair)
    }

    /// Waits for the first good page of `who` since `from`.
    pub(super) fn page_of(&self, report: &Report, who: &str, from: Instant) -> Result<Instant> {
        let what = format!("the page of {who}");
        report.wait(self.stop(), &what, PATIENCE, || Ok(self.prober.look(|seen| seen.first(from, who))))
    }

    /// Waits until `count` requests in a row were answered by `who`.
    pub(super) fn steady(&self, report: &Report, who: &str, count: usize) -> Result<()> {
        let from = Instant::now();
        let what = format!("{count} pages in a row from {who}");
        report.wait(self.stop(), &what, PATIENCE, || {
            Ok(self.prober.look(|seen| seen.steady(from, who, count)).then_some(()))
        })
    }

    /// Waits until the master alone serves, as at the start of every step.
    pub(super) fn home(&self, report: &Report) -> Result<()> {
        self.steady(report, self.alpha.node.name(), 100)?;
        self.only_holder(report, self.alpha.node.name())
    }

    /// Waits until `who` holds the address, and nobody else.
    pub(super) fn only_holder(&self, report: &Report, who: &str) -> Result<()> {
        let what = format!("the address on {who} alone");
        report.wait(self.stop(), &what, DEADTIME, || Ok((self.holders.now()? == [who]).then_some(())))
    }

    /// Outage of the move to `who` that began after `from`.
    pub(super) fn moved(&self, from: Instant, who: &str) -> Result<Duration> {
        self.prober.look(|seen| seen.moved(from, who)).with_context(|| format!("{who} never answered"))
    }

    /// Starts the daemon wherever a machine or its daemon is down.
    pub(super) fn start_what_is_down(&mut self) -> Result<()> {
        for member in self.both_mut() {
            if !member.node.is_on() {
                member.node.power_on()?;
            }
            if member.alive().is_err() {
                member.start()?;
            }
        }
        Ok(())
    }

    /// The last words of both daemons, for a step that failed: enough for a move, the way back, and what came between.
    pub(super) fn explain(&self, report: &mut Report) {
        for member in self.both().into_iter().filter(|member| member.daemon.is_some()) {
            report.say(&format!("  The last words of the daemon on {}:", member.node.name()));
            report.quote(&last_lines(&member.said(), 40));
        }
    }

    /// What to type while `--keep` holds the pair.
    pub(super) fn how_to_play(&self) -> Vec<String> {
        let mut lines = vec!["Type this in another terminal, as root.".to_owned()];
        for member in self.both() {
            let Ok(pid) = member.node.pid() else { continue };
            let name = member.node.name();
            lines.push(format!("  A shell on {name} (there: systole status, systole standby, ps aux, ip address):"));
            lines.push(format!("    nsenter -t {pid} -m -u -i -n -p env PATH=\"$PATH:/opt/systole/bin\" bash"));
            if let Some(port) = member.node.port() {
                let switch = self.lab.switch_pid();
                lines.push(format!(
                    "  Pull its RJ45, or put it back: nsenter -t {switch} -n ip link set {port} down|up"
                ));
            }
        }
        lines.push("  The client's browser, if curl is installed:".to_owned());
        lines.push(format!("    nsenter -t {} -n curl http://{ADDRESS}/", self.client.pid()));
        lines.push(format!("  The logs: {}/logs", self.lab.directory().display()));
        lines.push("  The end of it all: Ctrl-C here.".to_owned());
        lines
    }
}

impl Member {
    /// Starts the daemon as a person does, and has it record what it decides.
    pub(super) fn start(&mut self) -> Result<()> {
        self.launch(&["systole", "daemon", "--log", "human", "--record"])
    }

    pub(super) fn runs_apache(&self) -> Result<bool> {
        Ok(!self.node.pids(Seen::is_apache)?.is_empty())
    }

    /// The age of the newest beat of `other`, if the daemon answers and has heard one.
    pub(super) fn last_beat(&self, other: &str) -> Result<Option<Duration>> {
        Ok(Status::of(&self.node)?.node(other).last_beat_ms.map(Duration::from_millis))
    }
}
