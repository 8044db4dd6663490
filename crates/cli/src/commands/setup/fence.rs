//! `systole fence test`: queries each fence device of a peer and, after confirmation, power-cycles
//! the peer with it.

use crate::commands::client::{ControlClient, StatusQuery};
use crate::commands::operate::drill;
use crate::commands::output;
use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::{Args, Subcommand};
use std::io::IsTerminal;
use std::process::ExitCode;
use std::time::{Duration, Instant};
use systole_config::{Configuration, Severity, find_node};
use systole_drivers::fence::driver::{FOREIGN, FenceDriver, POWER_CYCLE_DELAY, PowerState};
use systole_host::config_files::{self, LoadOutcome};
use systole_host::paths::Paths;
use systole_host::state::fences;
use systole_protocol::exit;
use systole_protocol::time::{ms, span};
use systole_types::NodeName;
use systole_types::readiness::FenceTestResult;
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};

/// How long to wait for the node to boot before testing the next device.
const BOOTS_WITHIN: Duration = Duration::from_secs(600);

/// Arguments of `systole fence`.
#[derive(Debug, Args)]
pub struct FenceArgs {
    #[command(subcommand)]
    command: FenceCommand,
}

#[derive(Debug, Subcommand)]
enum FenceCommand {
    /// Query each fence device of a peer and, after confirmation, really power the peer off and on
    Test {
        /// The node to power off
        node: String,
        /// Do not ask for confirmation
        #[arg(long, conflicts_with = "ask_only")]
        yes: bool,
        /// Only query the devices; do not power anything off
        #[arg(long)]
        ask_only: bool,
    },
}

struct FenceTestRun<'a> {
    node: NodeName,
    paths: &'a Paths,
    /// The time within which a running node sends a heartbeat.
    beat: Duration,
    runtime: Runtime,
}

/// Runs `systole fence`.
pub fn run(arguments: &FenceArgs, paths: &Paths) -> ExitCode {
    let FenceCommand::Test {
        node,
        yes,
        ask_only,
    } = &arguments.command;
    match test(node, (!ask_only).then_some(*yes), paths) {
        Ok(message) => output::print(&format!("{message}\n"), 0),
        Err(why) => output::fail(exit::REFUSED, why),
    }
}

/// Runs the test. `confirmed` is `None` for `--ask-only`, and otherwise the value of `--yes`.
fn test(name: &str, confirmed: Option<bool>, paths: &Paths) -> Result<String> {
    let configuration = load_configuration(paths)?;
    let (node, devices) = chosen(&configuration, name)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let beat = 2 * configuration.core.timing.keepalive() + Duration::from_secs(1);
    let trial = FenceTestRun {
        node: node.clone(),
        paths,
        beat,
        runtime,
    };
    let asked: Vec<(&FenceDriver, bool)> = devices
        .iter()
        .filter_map(|one| Some((one, trial.query(one)?)))
        .collect();
    let good: Vec<&FenceDriver> = asked
        .iter()
        .filter(|(_, good)| *good)
        .map(|(device, _)| *device)
        .collect();
    let mut failed = asked.len() - good.len();
    match confirmed {
        _ if good.is_empty() => {
            return Err(anyhow!(
                "no working fence device was found for {node}, so nothing was switched off. Check the device, \
                 and its `#@ fence` line in ha.cf"
            ));
        }
        None => {}
        Some(false) if !std::io::stdin().is_terminal() => {
            bail!(
                "nothing was switched off, because there is no terminal to ask for confirmation. Use --yes to \
                 power the node off, or --ask-only to query its power state"
            );
        }
        Some(false) if !drill::confirm(&trial.question()) => {
            bail!("cancelled; nothing was switched off")
        }
        Some(_) => failed += trial.switch_each(&good)?,
    }
    match (failed, confirmed) {
        (0, None) => Ok("Nothing was switched off.".to_owned()),
        (0, Some(_)) => Ok(format!(
            "Passed. To test the other direction, run on {node}: systole fence test {}",
            configuration.core.me
        )),
        _ => Err(anyhow!(
            "{failed} of the {} fence devices of {node} failed. Fix the errors above, then repeat the test",
            asked.len()
        )),
    }
}

fn load_configuration(paths: &Paths) -> Result<Configuration> {
    let LoadOutcome {
        diagnostics: found,
        files,
    } = config_files::load(paths);
    let relevant = found
        .iter()
        .filter(|found| found.severity == Severity::Error || found.code.starts_with("fence-"));
    relevant.for_each(|found| eprintln!("{}", systoled::diagnostics::render(found)));
    let files = files?;
    ensure!(
        files.fallback_reason.is_none(),
        "fix the configuration errors first"
    );
    Ok(files.configuration)
}

fn chosen<'c>(
    configuration: &'c Configuration,
    name: &str,
) -> Result<(&'c NodeName, Vec<FenceDriver>)> {
    let nodes = &configuration.core.nodes;
    let all: Vec<&str> = nodes.iter().map(NodeName::as_str).collect();
    let node = find_node(nodes, name)
        .with_context(|| format!("no node is called {name}; the nodes are {}", all.join(", ")))?;
    if *node == configuration.core.me {
        return Err(anyhow!(
            "refused: {node} is this machine, which could not switch itself on again; run this on another node"
        ));
    }
    let devices = FenceDriver::all_of(configuration, node);
    if devices.is_empty() {
        return Err(anyhow!(
            "ha.cf has no fence device for {node}; add `#@ fence {node} ...`"
        ));
    }
    Ok((node, devices))
}

impl FenceTestRun<'_> {
    /// Queries a device and returns whether it works, or `None` if it does not control this node.
    fn query(&self, device: &FenceDriver) -> Option<bool> {
        let node = &self.node;
        let started_at = Instant::now();
        let power = self.runtime.block_on(device.power_state());
        let took = span(ms(started_at.elapsed()));
        let is_foreign = matches!(power, Ok(PowerState::Foreign));
        let message = match power {
            Ok(PowerState::On) => Ok(format!("answers in {took}: {node} is on")),
            Ok(PowerState::Unknown) => Ok(format!("answers in {took}, and can reset {node}")),
            Ok(PowerState::Off) if self.still_beats() == Some(true) => Err(anyhow!(
                "the device reports that {node} is off, but its heartbeats still arrive; check the outlet and \
                 the options in the fence line"
            )),
            Ok(PowerState::Off) => Ok(format!("answers in {took}: {node} is off")),
            Ok(PowerState::Foreign) => Ok(format!("skipped: {FOREIGN}")),
            Err(error) => Err(error.into()),
        };
        let works = print_result(device, message);
        if is_foreign { None } else { Some(works) }
    }

    fn question(&self) -> String {
        let node = &self.node;
        format!(
            "{node} will lose power without a shutdown. To move its groups first, run: systole takeover\nSwitch \
             {node} off?"
        )
    }

    /// Power-cycles the node with each device, and returns the number of devices that failed.
    fn switch_each(&self, all: &[&FenceDriver]) -> Result<usize> {
        // From here on a Ctrl-C or a lost connection must not leave the node off.
        let _runtime = self.runtime.enter();
        let kinds = [
            SignalKind::interrupt(),
            SignalKind::hangup(),
            SignalKind::terminate(),
        ];
        let mut signals = kinds
            .map(signal)
            .into_iter()
            .collect::<Result<Vec<_>, _>>()?;
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        let mut go_on = || {
            // Run the Tokio runtime briefly, because it delivers signals only while it runs.
            self.runtime
                .block_on(tokio::time::sleep(Duration::from_millis(100)));
            let interrupted = signals
                .iter_mut()
                .any(|signal| signal.poll_recv(&mut context).is_ready());
            if interrupted {
                Err(anyhow!("interrupted"))
            } else {
                Ok(())
            }
        };
        let mut failed = 0;
        let mut was_heard = false;
        for device in all {
            // The test watches the heartbeats stop, so the node must first boot after the previous
            // device's test.
            if was_heard {
                let node = &self.node;
                let started_at = Instant::now();
                let limit = span(ms(BOOTS_WITHIN));
                print_result(
                    device,
                    Ok(format!(
                        "waiting up to {limit} for {node} to boot; Ctrl-C ends the test"
                    )),
                );
                while started_at.elapsed() < BOOTS_WITHIN && self.still_beats() == Some(false) {
                    go_on()?;
                }
            }
            was_heard = self.still_beats() == Some(true);
            go_on()?;
            failed += usize::from(!self.switch(device, was_heard));
        }
        go_on()?;
        Ok(failed)
    }

    fn switch(&self, device: &FenceDriver, heard: bool) -> bool {
        let node = &self.node;
        let started_at = Instant::now();
        let off = self.runtime.block_on(device.off());
        let took = span(ms(started_at.elapsed()));
        let rest = Instant::now() + POWER_CYCLE_DELAY;
        let result = match off.map(|()| heard.then(|| self.still_beats()).flatten()) {
            Err(error) => FenceTestResult::Failed(error.to_string()),
            Ok(Some(true)) => FenceTestResult::Failed(format!(
                "the device reports that {node} is off, but its heartbeats still arrive; it may have switched \
                 off another machine. Check the address and outlet in the fence line of ha.cf"
            )),
            Ok(Some(false)) => FenceTestResult::Passed,
            Ok(None) => FenceTestResult::Never,
        };
        let message = match &result {
            FenceTestResult::Failed(why) => Err(anyhow!("{why}")),
            FenceTestResult::Passed => Ok(format!(
                "{node} is off after {took}, and its heartbeats have stopped"
            )),
            FenceTestResult::Never => Ok(format!(
                "{node} is off after {took}, but sent no heartbeats before, so check that the right machine \
                 lost power. This does not count as a pass. Repeat the test with systoled running on both nodes"
            )),
        };
        let off = print_result(device, message) & self.record(device, result);
        std::thread::sleep(rest.saturating_duration_since(Instant::now()));
        // Power on even after a failure, because the device may have switched something off.
        let on = self.runtime.block_on(device.on()).map_err(|why| {
            anyhow!(
                "{node} may still be off: {why}. Check it, and power it on by hand if necessary"
            )
        });
        print_result(device, on.map(|message| format!("{node} {message}"))) && off
    }

    /// Saves a fence device's test result for the daemon. If the test verified nothing, the
    /// previous result is kept.
    fn record(&self, device: &FenceDriver, result: FenceTestResult) -> bool {
        let state_dir = &self.paths.state_dir;
        if result != FenceTestResult::Never
            && let Err(error) = fences::record(state_dir, device.fingerprint(), result)
        {
            let why = anyhow!(
                "cannot save the test result in {}: {error}",
                state_dir.display()
            );
            return print_result(device, Err(why));
        }
        true
    }

    /// Returns whether the node is still sending heartbeats, or `None` if the local daemon does not
    /// respond.
    fn still_beats(&self) -> Option<bool> {
        // Ignore a last heartbeat that may still be in transit.
        let from = Instant::now() + Duration::from_millis(500);
        loop {
            let since = ms(from.elapsed());
            let status_report = ControlClient::of(self.paths)
                .request(StatusQuery)
                .ok()
                .filter(|status_report| status_report.age_ms == 0)?;
            let age = status_report
                .status
                .nodes
                .iter()
                .find(|node| node.name == self.node)?
                .last_beat_ms;
            if age.is_some_and(|age| age < since) {
                return Some(true);
            } else if age.is_none() || since > ms(self.beat) {
                return Some(false);
            }
            std::thread::sleep(Duration::from_millis(100));
        }
    }
}

/// Prints a device's result and returns true for success. Output errors are ignored, so a lost
/// terminal does not abort the test.
fn print_result(device: &FenceDriver, message: Result<String>) -> bool {
    let good = message.is_ok();
    let _ = output::print(
        &format!(
            "{device}: {}\n",
            message.unwrap_or_else(|why| format!("FAILED: {why}"))
        ),
        0,
    );
    good
}
