//! The interface between the main loop and the executor. It is a trait so that tests can script the
//! executor.

use std::collections::BTreeSet;
use std::time::Duration;
use systole_config::Configuration;
use systole_protocol::bridge::GroupRequest;
use systole_types::{GroupCondition, GroupId};

/// Runs the resources of this node.
pub trait GroupExecutor {
    /// Starts executing a request. The results of jobs and ARP probes arrive as reports.
    fn carry_out(&mut self, operation: GroupRequest);
    /// Takes over a configuration that the core has accepted, in which the `edited` groups continue
    /// with another definition.
    fn configure(&mut self, configuration: &Configuration, edited: &BTreeSet<GroupId>);
    /// Keeps these groups running for `span` even if the heart process exits. An empty list means
    /// all groups.
    fn spare(&mut self, groups: &[GroupId], span: Duration);
    /// Returns how much longer any group is kept running without a heart process.
    fn spares_for(&self) -> Option<Duration>;
    /// Determines the current state of every group. Cancel safe.
    fn inspect_all(&mut self) -> impl Future<Output = Vec<(GroupId, GroupCondition)>>;
    /// Cancels all jobs and stops every group, except those that `spare` keeps running. Returns
    /// true if the groups are verified to be stopped.
    fn release_everything(&mut self) -> impl Future<Output = bool>;
}
