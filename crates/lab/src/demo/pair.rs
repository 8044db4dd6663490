//! Helpers shared by the demo steps, mostly waits that show their progress. Alpha is the home node,
//! and beta the standby.

use super::WAIT_TIMEOUT;
use super::outage::Outage;
use super::report::DemoReport;
use crate::measure::prober::PERIOD;
use crate::{
    ADDRESS, DaemonNode, LabPair, LabProcessInfo, PairOptions, StatusJson, StopSignal, last_lines,
};
use anyhow::{Context, Result};
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

impl LabPair {
    pub(super) fn of_tutorial(stop: &StopSignal, program: &Path) -> Result<LabPair> {
        let options = PairOptions {
            names: ["nico.test.local", "dracofeu"],
            program: Some(program),
            ..PairOptions::default()
        };
        let mut pair = LabPair::new(stop, &options, |node| Ok(DaemonNode::new(node)))?;
        pair.start_probing(PERIOD)?;
        Ok(pair)
    }

    /// Waits for the first successful response from `who` after `from`.
    pub(super) fn wait_for_response(
        &self,
        report: &DemoReport,
        who: &str,
        from: Instant,
    ) -> Result<Instant> {
        let what = format!("a response from {who}");
        report.wait(self.stop(), &what, WAIT_TIMEOUT, || {
            Ok(self.prober.query(|timeline| timeline.first(from, who)))
        })
    }

    /// Waits until `count` requests in a row were answered by `who`.
    pub(super) fn steady(&self, report: &DemoReport, who: &str, count: usize) -> Result<()> {
        let from = Instant::now();
        let what = format!("{count} consecutive responses from {who}");
        report.wait(self.stop(), &what, WAIT_TIMEOUT, || {
            Ok(self
                .prober
                .query(|timeline| timeline.steady(from, who, count))
                .then_some(()))
        })
    }

    /// Waits until only the home node serves, which is the starting state of every step.
    pub(super) fn wait_until_home_serves(&self, report: &DemoReport) -> Result<()> {
        self.steady(report, self.alpha.node.name(), 100)?;
        self.wait_for_sole_active_node(report, self.alpha.node.name())
    }

    /// Waits until `who` holds the address, and nobody else.
    pub(super) fn wait_for_sole_active_node(&self, report: &DemoReport, who: &str) -> Result<()> {
        let what = format!("the service address to be on {who} only");
        report.wait(self.stop(), &what, WAIT_TIMEOUT, || {
            Ok((self.holders.now()? == [who]).then_some(()))
        })
    }

    /// Returns the time without responses in which the service moved to node `who` after `from`.
    pub(super) fn gap_of_move(&self, from: Instant, who: &str) -> Result<Range<Instant>> {
        let (end, length) = self
            .prober
            .query(|timeline| timeline.first(from, who).zip(timeline.moved(from, who)))
            .with_context(|| format!("{who} never answered"))?;
        Ok(end.checked_sub(length).unwrap_or(from)..end)
    }

    /// Returns the longest outage since `from`. `apache` are the times in which Apache was stopping
    /// or starting.
    pub(super) fn outage_since(&self, from: Instant, apache: Vec<Range<Instant>>) -> Outage {
        let gap = self
            .prober
            .query(|timeline| timeline.longest_gap(from, Instant::now()));
        let start = gap.end.checked_sub(gap.length).unwrap_or(from);
        Outage::of(&(start..gap.end), apache)
    }

    /// Returns the times in which Apache was stopping or starting on either node. Both daemons must
    /// run.
    pub(super) fn apache_spans(&self) -> Result<Vec<Range<Instant>>> {
        Ok([self.alpha.apache_spans()?, self.beta.apache_spans()?].concat())
    }

    /// Returns whether the address has stayed on the home node since `from`, and Apache has neither
    /// stopped nor started there.
    pub(super) fn is_undisturbed_since(&self, from: Instant) -> Result<bool> {
        let apache = self.alpha.apache_spans()?;
        Ok(self.holders.changes(from)?.is_empty() && apache.iter().all(|span| span.start < from))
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

    /// Prints the end of both daemon logs after a failed step. Forty lines cover a failover and a
    /// failback.
    pub(super) fn print_log_tails(&self, report: &mut DemoReport) {
        for member in self
            .both()
            .into_iter()
            .filter(|member| member.daemon.is_some())
        {
            report.print(&format!(
                "  End of the daemon's log on {}:",
                member.node.name()
            ));
            report.quote(&last_lines(&member.daemon_log(), 40));
        }
    }

    /// Returns the instructions that `--keep` prints.
    pub(super) fn instructions(&self) -> Vec<String> {
        let mut lines = vec!["Run these commands as root in another terminal.".to_owned()];
        for member in self.both() {
            let Ok(pid) = member.node.pid() else { continue };
            let name = member.node.name();
            lines.push(format!(
                "  Open a shell on {name} (then try systole status, systole standby, ps aux, ip address):"
            ));
            lines.push(format!(
                "    nsenter -t {pid} -m -u -i -n -p env PATH=\"$PATH:/opt/systole/bin\" bash"
            ));
            if let Some(port) = member.node.port() {
                let switch = self.lab.switch_pid();
                lines.push(format!(
                    "  Unplug or reconnect its network cable: nsenter -t {switch} -n ip link set {port} down|up"
                ));
            }
        }
        lines.push("  Request the web page from the client (needs curl):".to_owned());
        lines.push(format!(
            "    nsenter -t {} -n curl http://{ADDRESS}/",
            self.client.pid()
        ));
        lines.push(format!("  Logs: {}/logs", self.lab.directory().display()));
        lines.push("  Press Ctrl-C here to stop the demo and clean up.".to_owned());
        lines
    }
}

impl DaemonNode {
    /// Starts the daemon in the foreground, with recording enabled.
    pub(super) fn start(&mut self) -> Result<()> {
        self.launch(&["systole", "daemon", "--log", "human", "--record"])
    }

    pub(super) fn runs_apache(&self) -> Result<bool> {
        Ok(!self.node.pids(LabProcessInfo::is_apache)?.is_empty())
    }

    /// Returns the age of the latest heartbeat from `other`, if the daemon responds and has
    /// received one.
    pub(super) fn last_beat(&self, other: &str) -> Result<Option<Duration>> {
        Ok(StatusJson::of(&self.node)?
            .node(other)
            .last_beat_ms
            .map(Duration::from_millis))
    }
}
