//! Keeps a group from adopting services that were started without its volume. They have opened what lies
//! below the mount points: the originals before the first start, or files that were written on the standby.

use crate::groups::action::{Action, AgentStatus};
use crate::groups::execution::{Procedure, Progress, Turn};
use crate::groups::start::member::{MemberOutcome, MemberStart};
use crate::groups::state::{MemberRef, Service, Storage};
use crate::groups::stop::{StopPurpose, StopSequence};
use crate::groups::supervisor::Supervisor;
use std::ops::ControlFlow::Continue;

#[derive(Debug, Clone)]
enum Phase {
    Query,
    /// The last copy of the originals needs them at rest.
    StopBefore(StopSequence),
    Mount,
    /// A package or a socket may have started a service meanwhile.
    StopAfter(StopSequence),
}

/// Starts a volume, and leaves the services after it stopped unless it was mounted already.
#[derive(Debug, Clone)]
pub(super) struct VolumeStart {
    pub start: MemberStart,
    phase: Phase,
}

impl VolumeStart {
    /// Wraps the plain start of the volume.
    pub fn new(start: MemberStart) -> VolumeStart {
        let phase = Phase::Query;
        VolumeStart { start, phase }
    }
}

impl Procedure for VolumeStart {
    type Output = MemberOutcome;

    fn resume(&mut self, turn: &mut Turn<'_>) -> Progress<MemberOutcome> {
        let volume = self.start.member;
        loop {
            self.phase = match &mut self.phase {
                Phase::Query => match turn.status(Action::Query(volume))? {
                    AgentStatus::Running | AgentStatus::Degraded(_) | AgentStatus::Absent(_) => {
                        Phase::Mount
                    }
                    _ => Phase::StopBefore(stop_users(turn.supervisor, volume)),
                },
                Phase::StopBefore(stops) => match stops.resume(turn)?.reason() {
                    Some(why) => return Continue(failure(&why)),
                    None => Phase::Mount,
                },
                Phase::Mount => match self.start.resume(turn)? {
                    MemberOutcome::Started => Phase::StopAfter(stop_users(turn.supervisor, volume)),
                    outcome => return Continue(outcome),
                },
                Phase::StopAfter(stops) => {
                    return Continue(match stops.resume(turn)?.reason() {
                        Some(why) => failure(&why),
                        None => MemberOutcome::Started,
                    });
                }
            };
        }
    }
}

fn stop_users(supervisor: &Supervisor, volume: MemberRef) -> StopSequence {
    let may_use = |service: &Service| !service.is_replicated && service.storage == Storage::None;
    let mut indexes = Vec::new();
    for (index, service) in supervisor.group(volume.group).services() {
        if index > volume.index && may_use(service) {
            indexes.insert(0, index);
        }
    }
    StopSequence::new(volume.group, StopPurpose::WithoutVolume, indexes)
}

fn failure(why: &str) -> MemberOutcome {
    MemberOutcome::Failed {
        why: format!("a service that runs without it cannot be stopped: {why}"),
        is_contained: false,
    }
}
