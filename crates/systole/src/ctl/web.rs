//! `systole web`: the page, the figures and the events of this node for a browser, Prometheus and load balancers.
//! It reads the control socket and needs no right but that; the daemon opens no TCP port. Not here: what is shown.

mod access;
mod answer;
mod cache;
mod metrics;
mod others;
mod picture;
mod server;
#[cfg(test)]
mod tests;
mod view;

use crate::exit;
use crate::hands::page;
use crate::paths::Paths;
use access::Access;
use clap::Args;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::ExitCode;

/// Where it is served while nobody says anything else.
const USUAL: (Ipv4Addr, u16) = (Ipv4Addr::LOCALHOST, 6940);

/// What `web` takes.
#[derive(Debug, Clone, Args)]
pub struct WebArgs {
    /// Where browsers reach it; the port may be 0 for a free one [default: as `#@ web` in ha.cf says, or 127.0.0.1:6940]
    #[arg(long, value_name = "ADDRESS:PORT")]
    listen: Option<SocketAddr>,
    /// A file with the word that a browser must know; needed for every address but loopback [default: webtoken beside ha.cf]
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// A name that your proxy passes on as Host; without a token only addresses and localhost are answered
    #[arg(long, value_name = "NAME")]
    host: Vec<String>,
}

/// `systole web`
pub fn run(arguments: &WebArgs, paths: &Paths) -> ExitCode {
    match serve(arguments, paths) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("systole web: {why}");
            ExitCode::from(exit::REFUSED)
        }
    }
}

fn serve(arguments: &WebArgs, paths: &Paths) -> Result<(), String> {
    let said = match arguments.listen {
        Some(_) => Vec::new(),
        None => page::wanted(&paths.run_dir).map_err(|error| format!("{}: {error}", paths.run_dir.display()))?,
    };
    let (places, by_files) = match arguments.listen {
        Some(place) => (vec![place], false),
        None if said.is_empty() => (vec![USUAL.into()], false),
        None => (said, true),
    };
    let word = arguments.token_file.clone().or_else(|| usual_word(paths).filter(|_| page::is_open(&places)));
    let access = Access::of(&places, word.as_deref(), &arguments.host)?;
    server::run(&places, by_files, access, paths.clone())
}

/// The token beside ha.cf, or the daemon's copy of it for a process that may not read that file.
fn usual_word(paths: &Paths) -> Option<PathBuf> {
    [paths.config(), paths.run_dir.clone()]
        .map(|directory| directory.join(page::WORD))
        .into_iter()
        .find(|file| std::fs::File::open(file).is_ok())
}
