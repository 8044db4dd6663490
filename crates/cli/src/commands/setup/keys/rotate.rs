//! `systole keys rotate`. The command runs on every node, and takes each step only when the
//! heartbeats show that all nodes have completed the previous one. Progress is stored only in
//! authkeys, so the command can be interrupted and run again.
//!
//! The new key is never sent over a cluster link, where anyone with the old key could read it.
//! Standard output carries only the key line, so that it can be piped through SSH.

use super::{FILE, KeysArgs};
use crate::commands::check::replace;
use crate::commands::client::{ClientError, ControlClient, ReadKeys, StatusQuery};
use crate::commands::operate::switchover::report;
use crate::commands::output;
use crate::commands::status::keys::RotationStep;
use anyhow::{Context, Result, anyhow, bail};
use std::io::{BufRead, IsTerminal, Read, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};
use systole_config::{AuthKey, KeyRotation, WitnessConfig};
use systole_host::config_files::keys::source;
use systole_host::paths::Paths;
use systole_protocol::exit;
use systole_types::status::{KeyId, NodeStatus};
use systole_types::{ClusterStatus, NodeName, NodeState};

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// After this delay, the command prints which node it is waiting for.
const EXPLAIN_AFTER: Duration = Duration::from_secs(5);
/// Frames with the old key may be queued this long on a slow serial link. Rejecting them would log
/// a warning.
const SERIAL_DRAIN_TIME: Duration = Duration::from_secs(1);
/// A replica's driver learns a new key within this time. The primary of an earlier version does not wait
/// for that before it changes its password.
const REPLICA_LEARNS_WITHIN: Duration = Duration::from_secs(12);
const LINE_MAX: u64 = 4096;
/// The first version that gives each replica driver its own secret, and waits until the replica has it.
const SEPARATE_SECRETS_FROM: (u32, u32) = (0, 7);

struct RotationRun<'a> {
    client: ControlClient<'a>,
    path: PathBuf,
    end: Instant,
    /// The witness machine, which has a copy of the keys.
    witness: Option<NodeName>,
}

/// Runs `systole keys rotate`.
pub fn run(arguments: &KeysArgs, paths: &Paths) -> ExitCode {
    let end = Instant::now() + Duration::from_secs(arguments.wait.into());
    let witness = match systole_host::config_files::load(paths)
        .files
        .map(|files| files.configuration.witness)
    {
        Ok(Some(WitnessConfig::Machine { name, .. })) => Some(name),
        _ => None,
    };
    let change = RotationRun {
        client: ControlClient::of(paths),
        path: paths.config().join(FILE),
        end,
        witness,
    };
    match change.begin(arguments).and_then(|key| change.finish(&key)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => match error.downcast::<ClientError>() {
            Ok(error) => report(Err(error)),
            Err(error) => output::fail(exit::REFUSED, error),
        },
    }
}

/// Prints progress. Output errors are ignored, so that they cannot interrupt the rotation.
fn print_progress(text: &str) {
    let _ = writeln!(std::io::stderr(), "{text}");
}

impl RotationRun<'_> {
    /// Performs step 1 of the rotation (making this node accept the new key), unless it is already
    /// done. Returns the new key.
    fn begin(&self, arguments: &KeysArgs) -> Result<AuthKey> {
        let handed = arguments.join.then(read_key_from_stdin).transpose()?;
        let status = self.client.request(StatusQuery)?.status;
        let file = self.read()?;
        let key = match (handed, file.next()) {
            (Some(key), _) if file.next().or(file.keys().active_key()) == Some(&key) => key,
            (None, Some(next)) => next.clone(),
            (handed, _) => {
                if let Some(why) = refusal_reason(&status, handed.is_some()) {
                    bail!(why);
                }
                let key = match handed {
                    Some(key) => key,
                    None => new_key(arguments, &file, &status)?,
                };
                self.write(&file.accepting(&key)?)?;
                key
            }
        };
        // An interrupted run may have written the file without notifying the daemon.
        self.client.request(ReadKeys)?;
        if !arguments.join {
            print_progress(
                "On each other node, run `systole keys rotate --join` and paste this line:",
            );
            let mut out = std::io::stdout().lock();
            let written = out.write_all(&key.line()).and_then(|()| out.flush());
            written.map_err(|error| {
                anyhow!("cannot print the new key: {error}; to resume, run: systole keys rotate")
            })?;
        }
        Ok(key)
    }

    /// Performs the remaining steps and waits for all nodes to finish.
    fn finish(&self, key: &AuthKey) -> Result<()> {
        loop {
            let status = self.client.request(StatusQuery)?.status;
            let here = status
                .nodes
                .iter()
                .find(|node| node.me)
                .and_then(|node| node.keys);
            let new = here
                .map(|keys| keys.next.unwrap_or(keys.signs))
                .filter(|new| new.index == key.index);
            let changed = || {
                anyhow!(
                    "authkeys was changed during the rotation; to resume, run: systole keys rotate"
                )
            };
            let (new, step) = new
                .and_then(|new| Some((new, RotationStep::of(here?, new)?)))
                .ok_or_else(changed)?;
            print_progress(&format!("{}: {}", status.node, step.describe(key.index)));
            self.await_others(new, step)?;
            let has_replica = status.groups.iter().any(|group| group.replica.is_some());
            if step == RotationStep::Accepts && has_replica && has_earlier_version(&status) {
                print_progress("waiting: the replicas are learning the new key");
                std::thread::sleep(REPLICA_LEARNS_WITHIN);
            }

            let file = self.read()?;
            match step {
                RotationStep::Refuses => break,
                _ if file.next() != Some(key) => return Err(changed()),
                RotationStep::Accepts => self.write(&file.signing(key))?,
                RotationStep::Signs => {
                    if status
                        .media
                        .iter()
                        .any(|local_link| local_link.link.0.starts_with('/'))
                    {
                        std::thread::sleep(SERIAL_DRAIN_TIME);
                    }
                    self.write(&file.without_old_keys(key))?;
                }
            }
            self.client.request(ReadKeys)?;
        }
        print_progress(&format!(
            "Every node now uses only key {} ({}).",
            key.index, key.method
        ));
        if let Some(witness) = &self.witness {
            print_progress(&format!(
                "The witness {witness} still has the old key, and cannot vote until you copy {FILE} to it."
            ));
        }
        Ok(())
    }

    fn await_others(&self, new: KeyId, step: RotationStep) -> Result<()> {
        let mut tell_at = Some(Instant::now() + EXPLAIN_AFTER);
        loop {
            let status = self.client.request(StatusQuery)?.status;
            let Some(why) = status.nodes.iter().find_map(|node| behind(node, new, step)) else {
                return Ok(());
            };
            if Instant::now() >= self.end {
                bail!("{why}. The cluster keeps working; to resume, run: systole keys rotate");
            }
            if tell_at.take_if(|at| Instant::now() >= *at).is_some() {
                print_progress(&format!("waiting: {why}"));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn read(&self) -> Result<KeyRotation> {
        let file = source(&self.path)?;
        KeyRotation::of(&file, rustix::process::geteuid().as_raw())
            .map_err(|why| anyhow!("{}: {why}", self.path.display()))
    }

    fn write(&self, text: &[u8]) -> Result<()> {
        let unwritten = |error| {
            anyhow!(
                "cannot write {}: {error}. The cluster keeps working. Fix the cause, then repeat this command",
                self.path.display()
            )
        };
        replace(&self.path, text).map_err(unwritten)
    }
}

fn new_key(arguments: &KeysArgs, file: &KeyRotation, status: &ClusterStatus) -> Result<AuthKey> {
    let number = file
        .free_number()
        .context("authkeys has no free key number; remove an old key")?;
    let mut key = arguments.method.generate(number)?;
    // An earlier version would derive other passwords from a marked key than its peer.
    if !has_earlier_version(status) {
        key.separate_secrets();
    }
    Ok(key)
}

fn has_earlier_version(status: &ClusterStatus) -> bool {
    let mut nodes = status.nodes.iter();
    nodes.any(|node| node.release() < Some(SEPARATE_SECRETS_FROM))
}

/// Reads the key from the first line of standard input.
fn read_key_from_stdin() -> Result<AuthKey> {
    let input = std::io::stdin().lock();
    if input.is_terminal() {
        print_progress("Paste the key line that `systole keys rotate` printed on the other node:");
    }
    let mut line = Vec::new();
    input
        .take(LINE_MAX)
        .read_until(b'\n', &mut line)
        .map_err(|error| anyhow!("cannot read the key from standard input: {error}"))?;
    KeyRotation::parse_key_line(&line).map_err(|why| {
        anyhow!(
            "invalid key line: {why}. Nothing was changed. Try again with the whole line that `systole keys rotate` \
         printed"
        )
    })
}

/// Returns the reason why a key rotation cannot start. With `--join`, a node may discard the new
/// key of its own unfinished rotation, as long as no node signs with that key.
fn refusal_reason(status: &ClusterStatus, joins: bool) -> Option<String> {
    let pending = status
        .nodes
        .iter()
        .find(|node| node.me)
        .and_then(|node| node.keys?.next);
    let of = |node: &NodeStatus| {
        let name = &node.name;
        Some(match node.keys {
            _ if !is_there(node) => {
                format!("{name} and this node cannot reach each other; see systole status")
            }
            None if node.me => {
                "an earlier version of systoled still runs here; run: systole restart".to_owned()
            }
            None if node.systole == Some(false) => {
                format!(
                    "{name} runs Heartbeat, which changes keys only when stopped. Upgrade that node to Systole \
                     first"
                )
            }
            None => format!(
                "{name} has not reported its keys. If it has just started, try again. Otherwise, upgrade \
                 Systole there"
            ),
            Some(keys) if Some(keys.signs) == pending => {
                format!(
                    "{name} uses the key of an unfinished rotation. To finish that rotation first, run: systole \
                     keys rotate"
                )
            }
            Some(keys) if keys.next.is_some() && !joins => {
                format!(
                    "{name} has already started a rotation. Run `systole keys rotate --join` here, and paste \
                     the key line that {name} printed"
                )
            }
            Some(_) => return None,
        })
    };
    status
        .nodes
        .iter()
        .find_map(of)
        .map(|why| format!("refused, and nothing was changed: {why}"))
}

fn is_there(node: &NodeStatus) -> bool {
    node.me
        || !matches!(node.state, NodeState::Dead | NodeState::Init) && node.hears_us != Some(false)
}

/// Returns the reason why a node has not reached `step`, or `None` if it has.
fn behind(node: &NodeStatus, new: KeyId, step: RotationStep) -> Option<String> {
    let name = &node.name;
    let reached = node.keys.and_then(|keys| RotationStep::of(keys, new));
    Some(match reached {
        _ if !is_there(node) => format!("{name} and this node cannot reach each other"),
        Some(reached) if reached >= step => return None,
        Some(_) => format!(
            "{name} is a step behind in the key rotation; if its rotation was interrupted, run there: systole \
             keys rotate"
        ),
        None if node.keys.is_some_and(|keys| keys.next.is_some()) => {
            format!(
                "{name} has a different new key; run `systole keys rotate --join` there and paste the key line \
                 again"
            )
        }
        None => format!(
            "{name} does not have the new key yet; run `systole keys rotate --join` there and paste the key line"
        ),
    })
}
