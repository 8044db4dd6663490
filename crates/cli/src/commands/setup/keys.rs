//! `systole keygen` and `systole keys`: generates a key for a new cluster, and shows or rotates the
//! keys of a running one.

mod rotate;

use crate::commands::client::{ControlClient, StatusQuery};
use crate::commands::operate::switchover::report;
use crate::commands::output;
use crate::commands::status::keys::nodes;
use anyhow::{Context, Result, anyhow};
use clap::{Args, ValueEnum};
use std::process::ExitCode;
use systole_config::{AuthKey, AuthMethod};
use systole_host::machine::random;
use systole_host::paths::Paths;
use systole_host::state::{DiskDirectory, StateStore, WriterProcess};
use systole_protocol::exit;

const FILE: &str = "authkeys";

/// Arguments of `systole keygen`.
#[derive(Debug, Clone, Args)]
pub struct KeygenArgs {
    /// The key type; sealed encrypts heartbeats. Use sha1 with Heartbeat, or with Systole versions
    /// that lack sealed keys
    #[arg(long, value_enum, default_value_t = KeyType::Sealed, ignore_case = true)]
    method: KeyType,
    /// Write the authkeys file, readable only by root, unless it already exists
    #[arg(long)]
    write: bool,
}

/// Arguments of `systole keys`.
#[derive(Debug, Clone, Args)]
pub struct KeysArgs {
    /// rotate: change the key without an outage, or resume an interrupted rotation [default: show
    /// the key of each node]
    #[arg(value_enum, ignore_case = true, hide_possible_values = true)]
    action: Option<KeysAction>,
    /// The key type; sealed encrypts heartbeats. Use sha1 with Heartbeat, or with Systole versions
    /// that lack sealed keys
    #[arg(long, value_enum, default_value_t = KeyType::Sealed, ignore_case = true, requires = "action")]
    method: KeyType,
    /// Read the new key from standard input, as printed by the first node
    #[arg(long, requires = "action", conflicts_with = "method")]
    join: bool,
    /// How long to wait for the peers; the cluster keeps working after a timeout
    #[arg(long, value_name = "SECONDS", default_value_t = 600, value_parser = clap::value_parser!(u32).range(1..))]
    wait: u32,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum KeysAction {
    Rotate,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(super) enum KeyType {
    Sealed,
    Sha1,
    Crc,
}

impl KeyType {
    /// Returns the text of an authkeys file with one new key.
    pub(super) fn new_file(self) -> Result<String> {
        Ok(format!(
            "auth 1\n{}",
            String::from_utf8_lossy(&self.generate(1)?.line())
        ))
    }

    fn generate(self, index: u8) -> Result<AuthKey> {
        let method = match self {
            KeyType::Sealed => AuthMethod::Sealed,
            KeyType::Sha1 => AuthMethod::Sha1,
            KeyType::Crc => AuthMethod::Crc,
        };
        let random = random().context("cannot generate a key from /dev/urandom")?;
        Ok(AuthKey::from_random(index, method, &random))
    }
}

/// Runs `systole keygen`.
pub fn keygen(arguments: &KeygenArgs, paths: &Paths) -> ExitCode {
    let message = arguments.method.new_file().and_then(|text| {
        if arguments.write {
            create(&text, paths)
        } else {
            Ok(text)
        }
    });
    message.map_or_else(
        |why| output::fail(exit::REFUSED, why),
        |message| output::print(&message, 0),
    )
}

fn create(text: &str, paths: &Paths) -> Result<String> {
    let directory = paths.config();
    let path = paths.config().join(FILE);
    if path.symlink_metadata().is_ok() {
        let path = path.display();
        return Err(anyhow!(
            "{path} already exists and was not changed. To change the key of a running cluster, run: systole \
             keys rotate"
        ));
    }
    let store = StateStore::new(
        DiskDirectory::of_secrets(&directory),
        WriterProcess::Command,
    );
    store
        .replace(FILE, text.as_bytes())
        .map_err(|error| anyhow!("cannot write {}: {error}", path.display()))?;
    Ok(format!(
        "Wrote a new key to {}. Copy the file to the peer with `scp -p`, which keeps its permissions.\n",
        path.display()
    ))
}

/// Runs `systole keys`.
pub fn run(arguments: &KeysArgs, paths: &Paths) -> ExitCode {
    if let Some(KeysAction::Rotate) = arguments.action {
        return rotate::run(arguments, paths);
    }
    report(
        ControlClient::of(paths)
            .request(StatusQuery)
            .map(|status_report| {
                let here = status_report
                    .protection
                    .iter()
                    .map(|protection| protection.describe());
                here.chain(nodes(&status_report.status))
                    .collect::<Vec<_>>()
                    .join("\n")
            }),
    )
}
