//! The protection level for who may not read the three files, as the process behind the web page: hands has it derived by a
//! process of its own, while somebody asks. Not here: deriving it (ctl/rehearse/level).

use crate::bridge::Begin;
use crate::protocol::ProtectionLevel;
use std::process::Stdio;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::process::Command;
use tokio::time::Instant;

/// Large files take a minute of a slow machine.
const LONGEST: Duration = Duration::from_secs(300);
/// A cable that was pulled, or a changed file, shows after this time.
const AGAIN: Duration = Duration::from_secs(10);

/// The last one, and how to get the next.
#[derive(Debug)]
pub struct Leveller {
    arguments: Vec<std::ffi::OsString>,
    known: Mutex<Known>,
}

#[derive(Debug, Default)]
struct Known {
    level: Option<ProtectionLevel>,
    asked: Option<Instant>,
    /// One at a time.
    deriving: bool,
}

impl Leveller {
    pub fn new(begin: &Begin) -> Arc<Leveller> {
        let mut arguments = vec!["level".into(), "--run-dir".into(), begin.run_dir.clone().into()];
        arguments.extend(["--state-dir".into(), begin.state_dir.clone().into()]);
        if let Some(config) = &begin.config_dir {
            arguments.extend(["--config-dir".into(), config.into()]);
        }
        Arc::new(Leveller { arguments, known: Mutex::default() })
    }

    /// The last known one, at once.
    pub fn known(self: &Arc<Self>) -> Option<ProtectionLevel> {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        if !known.deriving && known.asked.is_none_or(|asked| asked.elapsed() >= AGAIN) {
            known.deriving = true;
            let this = Arc::clone(self);
            tokio::spawn(async move {
                let level = tokio::time::timeout(LONGEST, this.derive()).await.ok().flatten();
                let now = Known { level, asked: Some(Instant::now()), deriving: false };
                *this.known.lock().unwrap_or_else(PoisonError::into_inner) = now;
            });
        }
        known.level.clone()
    }

    async fn derive(&self) -> Option<ProtectionLevel> {
        let mut command = Command::new("/proc/self/exe");
        command.arg0("systole").args(&self.arguments).stdin(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true);
        serde_json::from_slice(&command.output().await.ok()?.stdout).ok()
    }
}
