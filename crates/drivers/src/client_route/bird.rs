//! Checks BIRD, which announces a service address by BGP for as long as this node has it.

use super::error::ClientRouteError;
use crate::fence::secrets::Secrets;
use crate::process::ProgramCall;
use std::net::IpAddr;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone)]
pub(super) struct BirdRoute {
    pub sessions: Vec<String>,
    pub addresses: Vec<IpAddr>,
}

impl BirdRoute {
    /// Returns whether each address is exported in some session.
    pub(super) async fn read(&self) -> Result<bool, ClientRouteError> {
        let mut missing = self.addresses.clone();
        for session in &self.sessions {
            for address in missing.clone() {
                let routes = show(&format!("route for {address} export {session}")).await?;
                if routes.lines().any(is_route) {
                    missing.retain(|other| *other != address);
                }
            }
        }
        Ok(missing.is_empty())
    }

    /// Changes nothing, and only explains a missing announcement.
    pub(super) async fn claim(&self) -> Result<(), ClientRouteError> {
        self.verify().await?;
        self.read()
            .await?
            .then_some(())
            .ok_or(ClientRouteError::NotExported)
    }

    pub(super) async fn verify(&self) -> Result<(), ClientRouteError> {
        for session in &self.sessions {
            let table = show(&format!("protocols {session}")).await?;
            let row: Vec<&str> = table
                .trim()
                .lines()
                .last()
                .unwrap_or_default()
                .split_whitespace()
                .collect();
            if !row.contains(&"Established") {
                let words = Secrets::default().redacted_tail(&row.join(" "));
                return Err(ClientRouteError::SessionDown {
                    session: session.clone(),
                    words,
                });
            }
        }
        Ok(())
    }
}

/// Returns BIRD's line with the time at which it has read its configuration.
pub(super) async fn configured_at() -> Result<Option<String>, ClientRouteError> {
    let status = show("status").await?;
    let mut lines = status.lines();
    let line = lines.find(|line| line.starts_with("Last reconfiguration"));
    Ok(line.map(str::to_owned))
}

fn is_route(line: &str) -> bool {
    line.split_once('/')
        .is_some_and(|(network, _)| network.parse::<IpAddr>().is_ok())
}

/// Returns the output of a `show` command. The exit status differs between versions of BIRD.
async fn show(subject: &str) -> Result<String, ClientRouteError> {
    let call = ProgramCall::plain("birdc".into(), ["-r", "show", subject], TIMEOUT);
    let finished = call
        .run_attached("")
        .await
        .map_err(|error| ClientRouteError::Program {
            program: "birdc".to_owned(),
            error,
        })?;
    Ok(finished.output.text())
}
