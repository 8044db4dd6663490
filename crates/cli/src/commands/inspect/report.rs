//! `systole report`: one archive with the state of all nodes. Each node redacts its own part.

mod collect;
mod peer;
mod redact;

use crate::commands::client::{ControlClient, PeerReports};
use crate::commands::output;
use anyhow::{Context, Result, ensure};
use clap::Args;
use flate2::Compression;
use flate2::write::GzEncoder;
use redact::Redactor;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::process::ExitCode;
use systole_host::paths::Paths;
use systole_protocol::exit;
use systole_protocol::report::{NodeReport, ReportFiles};
use systole_protocol::text::clean;
use systole_protocol::time::LocalTimestamp;
use systole_sys::wait::wall_ms;

/// Arguments of `systole report`.
#[derive(Debug, Clone, Args)]
pub struct ReportArgs {
    /// The archive to create [default: systole-report-DATE-TIME.tar.gz]
    #[arg(long, short, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Print this node's part as JSON (run by the daemon for a peer)
    #[arg(long, hide = true)]
    part: bool,
}

/// Runs `systole report`.
pub fn run(arguments: &ReportArgs, paths: &Paths) -> ExitCode {
    let result = if arguments.part {
        collect::for_peer(paths)
    } else {
        create(arguments, paths)
    };
    match result {
        Ok(text) => output::print(&text, 0),
        Err(error) => output::fail(exit::REFUSED, error),
    }
}

fn create(arguments: &ReportArgs, paths: &Paths) -> Result<String> {
    ensure!(
        rustix::process::geteuid().is_root(),
        "only root can read the log and the configuration; use sudo"
    );
    let path = arguments.output.clone().unwrap_or_else(|| {
        let now = LocalTimestamp::at(wall_ms());
        format!(
            "systole-report-{}-{}.tar.gz",
            now.date(),
            now.time().replace(':', "")
        )
        .into()
    });

    let redactor = collect::redactor(paths)?;
    let mut files = ReportFiles::new();
    let host = rustix::system::uname();
    add_node(
        &mut files,
        &host.nodename().to_string_lossy(),
        collect::local(paths, &redactor)?,
    );
    let missing = add_peers(&mut files, paths, &redactor);
    if !missing.is_empty() {
        files.insert("missing.txt".into(), missing.clone());
    }

    let shown = path.display();
    let archive = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&path);
    let archive = archive.with_context(|| format!("cannot create {shown}"))?;
    if let Err(error) = write_archive(archive, &files) {
        systole_io::files::remove(&path)?;
        return Err(error).context(format!("cannot write {shown}"));
    }
    Ok(format!(
        "{missing}Wrote {shown}. Keys and passwords are removed, but host names, addresses and the output \
         of your scripts are not: read it before you share it.\n"
    ))
}

/// Adds the parts of the peers. Returns a line for each that is missing.
fn add_peers(files: &mut ReportFiles, paths: &Paths, redactor: &Redactor) -> String {
    let reports = match ControlClient::of(paths).request(PeerReports) {
        Ok(reports) => reports,
        Err(error) => return format!("The other machines are missing: {error}\n"),
    };

    let mut missing = String::new();
    for (node, report) in reports {
        let why = match report {
            NodeReport::Files(theirs) => {
                match peer::redacted(theirs, redactor) {
                    Some(theirs) => add_node(files, node.as_str(), theirs),
                    None => {
                        missing += &format!(
                            "{node} is missing: its version cannot remove the secrets from files in UTF-16. \
                             Upgrade it, or save its configuration as UTF-8.\n"
                        );
                    }
                }
                continue;
            }
            NodeReport::Collecting => "it did not finish in time".to_owned(),
            NodeReport::Missing { why } => clean(&why, 500),
        };
        missing += &format!("{node} is missing: {why}. Run `systole report` there too.\n");
    }
    missing
}

/// Adds a directory. A peer's file names are not trusted, so only the known ones are taken.
fn add_node(files: &mut ReportFiles, node: &str, mut part: ReportFiles) {
    for name in collect::file_names() {
        if let Some(text) = part.remove(name) {
            files.insert(format!("{node}/{name}"), text);
        }
    }
}

fn write_archive(file: File, files: &ReportFiles) -> io::Result<()> {
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
    for (name, text) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(wall_ms() / 1000);
        archive.append_data(
            &mut header,
            format!("systole-report/{name}"),
            text.as_bytes(),
        )?;
    }
    archive.into_inner()?.finish()?.sync_all()
}
