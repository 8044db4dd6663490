//! `systole import`: converts the configuration of another program. See systole-keepalived for the
//! rules.

mod write;

use super::cluster::switch;
use crate::commands::check::render;
use crate::commands::output;
use anyhow::{Context, Result, ensure};
use clap::{Args, Subcommand};
use std::io::{IsTerminal, stdin};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use systole_config::{
    AuthKey, AuthMethod, ConfigSources, FileReadError, HostFacts, Severity, SourceFile,
    UnreadableFile,
};
use systole_host::machine::{host_facts, random};
use systole_host::paths::Paths;
use systole_keepalived::{GeneratedFile, ImportOptions, LocalHost};
use systole_protocol::exit;

/// Arguments of `systole import`.
#[derive(Debug, Args)]
pub struct ImportArgs {
    #[command(subcommand)]
    source: ImportSource,
}

#[derive(Debug, Subcommand)]
enum ImportSource {
    /// Convert keepalived.conf, and report what became of each directive. Never overwrites a file
    Keepalived(KeepalivedArgs),
    /// Replace keepalived on this node with the imported configuration. Run it on the backup first,
    /// then on the master
    Switch(switch::SwitchArgs),
}

#[derive(Debug, Args)]
struct KeepalivedArgs {
    /// The keepalived.conf of each node, or only that of the first
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// The host names of all nodes in the order of the files, such as alpha,beta [default: ask]
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    nodes: Vec<String>,
    /// Print the files instead of writing them
    #[arg(long)]
    dry_run: bool,
}

/// `systole import`
pub fn run(arguments: &ImportArgs, paths: &Paths) -> ExitCode {
    let arguments = match &arguments.source {
        ImportSource::Keepalived(arguments) => arguments,
        ImportSource::Switch(arguments) => return switch::run(arguments, paths),
    };
    keepalived(arguments, paths).map_or_else(
        |error| output::fail(exit::REFUSED, error),
        |text| output::print(&text, 0),
    )
}

/// Prints the report, and returns the closing message.
fn keepalived(arguments: &KeepalivedArgs, paths: &Paths) -> Result<String> {
    let directory =
        std::path::absolute(paths.config()).context("cannot find the configuration directory")?;
    let host_name = host_facts::host_name_facts(&directory).uname;
    let nodes = node_names(arguments, &host_name)?;
    let first = nodes.first().cloned().unwrap_or_default();
    let options = ImportOptions {
        files: arguments.files.clone(),
        nodes,
        config_dir: directory.to_string_lossy().into_owned(),
        own_addresses: if first.eq_ignore_ascii_case(&host_name) {
            own_addresses()?
        } else {
            Vec::new()
        },
    };
    let import = systole_keepalived::import(&LocalHost, &options)?;
    let printed = output::print(&format!("{}\n", import.report), 0);
    ensure!(
        printed == ExitCode::SUCCESS,
        "nothing was written, because the report could not be printed"
    );
    let files = import.files.context(
        "nothing was written. Make a copy of keepalived.conf, change the lines listed under Unsupported, and \
         import the copy",
    )?;
    let with_key = [&files[..], &[authkeys()?]].concat();
    validate(&with_key, &directory, first)?;
    if arguments.dry_run {
        let listing: String = files
            .iter()
            .map(|file| format!("==> {} <==\n{}\n", file.path, file.text))
            .collect();
        return Ok(
            listing.replace(|c: char| c.is_control() && !matches!(c, '\n' | '\t'), "?")
                + "Dry run: nothing was written.\n",
        );
    }
    write::all(&with_key, &directory)?;
    let names: Vec<&str> = with_key.iter().map(|file| file.path.as_str()).collect();
    let last_step = if import.keeps_keepalived {
        "Do this on the BACKUP node, and then on the MASTER. If the node has virtual servers, replace its \
         keepalived.conf as the report says, and restart keepalived; otherwise stop and disable keepalived. Then \
         run: systemctl enable --now systoled"
    } else {
        "Run on the BACKUP node, and then on the MASTER: systole import switch"
    };
    Ok(format!(
        "Wrote to {}: {}\n\nNext:\n  \
         1. Copy these files to the same directory on each peer, with `scp -rp`.\n  \
         2. Allow UDP port 694 between the nodes.\n  \
         3. {last_step}\n",
        directory.display(),
        names.join(", ")
    ))
}

fn node_names(arguments: &KeepalivedArgs, host_name: &str) -> Result<Vec<String>> {
    let mut names = arguments.nodes.join(",");
    if names.is_empty() {
        ensure!(
            stdin().is_terminal(),
            "keepalived.conf does not name the nodes. Add their host names in the order of the files: \
             --nodes {host_name},PEER"
        );
        eprint!("Host names of all nodes, in the order of the files (this one is {host_name}): ");
        stdin()
            .read_line(&mut names)
            .context("cannot read the answer")?;
    }
    Ok(names
        .replace(',', " ")
        .split_whitespace()
        .map(str::to_owned)
        .collect())
}

fn own_addresses() -> Result<Vec<(String, IpAddr)>> {
    let interfaces =
        host_facts::interfaces::list().context("cannot list the network interfaces")?;
    Ok(interfaces
        .iter()
        .flat_map(|interface| {
            interface
                .networks
                .iter()
                .map(|(ip, _)| (interface.name.clone(), *ip))
        })
        .collect())
}

fn authkeys() -> Result<GeneratedFile> {
    let key = AuthKey::from_random(
        1,
        AuthMethod::Sealed,
        &random().context("cannot generate a key from /dev/urandom")?,
    );
    let text = format!("auth 1\n{}", String::from_utf8_lossy(&key.line()));
    Ok(GeneratedFile {
        path: "authkeys".into(),
        text,
        mode: 0o600,
    })
}

/// Applies the rules of `systole check` that do not depend on this machine, which need not be a
/// node.
fn validate(files: &[GeneratedFile], directory: &Path, node: String) -> Result<()> {
    let source = |name: &str| {
        let path = directory.join(name);
        match files.iter().find(|file| file.path == name) {
            Some(file) => Ok(SourceFile {
                path,
                text: file.text.clone().into_bytes().into(),
                mode: file.mode,
                uid: 0,
            }),
            None => Err(UnreadableFile {
                path,
                why: FileReadError::Absent,
            }),
        }
    };
    let sources = ConfigSources {
        ha_cf: source("ha.cf"),
        haresources: source("haresources"),
        authkeys: source("authkeys"),
    };
    let mut facts = HostFacts {
        uname: node,
        ..HostFacts::default()
    };
    for file in files {
        if let Some(name) = file.path.strip_prefix("resource.d/") {
            facts
                .catalogue
                .resource_d
                .insert(name.into(), directory.join(&file.path));
        }
    }
    let diagnostics = systole_config::read(&sources, &facts).diagnostics;
    let errors: Vec<String> = diagnostics
        .iter()
        .filter(|found| found.severity == Severity::Error)
        .map(render)
        .collect();
    ensure!(
        errors.is_empty(),
        "nothing was written, because the converted configuration has the errors below. Correct their cause in \
         keepalived.conf, and import again:\n{}",
        errors.join("\n\n")
    );
    Ok(())
}
