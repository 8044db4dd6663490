//! `systole keys rotate`: the same command runs on every node, and takes a step only when the beats say that all have taken the one
//! before. Where it stands is in authkeys alone, so it can be interrupted and typed again.
//! Not here: what a step changes in the file (systole-config), the words for steps (status/keys.rs).
//!
//! The new key never crosses a link of the cluster: a listener who has the old one would get it. Standard output has its line and
//! nothing else, so that a pipe through ssh can carry it.

use super::{FILE, KeysArgs};
use crate::ctl::ask::report;
use crate::ctl::check::replace;
use crate::ctl::client::{Client, ClientError, Look, ReadKeys};
use crate::ctl::output;
use crate::ctl::status::keys::Step;
use crate::exit;
use crate::files::keys::source;
use crate::paths::Paths;
use std::io::{BufRead, IsTerminal, Read, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};
use systole_config::{Key, Rotation, Witness};
use systole_core::status::{KeyId, NodeStatus};
use systole_core::{NodeName, NodeState, Status};

const LOOK: Duration = Duration::from_millis(20);
/// A wait that takes longer says for whom.
const SILENCE: Duration = Duration::from_secs(5);
/// Frames under the old key may wait this long in a slow serial link, and would be refused with a warning.
const ON_THEIR_WAY: Duration = Duration::from_secs(1);
const LINE_MAX: u64 = 4096;

enum Stopped {
    Daemon(ClientError),
    Refused(String),
}

impl From<ClientError> for Stopped {
    fn from(error: ClientError) -> Stopped {
        Stopped::Daemon(error)
    }
}

impl From<String> for Stopped {
    fn from(why: String) -> Stopped {
        Stopped::Refused(why)
    }
}

struct Change<'a> {
    client: Client<'a>,
    path: PathBuf,
    end: Instant,
    /// The witness machine, which has a copy of the keys.
    witness: Option<NodeName>,
}

pub fn run(arguments: &KeysArgs, paths: &Paths) -> ExitCode {
    let end = Instant::now() + Duration::from_secs(arguments.wait.into());
    let witness = match crate::files::look(paths).files.map(|files| files.configuration.witness) {
        Ok(Some(Witness::Machine { name, .. })) => Some(name),
        _ => None,
    };
    let change = Change { client: Client::of(paths), path: paths.config().join(FILE), end, witness };
    match change.begin(arguments).and_then(|key| change.finish(&key)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(Stopped::Daemon(error)) => report(Err(error)),
        Err(Stopped::Refused(why)) => output::fail(exit::REFUSED, why),
    }
}

/// Progress is no reason to stop half way when nobody reads it.
fn say(text: &str) {
    let _ = writeln!(std::io::stderr(), "{text}");
}

impl Change<'_> {
    /// Step 1, unless it was taken before. Gives the new key.
    fn begin(&self, arguments: &KeysArgs) -> Result<Key, Stopped> {
        let handed = arguments.join.then(handed).transpose()?;
        let status = self.client.ask(Look)?.status;
        let file = self.read()?;
        let key = match (handed, file.next()) {
            (Some(key), _) if file.next().or(file.keys().active_key()) == Some(&key) => key,
            (None, Some(next)) => next.clone(),
            (handed, _) => {
                hindrance(&status, handed.is_some()).map_or(Ok(()), Err)?;
                let free = || file.free_number().ok_or("authkeys has no free number; take an old key out".to_owned());
                let key = handed.map_or_else(|| arguments.method.draw(free()?), Ok)?;
                self.write(&file.accepting(&key)?)?;
                key
            }
        };
        // An interrupted command may have written the file and no more.
        self.client.ask(ReadKeys)?;
        if !arguments.join {
            say("On each other node type `systole keys rotate --join`, and give it this line:");
            let mut out = std::io::stdout().lock();
            let written = out.write_all(&key.line()).and_then(|()| out.flush());
            written.map_err(|error| format!("cannot write the line: {error}; to go on: systole keys rotate"))?;
        }
        Ok(key)
    }

    /// The other steps, and the wait for the last node.
    fn finish(&self, key: &Key) -> Result<(), Stopped> {
        loop {
            let status = self.client.ask(Look)?.status;
            let here = status.nodes.iter().find(|node| node.me).and_then(|node| node.keys);
            let new = here.map(|keys| keys.next.unwrap_or(keys.signs)).filter(|new| new.index == key.index);
            let changed = || "authkeys was changed meanwhile; to go on: systole keys rotate".to_owned();
            let (new, step) = new.and_then(|new| Some((new, Step::of(here?, new)?))).ok_or_else(changed)?;
            say(&format!("{}: {}", status.node, step.words(key.index)));
            self.await_others(new, step)?;
            let file = self.read()?;
            match step {
                Step::Refuses => break,
                _ if file.next() != Some(key) => return Err(changed().into()),
                Step::Accepts => self.write(&file.signing(key))?,
                Step::Signs => {
                    if status.media.iter().any(|medium| medium.link.0.starts_with('/')) {
                        std::thread::sleep(ON_THEIR_WAY);
                    }
                    self.write(&file.alone(key))?;
                }
            }
            self.client.ask(ReadKeys)?;
        }
        say(&format!("Every node has key {} ({}), and no other.", key.index, key.method));
        if let Some(witness) = &self.witness {
            say(&format!(
                "The witness {witness} still has the old key, and does not count until you copy {FILE} to it."
            ));
        }
        Ok(())
    }

    fn await_others(&self, new: KeyId, step: Step) -> Result<(), Stopped> {
        let mut tell_at = Some(Instant::now() + SILENCE);
        loop {
            let status = self.client.ask(Look)?.status;
            let Some(why) = status.nodes.iter().find_map(|node| behind(node, new, step)) else { return Ok(()) };
            if Instant::now() >= self.end {
                return Err(format!("{why}. The pair works as it is; to go on: systole keys rotate").into());
            }
            if tell_at.take_if(|at| Instant::now() >= *at).is_some() {
                say(&format!("waiting: {why}"));
            }
            std::thread::sleep(LOOK);
        }
    }

    fn read(&self) -> Result<Rotation, String> {
        let file = source(&self.path)?;
        Rotation::of(&file, rustix::process::geteuid().as_raw())
            .map_err(|why| format!("{}: {why}", self.path.display()))
    }

    fn write(&self, text: &[u8]) -> Result<(), String> {
        let unwritten = |error| format!("cannot write {}: {error}. The pair works as it is", self.path.display());
        replace(&self.path, text).map_err(unwritten)
    }
}

/// The key in the first line of standard input.
fn handed() -> Result<Key, String> {
    let input = std::io::stdin().lock();
    if input.is_terminal() {
        say("Paste the line that the first node has printed:");
    }
    let mut line = Vec::new();
    input.take(LINE_MAX).read_until(b'\n', &mut line).map_err(|error| format!("cannot read the line: {error}"))?;
    Rotation::handed(&line).map_err(|why| format!("that is not the line of a key: {why}. Nothing was changed"))
}

/// Why no change may begin. A node that joins may give up a key of its own, as long as no node signs with that.
fn hindrance(status: &Status, joins: bool) -> Option<String> {
    let pending = status.nodes.iter().find(|node| node.me).and_then(|node| node.keys?.next);
    let of = |node: &NodeStatus| {
        let name = &node.name;
        Some(match node.keys {
            _ if !is_there(node) => format!("{name} and this node do not hear each other; see: systole status"),
            None if node.me => "an earlier version of systoled still runs here: systole restart".to_owned(),
            None if node.systole == Some(false) => {
                format!("{name} runs Heartbeat, which changes keys only when stopped")
            }
            None => format!("{name} has not told of its keys: upgrade it, or try again if it has just started"),
            Some(keys) if Some(keys.signs) == pending => {
                format!("{name} signs with the key of an unfinished change; end that first: systole keys rotate")
            }
            Some(keys) if keys.next.is_some() && !joins => {
                format!("{name} has begun a change; give its line to: systole keys rotate --join")
            }
            Some(_) => return None,
        })
    };
    status.nodes.iter().find_map(of).map(|why| format!("refused, and nothing was changed: {why}"))
}

fn is_there(node: &NodeStatus) -> bool {
    node.me || !matches!(node.state, NodeState::Dead | NodeState::Init) && node.hears_us != Some(false)
}

/// Why this node has not reached that step, if it has not.
fn behind(node: &NodeStatus, new: KeyId, step: Step) -> Option<String> {
    let (name, reached) = (&node.name, node.keys.and_then(|keys| Step::of(keys, new)));
    Some(match reached {
        _ if !is_there(node) => format!("{name} and this node do not hear each other"),
        Some(reached) if reached >= step => return None,
        Some(_) => format!("{name} is a step behind; if no command runs there: systole keys rotate"),
        None if node.keys.is_some_and(|keys| keys.next.is_some()) => {
            format!("{name} has another new key than this node; give it the line again: systole keys rotate --join")
        }
        None => format!("{name} does not have the new key yet; give it the line: systole keys rotate --join"),
    })
}
