//! Makes a primary database writable again after an administrator has restarted it during maintenance.
//! Its server comes up read-only, because only the cluster knows which node may write.

use super::action::{Action, AgentStatus, Severity};
use super::execution::{Procedure, Progress, Turn};
use super::state::{GroupHandle, MemberRef, ServiceRole};
use super::stop::forget_failure;
use super::supervisor::Supervisor;
use std::ops::ControlFlow::Continue;

#[derive(Debug, Clone, Copy)]
enum Phase {
    Query,
    Resume,
    Confirm,
}

/// Offers each stopped database of a group its promotion. The driver starts none that was not asked for.
#[derive(Debug, Clone)]
pub(super) struct PrimaryResume {
    /// The next one is last.
    databases: Vec<MemberRef>,
    phase: Phase,
}

impl PrimaryResume {
    /// Prepares that for a group that the core has found to be rightly here.
    pub fn new(supervisor: &Supervisor, group: GroupHandle) -> PrimaryResume {
        let mut databases = Vec::new();
        for (index, service) in supervisor.group(group).services().rev() {
            if service.role == ServiceRole::Database {
                databases.push(group.member(index));
            }
        }
        let phase = Phase::Query;
        PrimaryResume { databases, phase }
    }

    fn next_database(&mut self) -> Phase {
        self.databases.pop();
        Phase::Query
    }
}

impl Procedure for PrimaryResume {
    type Output = ();

    fn resume(&mut self, turn: &mut Turn<'_>) -> Progress<()> {
        while let Some(&member) = self.databases.last() {
            self.phase = match self.phase {
                Phase::Query => match turn.status(Action::Query(member))? {
                    AgentStatus::Stopped => Phase::Resume,
                    _ => self.next_database(),
                },
                Phase::Resume => {
                    if let Err(why) = turn.attempt(Action::ResumePrimary(member))? {
                        let text = turn.supervisor.describe(member, &why);
                        turn.supervisor.log(Severity::Warning, text);
                    }
                    Phase::Confirm
                }
                Phase::Confirm => {
                    if turn.status(Action::Query(member))? == AgentStatus::Running {
                        forget_failure(turn.supervisor, member);
                        let news = "it was restarted during maintenance, and is the primary again";
                        let text = turn.supervisor.describe(member, news);
                        turn.supervisor.log(Severity::Notice, text);
                    }
                    self.next_database()
                }
            };
        }
        Continue(())
    }
}
