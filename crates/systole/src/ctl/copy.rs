//! `systole copy setup`, `systole outdate-peer`, and what the copy scripts add to `systole check`.
//! Not here: what the scripts do (packaging/resource.d), the right (core).

use super::client::{Client, Look};
use super::{output, witness};
use crate::exit;
use crate::hands::agent::process::Turn;
use crate::hands::agent::trusted;
use crate::hands::copy::verbs::Verbs;
use crate::machine::surroundings;
use crate::paths::Paths;
use crate::text::clean;
use clap::{Args, Subcommand};
use sha2::{Digest, Sha256};
use std::process::ExitCode;
use std::time::Duration;
use systole_config::{AuthKeys, Configuration, Diagnostic, FileKind, Severity};
use systole_core::Ask;

/// DRBD's words for "the other node knows that it is outdated" and "it cannot go on". Its 5, "out of reach", is never said: with
/// that both sides of a split would write.
const OUTDATED: u8 = 4;
const FENCED: u8 = 7;
/// Longer than the daemon lets a handler wait.
const HANDLER_WITHIN: Duration = Duration::from_secs(600);
const CHECK_WITHIN: Duration = Duration::from_secs(10);

#[derive(Debug, Args)]
pub struct CopyArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Set the witness up, and make this node's half of each copy in haresources: first on the home of its group, which has the data, then on the other
    Setup {
        /// Its word in haresources [default: all]
        copy: Option<String>,
    },
}

pub fn run(CopyArgs { command: Command::Setup { copy } }: &CopyArgs, paths: &Paths) -> ExitCode {
    setup(copy.as_deref(), paths).map_or_else(|why| output::fail(exit::REFUSED, why), |()| ExitCode::SUCCESS)
}

fn all(configuration: &Configuration) -> impl Iterator<Item = Verbs> {
    configuration.groups.iter().flat_map(|group| Verbs::of(group, configuration))
}

fn setup(word: Option<&str>, paths: &Paths) -> Result<(), String> {
    if !rustix::process::geteuid().is_root() {
        return Err("be root to set a copy up".to_owned());
    }
    let (sources, around) = surroundings::gather(paths);
    let reading = systole_config::read(&sources, &around);
    let (configuration, keys) =
        reading.configuration.zip(reading.authkeys).ok_or("the files have errors: systole check")?;
    let meant = |copy: &Verbs| word.is_none_or(|word| copy.word.eq_ignore_ascii_case(word));
    let copies: Vec<Verbs> = all(&configuration).filter(meant).collect();
    if copies.is_empty() {
        let which = word.map(|word| format!(" `{}`", clean(word, 200))).unwrap_or_default();
        return Err(format!("haresources has no copy{which}; for example: NODE postgresql-replica 192.168.1.237"));
    }
    // First, because a copy serves nobody between its set-up and the start of the daemons.
    if configuration.witness.is_some() {
        println!("{}", witness::set_up(paths)?);
    }
    for copy in copies {
        let call = copy.call("setup", Some(("HA_SECRET", &secret(&keys))), Duration::ZERO);
        let mut command = std::process::Command::new(&call.program);
        command.args(call.arguments).env_clear().envs(call.environment).current_dir("/");
        let ended = trusted(&call.program).and_then(|()| command.status());
        if !ended.map_err(|error| format!("cannot run {}: {error}", call.program.display()))?.success() {
            return Err(format!("{} is not set up", copy.word));
        }
    }
    Ok(())
}

/// The same on both nodes, and it tells nothing of the key.
fn secret(keys: &AuthKeys) -> String {
    let key = keys.active_key().map(|key| key.secret()).filter(|secret| !secret.is_empty());
    let digest = key.map(|key| Sha256::new().chain_update(b"systole copy setup\0").chain_update(key).finalize());
    digest.iter().flatten().map(|byte| format!("{byte:02x}")).collect()
}

/// DRBD's `fence-peer` handler. DRBD confirms nothing while it runs.
pub fn outdate_peer(paths: &Paths) -> ExitCode {
    let Ok(resource) = std::env::var("DRBD_RESOURCE") else {
        return output::fail(exit::REFUSED, "DRBD_RESOURCE is not set: this is the fence-peer handler of drbd.conf");
    };
    let client = Client::of(paths).within(HANDLER_WITHIN);
    let ask = |script: &str| client.ask(Ask::Outdate { group: format!("{script}::{resource}") });
    if let Err(error) = ask("drbd").or_else(|error| ask("drbddisk").map_err(|_| error)) {
        return output::fail(exit::REFUSED, format!("{} may not go on alone: {error}", clean(&resource, 100)));
    }
    let copies = client.ask(Look).into_iter().flat_map(|seen| seen.status.groups).filter_map(|group| group.copy);
    ExitCode::from(if copies.map(|copy| copy.agreed).reduce(|one, other| one && other) == Some(true) {
        OUTDATED
    } else {
        FENCED
    })
}

/// What each script finds amiss with its copy on this machine, a paragraph each.
pub fn findings(configuration: &Configuration) -> Vec<Diagnostic> {
    let path = configuration.directory.join("haresources");
    let mut found = Vec::new();
    for copy in all(configuration) {
        let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else { break };
        // A script need not know this verb, and some say with their exit status that they have found something.
        let Ok(ended) = runtime.block_on(copy.call("check", None, CHECK_WITHIN).run(&Turn::default())) else {
            continue;
        };
        let said = if matches!(ended.status.code(), Some(0 | 1)) { ended.output.text() } else { String::new() };
        for paragraph in said.split("\n\n") {
            let mut lines = paragraph.lines().filter(|line| !line.trim().is_empty()).map(|line| clean(line, 500));
            let Some(message) = lines.next().map(|first| format!("`{}`: {first}", copy.word)) else { continue };
            let finding = Diagnostic::of_file(Severity::Warning, "copy", FileKind::Haresources, &path, message);
            found.push(lines.fold(finding, Diagnostic::note));
        }
    }
    found
}
