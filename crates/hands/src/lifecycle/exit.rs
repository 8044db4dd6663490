//! The end of the process: what becomes of the groups once the heart process is gone, and the last
//! writes.

use super::{final_heartbeat, shutdown};
use crate::inbox::{Inbox, InboxEvent};
use crate::persist::maintenance;
use crate::runner::GroupExecutor;
use crate::timeouts::FLUSH_TIMEOUT;
use std::time::Duration;
use systole_config::Configuration;
use systole_protocol::bridge::{LogLevel, StartupMessage, ToHeart};

/// Leaves the groups running for the next daemon after a clean exit, unless the machine shuts down.
pub(super) async fn leave_groups<W: GroupExecutor>(
    inbox: &mut Inbox,
    group_executor: &mut W,
    startup: &StartupMessage,
) {
    if shutdown::is_under_way().await {
        return stop_for_shutdown(inbox, group_executor).await;
    }

    // Flush first: once the heart process exits, a new one may start and read the state.
    inbox.flush_state().await;
    inbox.send_to_heart(ToHeart::Detached);
    while !matches!(inbox.next().await, InboxEvent::HeartDied) {}
    if let AdoptionOutcome::TimedOut { released } =
        await_adoption(inbox, group_executor, startup).await
    {
        report_release(inbox, released);
    }
}

/// Stops all resources after a crash of the heart process, because no heartbeats tell the peers any
/// more that this node runs them.
pub(super) async fn stop_after_heart_crash<W: GroupExecutor>(
    inbox: &mut Inbox,
    group_executor: &mut W,
    startup: &StartupMessage,
) {
    let died_at = tokio::time::Instant::now();
    // Heartbeat logs this exact line, and administrators search for it.
    inbox.log.line(
        LogLevel::Crit,
        "Emergency Shutdown: Master Control process died.",
    );
    inbox.log.line(
        LogLevel::Crit,
        "The daemon's main process exited unexpectedly; stopping all resources on this node.",
    );
    inbox.kept.clear();
    // Nothing can interrupt this stop: the socket to the heart process is closed, and signals are
    // only logged.
    let released = inbox
        .dispatch_during(group_executor.release_everything())
        .await;
    inbox.drain_reports();
    let released = match await_adoption(inbox, group_executor, startup).await {
        AdoptionOutcome::NotNeeded => released.is_ok_and(|all| all),
        AdoptionOutcome::Adopted => return,
        AdoptionOutcome::TimedOut { released } => released,
    };
    report_release(inbox, released);
    if !released {
        return;
    }
    let (messages, session) = std::mem::take(&mut inbox.crash_goodbye);
    // After `deadtime` the peers consider this node dead, and a goodbye would briefly revive it.
    if !messages.is_empty() && died_at.elapsed() < startup.configuration.core.timing.deadtime() {
        let current = StartupMessage {
            configuration: Configuration::clone(&inbox.configuration.borrow()),
            ..startup.clone()
        };
        match final_heartbeat::send_goodbye(current, messages, session).await {
            Ok(()) => inbox.log.line(LogLevel::Crit, "Notified the peers that all resources on this node are stopped."),
            Err(error) => inbox.log.line(
                LogLevel::Warn,
                &format!(
                    "Cannot notify the peers that all resources are stopped: {error:#}. They will notice the \
                     missing heartbeats instead."
                ),
            ),
        }
    }
}

/// Stops the groups that maintenance would keep running, because no daemon returns to a machine that
/// shuts down. systemd waits for the heart process, so the services can still stop in order.
async fn stop_for_shutdown<W: GroupExecutor>(inbox: &mut Inbox, group_executor: &mut W) {
    inbox.log.line(
        LogLevel::Notice,
        "The machine is shutting down, so its services are stopped despite the maintenance.",
    );
    inbox.kept.clear();
    group_executor.spare(&[], Duration::ZERO);
    // If the heart process stops waiting first, the shutdown itself ends what is left.
    let released = inbox
        .dispatch_during(group_executor.release_everything())
        .await;
    if released.is_ok_and(|all| all) {
        inbox.group_hooks.call_stop();
    }
}

fn report_release(inbox: &mut Inbox, released: bool) {
    inbox.group_hooks.call_stop();
    let text = if released {
        "All resources are stopped."
    } else {
        "Some resources may still be running on this node, so the peers were not asked to take over. Stop those \
         resources manually, then start systoled."
    };
    inbox.log.line(LogLevel::Crit, text);
}

/// The outcome of waiting for a new heart process to adopt the running groups.
enum AdoptionOutcome {
    /// No group had to be kept running.
    NotNeeded,
    /// A new heart process adopted the groups.
    Adopted,
    /// No heart process started in time.
    TimedOut { released: bool },
}

/// Keeps groups running for a new heart process: until maintenance ends, or during a planned
/// restart for as long as the peers wait. Then stops them, because a peer takes over and two nodes
/// must not write to one disk.
async fn await_adoption<W: GroupExecutor>(
    inbox: &mut Inbox,
    group_executor: &mut W,
    startup: &StartupMessage,
) -> AdoptionOutcome {
    let Some(remaining) = group_executor.spares_for() else {
        return AdoptionOutcome::NotNeeded;
    };
    let seconds = remaining.as_secs();
    let text = format!(
        "Services keep running without the daemon for up to {seconds} s, because of a restart or maintenance. If \
         systoled is not back by then, they will be stopped."
    );
    inbox.log.line(LogLevel::Notice, &text);
    let succeeded = maintenance::wait_for_new_heart(&startup.run_dir, inbox.heart_pid, remaining);
    if inbox
        .dispatch_during(succeeded)
        .await
        .is_ok_and(|succeeded| succeeded)
    {
        inbox.log.line(
            LogLevel::Notice,
            "A new systoled has started and adopted the running services.",
        );
        return AdoptionOutcome::Adopted;
    }
    group_executor.spare(&[], Duration::ZERO);
    let released = inbox
        .dispatch_during(group_executor.release_everything())
        .await
        .is_ok_and(|all| all);
    inbox.drain_reports();
    AdoptionOutcome::TimedOut { released }
}

/// Finishes the notifications, the hooks, the state files and the log.
pub(super) async fn flush(mut inbox: Inbox) {
    inbox.notifications.close(FLUSH_TIMEOUT).await;
    tokio::join!(
        inbox.hooks.close(FLUSH_TIMEOUT),
        inbox.group_hooks.close(FLUSH_TIMEOUT)
    );
    inbox.flush_state().await;
    inbox.drain_reports();
    inbox.decisions.write();
    inbox.log.close(FLUSH_TIMEOUT);
}
