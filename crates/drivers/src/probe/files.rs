//! Checks the certificate files that a server's configuration names. The server need not run, and
//! is never started.

use crate::http::certificate::Certificate;
use crate::services::agent::ServiceAgent;
use crate::services::agent::preflight::AbsentDependencies;
use crate::services::web::certificate::{read_certificate, validity_fault};
use crate::services::web::config::ServerConfig;
use crate::services::web::discovery::{READ_TIMEOUT, site_name};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use systole_observer::checks::CheckOutcome;
use systole_protocol::web::{CertificateFault, FileDigests, LocalBackend};

/// The most unusable certificates that a node lists for its peers.
const UNUSABLE_MAX: usize = 256;
/// The most host names that a node lists for its peers.
const NAMES_MAX: usize = 64;

/// A certificate file that clients would reject.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the certificate {path} {fault}")]
pub struct UnusableCertificate {
    pub path: PathBuf,
    pub fault: CertificateFault,
}

/// The result of checking a server's files.
#[derive(Debug, Clone, Default)]
pub struct ServerFiles {
    pub digests: FileDigests,
    pub unusable: Vec<UnusableCertificate>,
    pub backends: BTreeSet<LocalBackend>,
    /// The valid certificates that are not self-signed.
    issued: Vec<Certificate>,
}

/// A server's files could not be read in time.
#[derive(Debug, thiserror::Error)]
#[error("reading its configuration and certificates takes too long; check the disks")]
pub struct FilesTimeout;

/// Checks the certificates of one service of `group`, as a part of the preflight check.
pub async fn preflight(
    group: &str,
    agent: &ServiceAgent,
    absent: &AbsentDependencies,
    held: bool,
) -> CheckOutcome {
    match ServerFiles::of(agent, absent).await {
        Ok(Some(files)) => files.outcome(group, agent, held),
        Ok(None) => CheckOutcome::Passed,
        Err(error) => {
            CheckOutcome::Inconclusive(format!("{} of {group}: {error}", agent.public_name()))
        }
    }
}

impl ServerFiles {
    /// Checks the files that the service would start with. Returns `None` if it is not a known web
    /// server.
    pub async fn of(
        agent: &ServiceAgent,
        absent: &AbsentDependencies,
    ) -> Result<Option<ServerFiles>, FilesTimeout> {
        let Some(server) = &agent.web else {
            return Ok(None);
        };
        let Some(source) = agent.config_source().await else {
            return Ok(None);
        };
        let absent = absent.clone();
        server
            .file_reader
            .run(READ_TIMEOUT, move |()| {
                Some(ServerFiles::check(&source.read(), &absent))
            })
            .await
            .ok_or(FilesTimeout)
    }

    /// Judges the certificates on the active node (`held`) or on a standby.
    pub fn outcome(&self, group: &str, agent: &ServiceAgent, held: bool) -> CheckOutcome {
        let name = agent.public_name();
        if held {
            // The server runs, so it needs no file that seems missing or unreadable here.
            let expired = self
                .unusable
                .iter()
                .find(|file| matches!(file.fault, CertificateFault::Expired(_)));
            let Some(file) = expired else {
                return CheckOutcome::Passed;
            };
            return CheckOutcome::Warning(format!(
                "{name} of {group}: {file}; renew it, and reload {name}"
            ));
        }

        let active = agent
            .web
            .as_ref()
            .and_then(|server| server.on_peer.lock().as_ref()?.files.clone());
        let cause = if let Some(file) = self.worse_than(active.as_ref()) {
            file.to_string()
        } else if let Some(host) = active
            .as_ref()
            .and_then(|active| self.uncertified_name(active))
        {
            format!("it has no certificate for {host}, or only a self-signed one")
        } else {
            return CheckOutcome::Passed;
        };
        CheckOutcome::Failed(format!(
            "{name} would not serve {group} after a failover: {cause}; copy a valid one there"
        ))
    }

    pub(super) fn check(config: &ServerConfig, absent: &AbsentDependencies) -> ServerFiles {
        let mounts: Vec<_> = absent
            .names
            .iter()
            .map(Path::new)
            .filter(|name| name.is_absolute())
            .collect();
        let lacks_disk = absent.anything || !mounts.is_empty();
        let mut sees_all = config.routing.is_some();
        let mut summaries = BTreeSet::new();
        let mut unusable = Vec::new();
        let mut issued = Vec::new();
        let mut expiries = Vec::new();
        for path in &config.certificates {
            // A link may lead to the unmounted disk, and an outdated file may lie below its mount
            // point.
            let is_on_absent_disk = match path.canonicalize() {
                Ok(real) => mounts
                    .iter()
                    .any(|mount| real.starts_with(mount) || path.starts_with(mount)),
                Err(_) => lacks_disk,
            };
            if is_on_absent_disk {
                sees_all = false;
                continue;
            }

            let fault = match read_certificate(path) {
                Ok(certificate) => {
                    summaries.insert(format!(
                        "{} {}\n",
                        certificate.names.join(" "),
                        certificate.not_after
                    ));
                    expiries.push(certificate.not_after);
                    let fault = validity_fault(&certificate);
                    if fault.is_none() && !certificate.is_self_signed {
                        issued.push(certificate);
                    }
                    fault
                }
                Err(fault) => Some(fault),
            };
            unusable.extend(fault.map(|fault| UnusableCertificate {
                path: path.clone(),
                fault,
            }));
        }

        let digests = FileDigests {
            // Included files may be on the absent disk too.
            routing: config
                .routing
                .as_deref()
                .filter(|_| !lacks_disk)
                .map(digest),
            certificates: sees_all.then(|| digest(&String::from_iter(summaries))),
            unusable: unusable
                .iter()
                .take(UNUSABLE_MAX)
                .map(|file| digest(&file.path.to_string_lossy()))
                .collect(),
            first_expiry: expiries.into_iter().min(),
            certified_names: issued
                .iter()
                .flat_map(|it| &it.names)
                .filter_map(|name| site_name(name))
                .take(NAMES_MAX)
                .collect(),
        };
        ServerFiles {
            digests,
            unusable,
            issued,
            backends: config.backends.clone(),
        }
    }

    /// Returns an unusable certificate, unless it is known to be unusable on the active node too.
    pub fn worse_than(&self, active: Option<&FileDigests>) -> Option<&UnusableCertificate> {
        self.unusable.iter().find(|file| {
            active.is_none_or(|active| {
                !active
                    .unusable
                    .contains(&digest(&file.path.to_string_lossy()))
            })
        })
    }

    /// Returns a host name for which only the active node has a certificate, if all of this node's
    /// are visible.
    fn uncertified_name<'a>(&self, active: &'a FileDigests) -> Option<&'a String> {
        self.digests.routing.and(self.digests.certificates)?;
        active.certified_names.iter().find(|host| {
            !self
                .issued
                .iter()
                .any(|certificate| certificate.covers(host))
        })
    }

    /// Names what differs from the active node.
    pub fn difference(&self, active: &FileDigests) -> Option<&'static str> {
        let differs = |here: Option<u32>, there: Option<u32>| {
            here.zip(there).is_some_and(|(here, there)| here != there)
        };
        match (
            differs(self.digests.routing, active.routing),
            differs(self.digests.certificates, active.certificates),
        ) {
            (true, true) => Some("certificates, and other ports, sites or backends"),
            (true, false) => Some("ports, sites or backends"),
            (false, true) => Some("certificates"),
            (false, false) => None,
        }
    }
}

fn digest(text: &str) -> u32 {
    Sha256::digest(text)
        .iter()
        .take(4)
        .fold(0, |digest, byte| digest << 8 | u32::from(*byte))
}
