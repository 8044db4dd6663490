//! Lets a `rejoin` continue through a planned restart of the daemon, because it may copy a whole database.

use super::GroupReplicas;
use super::output::StepReader;
use super::verbs::ReplicaScript;
use crate::process::KILL_TIMEOUT;
use crate::process::lasting::{InheritedProcess, LastingCall};
use crate::task::poll_until;
use std::collections::BTreeMap;
use std::time::Duration;
use systole_types::GroupId;
use systole_types::grant::ReplicaRole;

/// The time in which the core learns from the peer that the rejoin is still wanted.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(250);

impl GroupReplicas {
    /// Returns the calls that may outlast a daemon, by the name under which they are left.
    pub fn lasting_rejoins(&self) -> BTreeMap<String, LastingCall> {
        let mut calls = BTreeMap::new();
        for script in self.scripts() {
            if let Some(call) = script.lasting_rejoin {
                let id = GroupId::of_key(&script.resource);
                calls.insert(format!("rejoin-{:08x}", id.0), call);
            }
        }
        calls
    }
}

impl ReplicaScript {
    pub(super) fn inherited_rejoin(&self) -> Option<InheritedProcess> {
        self.lasting_rejoin.as_ref()?.inherited()
    }

    /// Waits for the rejoin of the previous daemon while `role` allows one, and shows its steps. The next
    /// `fit` tells whether it has worked.
    pub(super) async fn await_inherited_rejoin(
        &self,
        role: ReplicaRole,
        mut show: impl FnMut(String),
    ) {
        let Some(process) = self.inherited_rejoin() else {
            return;
        };
        let is_wanted = matches!(role, ReplicaRole::Rejoin { .. });
        let output = process.output();
        let mut reader = StepReader::default();
        let mut buffer = vec![0; 16 * 1024];

        show("rejoining the primary".to_owned());
        while process.is_alive() && (is_wanted || process.inherited_at.elapsed() < CONFIRMED_WITHIN)
        {
            tokio::time::sleep(POLL).await;
            if let Ok(pipe) = &output
                && let Ok(count) = pipe.try_read(&mut buffer)
                && let Some(step) = reader.push(&buffer[..count])
            {
                show(step);
            }
        }
        self.end_inherited_rejoin().await;
    }

    /// Kills the rejoin of the previous daemon, and waits for its exit.
    pub(super) async fn end_inherited_rejoin(&self) {
        if let Some(call) = &self.lasting_rejoin
            && let Some(process) = call.inherited()
        {
            process.kill();
            poll_until(KILL_TIMEOUT, POLL, || !process.is_alive()).await;
            call.end();
        }
    }
}
