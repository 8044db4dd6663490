//! `systole web`: serves the status page, metrics and events to browsers, Prometheus and load
//! balancers. It only needs access to the control socket, so the daemon itself opens no TCP port.

mod access;
mod cache;
mod metrics;
mod node_links;
mod owner;
mod routes;
mod server;
mod snapshot;
#[cfg(test)]
mod tests;
mod view;

use access::AccessPolicy;
use clap::Args;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::ExitCode;
use systole_hands::web_unit;
use systole_host::paths::Paths;
use systole_protocol::exit;

/// The default listen address.
const DEFAULT_ADDRESS: (Ipv4Addr, u16) = (Ipv4Addr::LOCALHOST, 6940);

/// Arguments of `systole web`.
#[derive(Debug, Clone, Args)]
pub struct WebArgs {
    /// The address to listen on; port 0 picks a free port [default: as set by `#@ web` in ha.cf, or
    /// 127.0.0.1:6940]
    #[arg(long, value_name = "ADDRESS:PORT")]
    listen: Option<SocketAddr>,
    /// The file with the access token; required unless listening on loopback [default: webtoken
    /// next to ha.cf]
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// An additional Host header to accept, for a proxy; without a token, only IP addresses and
    /// localhost are accepted
    #[arg(long, value_name = "NAME")]
    host: Vec<String>,
}

/// Runs `systole web`.
pub fn run(arguments: &WebArgs, paths: &Paths) -> ExitCode {
    match serve(arguments, paths) {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("systole web: {why:#}");
            ExitCode::from(exit::REFUSED)
        }
    }
}

fn serve(arguments: &WebArgs, paths: &Paths) -> anyhow::Result<()> {
    let configured = match arguments.listen {
        Some(_) => Vec::new(),
        None => web_unit::listen_addresses(&paths.run_dir).map_err(|error| {
            anyhow::anyhow!(
                "cannot read the listen addresses from {}: {error}",
                paths.run_dir.display()
            )
        })?,
    };
    let (listen_addresses, by_files) = match arguments.listen {
        Some(listen_address) => (vec![listen_address], false),
        None if configured.is_empty() => (vec![DEFAULT_ADDRESS.into()], false),
        None => (configured, true),
    };
    let token_file = arguments.token_file.clone().or_else(|| {
        if web_unit::is_open(&listen_addresses) {
            default_token_file(paths)
        } else {
            None
        }
    });
    let access = AccessPolicy::of(&listen_addresses, token_file.as_deref(), &arguments.host)?;
    server::run(&listen_addresses, by_files, access, paths.clone())
}

/// Returns the token file next to ha.cf or, if that is unreadable, the daemon's copy.
fn default_token_file(paths: &Paths) -> Option<PathBuf> {
    [paths.config(), paths.run_dir.clone()]
        .map(|directory| directory.join(web_unit::TOKEN_FILE))
        .into_iter()
        .find(|file| std::fs::File::open(file).is_ok())
}
