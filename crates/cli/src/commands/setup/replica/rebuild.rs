//! `systole replica rebuild`. The replica script only disconnects the replica and marks its data
//! for replacement. Once the primary may write alone, the daemon replaces the data with the normal
//! `rejoin` action, so a half-copied replica is never promoted.

use super::{ConfiguredReplica, ReplicaError};
use crate::commands::client::{ControlClient, StatusQuery};
use std::time::{Duration, Instant};
use systole_drivers::services::replica::verbs::{Verb, variable};
use systole_host::paths::Paths;
use systole_protocol::text::clean;
use systole_types::replication::DetailKind;
use systole_types::status::ReplicationStatus;

const POLL: Duration = Duration::from_millis(100);
/// The command stops waiting if the replica reports neither a rebuild step nor data left to fetch
/// for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The number of failed rebuild attempts after which the command reports the error. It is low
/// because each attempt can take hours.
const ATTEMPTS: u32 = 3;

pub(super) fn run(
    replica: &ConfiguredReplica,
    secret: &str,
    paths: &Paths,
) -> Result<(), ReplicaError> {
    let before = standby_status(replica, paths)?;
    replica.run(Verb::Rebuild, &[(variable::SECRET, secret)])?;
    if replica.script.is_mirror {
        // A mirror stays usable while it is compared and repaired, so there is nothing to wait for.
        return Ok(());
    }
    println!(
        "Rebuilding {}. The rebuild continues if you press Ctrl-C; `systole status` shows the progress.",
        replica.script.resource
    );
    let mut has_begun = false;
    let mut failures = 0;
    let mut shown = None;
    let mut progressed = Instant::now();
    loop {
        std::thread::sleep(POLL);
        let now = match standby_status(replica, paths) {
            // A failback can follow as soon as the replica is in sync.
            Err(ReplicaError::IsPrimary) if has_begun => {
                println!("This node has become the primary.");
                return Ok(());
            }
            Err(ReplicaError::NoPrimary) if progressed.elapsed() < STALL_TIMEOUT => continue,
            now => now?,
        };
        has_begun |= !now.complete || now.number != before.number;
        let step = now
            .details
            .iter()
            .find(|detail| detail.kind == DetailKind::Step)
            .map(|step| clean(&step.text, 500));
        if has_begun && now.complete && now.connected && step.is_none() {
            println!("The replica on this node is in sync.");
            return Ok(());
        }
        if step.is_some() || now.behind_bytes > Some(0) {
            progressed = Instant::now();
        }
        if step != shown {
            if let Some(step) = &step {
                println!("  {step}");
            }
            failures += u32::from(step.is_none() && now.trouble.is_some());
            shown = step;
        }
        if now.connected && progressed.elapsed() > STALL_TIMEOUT && !now.complete {
            println!(
                "The data has been copied, and the replica is catching up; see systole status"
            );
            return Ok(());
        }
        if failures >= ATTEMPTS || progressed.elapsed() > STALL_TIMEOUT {
            return Err(ReplicaError::RebuildFails(clean(
                now.trouble.as_deref().unwrap_or("it has not begun"),
                700,
            )));
        }
    }
}

/// The status of the replica, if this node is the standby of a running primary.
fn standby_status(
    replica: &ConfiguredReplica,
    paths: &Paths,
) -> Result<ReplicationStatus, ReplicaError> {
    let status = ControlClient::of(paths).request(StatusQuery)?.status;
    let group = status
        .groups
        .iter()
        .find(|group| group.group == replica.group.id)
        .ok_or(ReplicaError::NotLoaded)?;
    if group.here.is_held() {
        return Err(ReplicaError::IsPrimary);
    }
    if group.active_nodes.is_empty() {
        return Err(ReplicaError::NoPrimary);
    }
    if status.is_in_maintenance(&group.key) {
        return Err(ReplicaError::Maintenance);
    }
    group.replica.clone().ok_or(ReplicaError::NotLoaded)
}
