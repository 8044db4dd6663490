//! The undo journal of `systole drill`, written before each step and cleared once the step is
//! undone. An interrupted drill is rolled back by the next drill or the next daemon start.

use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize};
use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Seek as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::Duration;
use systole_drivers::reports::TaskReport;
use systole_drivers::requests::HeartRequest;
use systole_protocol::bridge::LogLevel;
use systole_types::{ClusterRequest, ClusterResponse, NodeName};
use tokio::sync::mpsc::{Sender, UnboundedSender};
use tokio::sync::oneshot;

/// The journal is in the run directory, which a boot empties: after a crash of the host, normal
/// placement applies.
const FILE: &str = "drill";
/// The retry interval. After a start, the nodes must find each other before a group can move.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
const ATTEMPTS: u32 = 60;

/// The node on which a group ran before the drill.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrillUndo {
    /// The key of the group.
    pub group: String,
    pub node: NodeName,
}

/// The journal file, locked exclusively.
#[derive(Debug)]
pub struct DrillJournal(File);

impl DrillJournal {
    /// Opens the journal. Returns `None` if another process holds the lock.
    ///
    /// # Errors
    /// Fails if the file cannot be opened or locked.
    pub fn open(run_dir: &Path) -> io::Result<Option<DrillJournal>> {
        let mut open = OpenOptions::new();
        let file = open
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(run_dir.join(FILE))?;
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(Some(DrillJournal(file))),
            Err(rustix::io::Errno::WOULDBLOCK) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the entry that an interrupted drill left.
    ///
    /// # Errors
    /// Fails if the journal is unreadable or damaged.
    pub fn read(&mut self) -> io::Result<Option<DrillUndo>> {
        let mut text = Vec::new();
        self.0.rewind()?;
        self.0.read_to_end(&mut text)?;

        if text.is_empty() {
            return Ok(None);
        }
        Ok(Some(serde_json::from_slice(&text)?))
    }

    /// Records how to undo the next step.
    ///
    /// # Errors
    /// Fails if the file cannot be written. The step must then be skipped.
    pub fn write(&mut self, undo: &DrillUndo) -> io::Result<()> {
        self.clear()?;
        self.0.write_all(&serde_json::to_vec(undo)?)
    }

    /// Empties the journal after a rollback.
    ///
    /// # Errors
    /// Fails if the file cannot be truncated.
    pub fn clear(&mut self) -> io::Result<()> {
        self.0.rewind()?;
        self.0.set_len(0)
    }
}

/// Rolls back an interrupted drill.
pub async fn roll_back(
    run_dir: std::path::PathBuf,
    request_sender: Sender<HeartRequest>,
    reports: UnboundedSender<TaskReport>,
) {
    // If the journal is locked, a drill is still running and will do its own rollback.
    let Ok(Some(mut journal)) = DrillJournal::open(&run_dir) else {
        return;
    };
    let undo = match journal.read() {
        Ok(Some(undo)) => undo,
        Ok(None) => return,
        Err(error) => {
            let text = format!(
                "Cannot read the journal of the last drill: {error}. Check with `systole status` \
                 that each group runs on the right node."
            );
            let _ = reports.send(TaskReport::Log {
                level: LogLevel::Warn,
                text,
            });
            return;
        }
    };

    let DrillUndo { group, node } = &undo;
    let mut last_error = String::new();
    for _ in 0..ATTEMPTS {
        match request_move(&request_sender, &undo).await {
            Ok(()) => {
                let text = format!("A drill was interrupted; {group} was moved back to {node}.");
                let _ = reports.send(TaskReport::Log {
                    level: LogLevel::Notice,
                    text,
                });
                let _ = journal.clear();
                return;
            }
            Err(why) => last_error = why.to_string(),
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    // Give up and warn. The operator must move the group back.
    let _ = journal.clear();
    let text = format!(
        "A drill was interrupted, and {group} cannot be moved back to {node} ({last_error}). Run: systole move \
             {group} {node}"
    );
    let _ = reports.send(TaskReport::Log {
        level: LogLevel::Warn,
        text,
    });
}

#[derive(Debug, thiserror::Error)]
enum RollbackError {
    #[error("{0}")]
    Refused(String),
    #[error("the daemon does not answer")]
    NoResponse,
}

async fn request_move(
    request_sender: &Sender<HeartRequest>,
    undo: &DrillUndo,
) -> Result<(), RollbackError> {
    let (reply, answer) = oneshot::channel();
    let ask = ClusterRequest::Move {
        group: undo.group.clone(),
        node: undo.node.clone(),
    };
    let request = HeartRequest {
        request: ask,
        who: "an interrupted drill".to_owned(),
        reply,
    };
    request_sender
        .send(request)
        .await
        .map_err(|_| RollbackError::NoResponse)?;
    match answer.await {
        Ok(ClusterResponse::Done { .. }) => Ok(()),
        Ok(ClusterResponse::Refused { why }) => Err(RollbackError::Refused(why)),
        _ => Err(RollbackError::NoResponse),
    }
}
