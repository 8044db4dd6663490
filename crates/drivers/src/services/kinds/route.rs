//! Adds, finds and deletes a kernel route or rule with `ip`, which knows the names of tables and
//! every kind of attribute. The entry's protocol number tells it from the node's own entries.

mod contract;
mod watch;

use crate::process::environment::PATH;
use crate::process::{CallError, ExitFailure, FinishedProcess, ProcessLock, ProgramCall};
use std::path::PathBuf;
use std::time::Duration;
use systole_config::route::{RouteObject, RouteSpec};

/// The driver of `IProute` and `IPrule`.
#[derive(Debug)]
pub struct RouteDriver {
    spec: RouteSpec,
}

/// A failed call of `ip`.
#[derive(Debug, thiserror::Error)]
pub enum IpError {
    #[error(transparent)]
    Call(#[from] CallError),
    #[error(transparent)]
    Exit(#[from] ExitFailure),
}

impl RouteDriver {
    /// Creates the driver for one entry.
    pub fn new(spec: RouteSpec) -> RouteDriver {
        RouteDriver { spec }
    }

    /// Returns whether the entry had to be added.
    ///
    /// # Errors
    /// `ip` cannot run, or the kernel rejects the entry.
    pub async fn add_if_missing(
        &self,
        limit: Duration,
        lock: &ProcessLock,
    ) -> Result<bool, IpError> {
        if self.is_present(limit, lock).await? {
            return Ok(false);
        }
        let verb = match self.spec.object {
            // `replace` would destroy the node's own route to the same destination.
            RouteObject::Route => "prepend",
            RouteObject::Rule => "add",
        };
        self.change(verb, limit, lock).await?;
        Ok(true)
    }

    async fn delete(&self, limit: Duration, lock: &ProcessLock) -> Result<(), IpError> {
        match self.change("del", limit, lock).await {
            Err(IpError::Call(error)) if error.is_absent() => Ok(()),
            Err(error) if self.is_present(limit, lock).await? => Err(error),
            _ => Ok(()),
        }
    }

    async fn change(&self, verb: &str, limit: Duration, lock: &ProcessLock) -> Result<(), IpError> {
        let words = self.spec.words.iter().map(String::as_str).collect();
        let finished = self.call(verb, words, limit).run(lock).await?;
        if !finished.status.success() {
            return Err(finished.failure("ip").into());
        }
        Ok(())
    }

    async fn is_present(&self, limit: Duration, lock: &ProcessLock) -> Result<bool, IpError> {
        let selectors = self.spec.selectors.iter();
        let words = selectors
            .flat_map(|(option, value)| [option.as_str(), value])
            .collect();
        let finished = self.call("show", words, limit).run(lock).await?;
        match finished.status.code() {
            Some(0) => Ok(self.is_listed(&finished)),
            // `ip` rejects an interface or table that does not exist, and so has no entry.
            Some(_) => Ok(false),
            None => Err(finished.failure("ip").into()),
        }
    }

    fn is_listed(&self, listing: &FinishedProcess) -> bool {
        let text = listing.output.text();
        let words: Vec<&str> = text.split_whitespace().collect();
        match self.spec.object {
            RouteObject::Route => !words.is_empty(),
            // `ip rule show` accepts a protocol, but does not filter by it.
            RouteObject::Rule => words
                .windows(2)
                .any(|pair| pair == ["proto", &self.spec.protocol]),
        }
    }

    fn call(&self, verb: &str, words: Vec<&str>, limit: Duration) -> ProgramCall {
        let family = if self.spec.is_ipv6 { "-6" } else { "-4" };
        let object: &[&str] = match self.spec.object {
            RouteObject::Route => &["route"],
            RouteObject::Rule => &["-Numeric", "rule"],
        };
        let arguments = [
            &[family],
            object,
            &[verb, "protocol", &self.spec.protocol],
            &words,
        ];
        ProgramCall::plain(ip_program(), arguments.concat(), limit)
    }
}

fn ip_program() -> PathBuf {
    std::env::split_paths(PATH)
        .map(|directory| directory.join("ip"))
        .find(|path| path.exists())
        .unwrap_or_else(|| "/sbin/ip".into())
}
