//! `systole keygen` and `systole keys`: generates a key for a new cluster, and shows or rotates the keys of a running
//! one.

mod rotate;

use super::ask::report;
use super::client::{Client, Look};
use super::output;
use super::status::keys::nodes;
use crate::exit;
use crate::machine::random;
use crate::paths::Paths;
use crate::state::{Directory, Store, Writer};
use anyhow::{Context, Result, anyhow};
use clap::{Args, ValueEnum};
use std::process::ExitCode;
use systole_config::{Key, Method};

const FILE: &str = "authkeys";

/// Arguments of `systole keygen`.
#[derive(Debug, Clone, Args)]
pub struct KeygenArgs {
    /// The key type; sealed encrypts heartbeats. Use sha1 with Heartbeat, or with Systole versions that lack sealed
    /// keys
    #[arg(long, value_enum, default_value_t = Kind::Sealed, ignore_case = true)]
    method: Kind,
    /// Write the authkeys file, readable only by root, unless it already exists
    #[arg(long)]
    write: bool,
}

/// Arguments of `systole keys`.
#[derive(Debug, Clone, Args)]
pub struct KeysArgs {
    /// rotate: change the key without an outage, or resume an interrupted rotation [default: show the key of each node]
    #[arg(value_enum, ignore_case = true, hide_possible_values = true)]
    action: Option<Action>,
    /// The key type; sealed encrypts heartbeats. Use sha1 with Heartbeat, or with Systole versions that lack sealed
    /// keys
    #[arg(long, value_enum, default_value_t = Kind::Sealed, ignore_case = true, requires = "action")]
    method: Kind,
    /// Read the new key from standard input, as printed by the first node
    #[arg(long, requires = "action", conflicts_with = "method")]
    join: bool,
    /// How long to wait for the peers; the cluster keeps working after a timeout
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
    fn draw(self, index: u8) -> Result<Key> {
        let method = match self {
            Kind::Sealed => Method::Sealed,
            Kind::Sha1 => Method::Sha1,
            Kind::Crc => Method::Crc,
        };
        let random = random().context("cannot generate a key from /dev/urandom")?;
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

fn create(text: &str, paths: &Paths) -> Result<String> {
    let (directory, path) = (paths.config(), paths.config().join(FILE));
    if path.symlink_metadata().is_ok() {
        let path = path.display();
        return Err(anyhow!(
            "{path} already exists and was not changed. To change the key of a running cluster, run: systole \
             keys rotate"
        ));
    }
    let store = Store::new(Directory::of_secrets(&directory), Writer::Command);
    store.replace(FILE, text.as_bytes()).map_err(|error| anyhow!("cannot write {}: {error}", path.display()))?;
    Ok(format!(
        "Wrote a new key to {}. Copy the file to the peer with `scp -p`, which keeps its permissions.\n",
        path.display()
    ))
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
