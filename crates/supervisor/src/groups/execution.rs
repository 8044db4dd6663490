//! Runs a procedure one action at a time.

use super::action::{Action, AgentStatus, Event, Reply};
use super::state::{MemberKind, MemberRef, ResourceId};
use super::supervisor::Supervisor;
use std::ops::ControlFlow::{self, Break, Continue};
use systole_config::AddressSpec;
use systole_types::Moment;

/// The action that a procedure waits for (`Break`), or its result (`Continue`). Within a procedure,
/// `?` therefore suspends it until the reply has arrived.
pub type Progress<T> = ControlFlow<Action, T>;

/// A state machine that needs several actions.
///
/// Its state is the phase that it has reached. A phase that waits asks for its action before it
/// changes anything, because it is entered twice: to ask, and again with the reply.
pub trait Procedure {
    type Output;

    /// Continues until the next action, or to the end.
    fn resume(&mut self, turn: &mut Turn<'_>) -> Progress<Self::Output>;
}

/// A procedure in progress.
///
/// The driver calls [`advance`](Self::advance) without a reply, and then with the reply to each
/// action, until it gets the result. To cancel the procedure, it kills the action's processes, waits
/// for them to exit, and gives [`take_lock`](Self::take_lock) to [`Supervisor::unlock`]. The supervisor
/// records each action before it begins, so the next procedure knows what may have happened.
#[derive(Debug, Clone)]
pub struct Execution<P> {
    procedure: P,
    lock: Option<ResourceLock>,
}

impl<P: Procedure> Execution<P> {
    /// Wraps a procedure that has not begun.
    pub fn new(procedure: P) -> Execution<P> {
        Execution {
            procedure,
            lock: None,
        }
    }

    /// Continues with the reply to the last action.
    pub fn advance(
        &mut self,
        supervisor: &mut Supervisor,
        reply: Option<Reply>,
        now: Moment,
    ) -> Progress<P::Output> {
        self.procedure.resume(&mut Turn {
            supervisor,
            now,
            reply,
            lock: &mut self.lock,
        })
    }

    /// Returns the lock that a cancelled procedure holds.
    pub fn take_lock(&mut self) -> Option<ResourceLock> {
        self.lock.take()
    }
}

/// The exclusive right to start or stop a service.
#[derive(Debug, Clone)]
#[must_use = "other groups wait until the lock is given to Supervisor::unlock"]
pub struct ResourceLock {
    resource: ResourceId,
    /// The member through which the procedure acts on the service.
    pub member: MemberRef,
}

impl Supervisor {
    /// Lets other procedures act on the service.
    pub fn unlock(&mut self, lock: ResourceLock) {
        self.resource_mut(lock.resource).is_locked = false;
        self.events.push_back(Event::Unlocked(lock.resource));
    }
}

/// What a procedure may use between two actions.
///
/// Each question returns the reply if it has arrived, and otherwise the action. A reply of the wrong
/// type repeats the action.
#[derive(Debug)]
pub struct Turn<'a> {
    pub(super) supervisor: &'a mut Supervisor,
    pub(super) now: Moment,
    reply: Option<Reply>,
    lock: &'a mut Option<ResourceLock>,
}

impl Turn<'_> {
    pub(super) fn perform(&mut self, action: Action) -> Progress<()> {
        match self.reply.take() {
            Some(Reply::Done) => Continue(()),
            _ => Break(action),
        }
    }

    pub(super) fn attempt(&mut self, action: Action) -> Progress<Result<(), String>> {
        match self.reply.take() {
            Some(Reply::Finished(result)) => Continue(result),
            _ => Break(action),
        }
    }

    pub(super) fn add_addresses(&mut self, member: MemberRef) -> Progress<Result<bool, String>> {
        match self.reply.take() {
            Some(Reply::Added(result)) => Continue(result),
            _ => Break(Action::AddAddresses(member)),
        }
    }

    pub(super) fn status(&mut self, action: Action) -> Progress<AgentStatus> {
        match self.reply.take() {
            Some(Reply::Status(status)) => Continue(status),
            _ => Break(action),
        }
    }

    pub(super) fn verify_start(&mut self, member: MemberRef) -> Progress<Option<AgentStatus>> {
        match self.reply.take() {
            Some(Reply::Verified(status)) => Continue(status),
            _ => Break(Action::VerifyStart(member)),
        }
    }

    pub(super) fn answer(&mut self, action: Action) -> Progress<bool> {
        match self.reply.take() {
            Some(Reply::Answer(answer)) => Continue(answer),
            _ => Break(action),
        }
    }

    pub(super) fn find_addresses(
        &mut self,
        addresses: Vec<AddressSpec>,
    ) -> Progress<Result<Vec<AddressSpec>, String>> {
        match self.reply.take() {
            Some(Reply::Addresses(present)) => Continue(present),
            _ => Break(Action::FindAddresses(addresses)),
        }
    }

    pub(super) fn find_lifetime(&mut self, addresses: Vec<AddressSpec>) -> Progress<Option<u32>> {
        match self.reply.take() {
            Some(Reply::Lifetime(seconds)) => Continue(seconds),
            _ => Break(Action::FindLifetime(addresses)),
        }
    }

    pub(super) fn advice(&mut self, action: Action) -> Progress<Option<String>> {
        match self.reply.take() {
            Some(Reply::Advice(advice)) => Continue(advice),
            _ => Break(action),
        }
    }

    /// Returns whether the member does not report running. An error is not idle.
    pub(super) fn is_idle(&mut self, member: MemberRef) -> Progress<bool> {
        match self.supervisor.member(member).map(|member| &member.kind) {
            Some(MemberKind::Addresses(addresses)) => {
                let present = self.find_addresses(addresses.clone())?;
                Continue(present.is_ok_and(|present| present.is_empty()))
            }
            Some(MemberKind::Service(_)) => Continue(matches!(
                self.status(Action::Query(member))?,
                AgentStatus::Stopped | AgentStatus::Inconclusive | AgentStatus::Absent(_)
            )),
            Some(MemberKind::Mail | MemberKind::Broken(_)) | None => Continue(true),
        }
    }

    /// Waits for the right to start or stop the member's service, and keeps it until `unlock`.
    pub(super) fn lock(&mut self, member: MemberRef, resource: ResourceId) -> Progress<()> {
        // The reply to `Wait` must not pass for that of the next action.
        self.reply = None;

        let supervisor = &mut *self.supervisor;
        let has_unknown_users = supervisor.is_inspecting && supervisor.is_shared(member);
        if supervisor.resource(resource).is_locked || has_unknown_users {
            return Break(Action::Wait(resource));
        }

        supervisor.resource_mut(resource).is_locked = true;
        *self.lock = Some(ResourceLock { resource, member });
        Continue(())
    }

    pub(super) fn unlock(&mut self) {
        if let Some(lock) = self.lock.take() {
            self.supervisor.unlock(lock);
        }
    }
}
