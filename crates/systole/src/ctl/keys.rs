//! `systole keygen` and `systole keys`: a key for a new pair, and the keys of a running one.
//! Not here: the course of a change (keys/rotate.rs), the text of its steps (systole-config).

mod rotate;

use super::ask::report;
use super::client::{Client, Look};
use super::output;
use super::status::keys::nodes;
use crate::exit;
use crate::machine::random;
use crate::paths::Paths;
use crate::state::{Directory, Store, Writer};
use clap::{Args, ValueEnum};
use std::process::ExitCode;
use systole_config::{Key, Method};

const FILE: &str = "authkeys";

/// What `keygen` takes.
#[derive(Debug, Clone, Args)]
pub struct KeygenArgs {
    /// How frames are protected; a Heartbeat and Systole before sealed keys need sha1
    #[arg(long, value_enum, default_value_t = Kind::Sealed, ignore_case = true)]
    method: Kind,
    /// Write it as authkeys, for root alone, unless there is one
    #[arg(long)]
    write: bool,
}

/// What `keys` takes.
#[derive(Debug, Clone, Args)]
pub struct KeysArgs {
    /// rotate: change to a new key without an outage, or go on with a change [default: show the key of each node]
    #[arg(value_enum, ignore_case = true, hide_possible_values = true)]
    action: Option<Action>,
    /// How frames are protected; a Heartbeat and Systole before sealed keys need sha1
    #[arg(long, value_enum, default_value_t = Kind::Sealed, ignore_case = true, requires = "action")]
    method: Kind,
    /// Take the new key from standard input: the line that the first node has printed
    #[arg(long, requires = "action", conflicts_with = "method")]
    join: bool,
    /// How long to wait for the other nodes, in seconds; the pair keeps working at any step
    #[arg(long, value_name = "SECONDS", default_value_t = 600, value_parser = clap::value_parser!(u32).range(1..))]
    wait: u32,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Action {
    Rotate,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Kind {
    Sealed,
    Sha1,
    Crc,
}

impl Kind {
    fn draw(self, index: u8) -> Result<Key, String> {
        let method = match self {
            Kind::Sealed => Method::Sealed,
            Kind::Sha1 => Method::Sha1,
            Kind::Crc => Method::Crc,
        };
        let random = random().map_err(|error| format!("cannot make a key: /dev/urandom: {error}"))?;
        Ok(Key::drawn(index, method, &random))
    }
}

/// `systole keygen`
pub fn keygen(arguments: &KeygenArgs, paths: &Paths) -> ExitCode {
    let said = arguments.method.draw(1).and_then(|key| {
        let text = format!("auth 1\n{}", String::from_utf8_lossy(&key.line()));
        if arguments.write { create(&text, paths) } else { Ok(text) }
    });
    said.map_or_else(|why| output::fail(exit::REFUSED, why), |said| output::tell(&said, 0))
}

fn create(text: &str, paths: &Paths) -> Result<String, String> {
    let (directory, path) = (paths.config(), paths.config().join(FILE));
    if path.symlink_metadata().is_ok() {
        let path = path.display();
        return Err(format!("{path} is there, and stays. To change the key of a running pair: systole keys rotate"));
    }
    let store = Store::new(Directory::of_secrets(&directory), Writer::Command);
    store.replace(FILE, text.as_bytes()).map_err(|error| format!("cannot write {}: {error}", path.display()))?;
    Ok(format!("{} has a new key. Copy it to the other node, with its mode: scp -p\n", path.display()))
}

/// `systole keys`
pub fn run(arguments: &KeysArgs, paths: &Paths) -> ExitCode {
    if let Some(Action::Rotate) = arguments.action {
        return rotate::run(arguments, paths);
    }
    report(Client::of(paths).ask(Look).map(|seen| {
        let here = seen.protection.iter().map(|protection| protection.describe());
        here.chain(nodes(&seen.status)).collect::<Vec<_>>().join("\n")
    }))
}
