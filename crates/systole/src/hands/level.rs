//! The protection level of the configuration that this daemon runs by. It is derived when somebody asks, and again only when the
//! faults change. The rehearsal runs in a process of its own, so its memory and time are never the daemon's.
//! Not here: the rehearsal (ctl/rehearse/level).

use crate::bridge::Begin;
use crate::protocol::level::{Faults, ProtectionLevel};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

/// A large configuration takes a minute on a slow machine.
const LONGEST: Duration = Duration::from_secs(300);
/// Until a rehearsal that failed is tried again.
const AGAIN: Duration = Duration::from_secs(60);

/// The level, or why there is none.
type Outcome = Result<ProtectionLevel, String>;

#[derive(Debug, Clone)]
pub struct Leveller {
    begin: Arc<Begin>,
    /// Locked while a rehearsal runs.
    last: Arc<Mutex<Option<(Faults, Instant, Outcome)>>>,
}

impl Leveller {
    pub fn new(begin: &Arc<Begin>) -> Leveller {
        Leveller { begin: Arc::clone(begin), last: Arc::default() }
    }

    /// Nothing if it is not known within `patience`; the rehearsal then goes on for the next client.
    pub async fn level(&self, faults: Faults, patience: Duration) -> Option<Outcome> {
        let Leveller { begin, last } = self.clone();
        let level = async {
            let mut last = last.lock_owned().await;
            if let Some((known, at, outcome)) = &*last
                && *known == faults
                && (outcome.is_ok() || at.elapsed() < AGAIN)
            {
                return Ok(outcome.clone());
            }
            let rehearsal = tokio::spawn(async move {
                let outcome =
                    derive(&begin, &faults).await.unwrap_or_else(|error| Err(format!("the rehearsal failed: {error}")));
                *last = Some((faults, Instant::now(), outcome.clone()));
                outcome
            });
            rehearsal.await
        };
        timeout(patience, level).await.ok()?.ok()
    }
}

async fn derive(begin: &Begin, faults: &Faults) -> anyhow::Result<Outcome> {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("systole").args(["level", "--run-dir"]).arg(&begin.run_dir).kill_on_drop(true);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
    if let Some(mut input) = child.stdin.take() {
        timeout(LONGEST, input.write_all(&serde_json::to_vec(&(&begin.configuration, faults))?)).await??;
    }
    let output = timeout(LONGEST, child.wait_with_output()).await??;
    anyhow::ensure!(output.status.success(), "{}", output.status);
    Ok(serde_json::from_slice(&output.stdout)?)
}
