//! The life cycle of the process: read the configuration, take the lock, inspect the groups, execute
//! jobs, and exit.

mod exit;
mod final_heartbeat;
mod shutdown;

use crate::control::{self, drill};
use crate::inbox::{Inbox, InboxEvent};
use crate::lock;
use crate::observe::ReadinessTasks;
use crate::persist::periods;
use crate::runner::GroupExecutor;
use crate::timeouts::FLUSH_TIMEOUT;
use crate::wiring::{self, RunnerSource};
use anyhow::{Context, bail};
use std::process::ExitCode;
use std::time::Duration;
use systole_drivers::lines;
use systole_drivers::reports::TaskReport;
use systole_protocol::bridge::{
    CONFIGURATION_LINE_MAX, GroupRequest, LogLevel, StartupMessage, ToHands, ToHeart,
};
use systole_sys::spawn::bridge_from_stdin;
use systole_types::Input;
use tokio::io::BufReader;
use tokio::net::UnixStream;
use tokio::net::unix::OwnedReadHalf;
use tokio::sync::mpsc;

/// How long an idle blocking thread lives. The check of the state directory uses it more often than
/// that.
const THREAD_KEEP_ALIVE: Duration = Duration::from_secs(120);

/// Runs the hands process. Standard input is the socket to the heart process.
pub fn main() -> ExitCode {
    // The process was started as /proc/self/exe, so `top` would show it as "exe".
    let _ = rustix::thread::set_name(c"systole-hands");
    // Drop the inherited protection from the OOM killer, so that services do not inherit it too.
    let _ = systole_sys::realtime::oom_score_adj(0);
    let result = bridge_from_stdin()
        .context("cannot connect to the daemon's main process")
        .and_then(|bridge| {
            bridge.set_nonblocking(true)?;
            // Start one blocking thread now and keep it alive. tokio panics if it has none and
            // cannot create one.
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .thread_keep_alive(THREAD_KEEP_ALIVE)
                .build()?;
            drop(runtime.spawn_blocking(|| {}));
            let result = runtime.block_on(async {
                let bridge = UnixStream::from_std(bridge)?;
                run(bridge, wiring::executor).await
            });
            // A hung disk must not prevent the exit.
            runtime.shutdown_timeout(FLUSH_TIMEOUT);
            result
        });
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("systole hands: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Runs the life cycle with the executor that `make_executor` creates.
pub async fn run<W: GroupExecutor + RunnerSource>(
    bridge: UnixStream,
    make_executor: impl FnOnce(&StartupMessage, mpsc::UnboundedSender<TaskReport>) -> W,
) -> anyhow::Result<()> {
    let (reader, writer) = bridge.into_split();
    let mut reader = BufReader::new(reader);
    let startup = read_startup_message(&mut reader).await?;
    let (reporter, reports) = mpsc::unbounded_channel();
    let mut group_executor = make_executor(&startup, reporter.clone());
    let _ports = final_heartbeat::hold_ports(&startup);
    let (mut inbox, request_sender, cached_status) = wiring::build_inbox(
        &startup,
        reader,
        writer,
        reports,
        &reporter,
        &group_executor.runners(),
    )?;
    let log_waiting = || {
        let text = "Waiting for the previous daemon to finish stopping its resources.".into();
        let _ = reporter.send(TaskReport::Log {
            level: LogLevel::Warn,
            text,
        });
    };
    let lock_result = inbox
        .dispatch_during(lock::take(&startup.run_dir, log_waiting))
        .await;
    let (exit_event, _lock) = match lock_result {
        // The heart process exited before this process got the lock, so nothing was started here.
        // The previous hands process stops whatever still runs.
        Err(exit_event) => (exit_event, None),
        Ok(lock) => {
            let lock = lock.with_context(|| {
                format!("cannot create a lock file in {}", startup.run_dir.display())
            })?;
            inbox.identities.begin();
            periods::read(&startup.run_dir, &startup.configuration.groups)
                .into_iter()
                .for_each(|stored| inbox.send_to_heart(ToHeart::Periods(stored)));
            let shutdown = tokio::spawn(shutdown::hand_over(request_sender.clone()));
            tokio::spawn(drill::roll_back(
                startup.run_dir.clone(),
                request_sender.clone(),
                reporter.clone(),
            ));
            wiring::start_background_tasks(&startup, &inbox, &reporter);
            inbox.readiness_tasks = Some(ReadinessTasks::start(
                inbox.readiness.clone(),
                &group_executor.runners(),
                request_sender.clone(),
            ));
            let control = tokio::spawn(control::serve(
                startup.run_dir.clone(),
                request_sender,
                cached_status,
                reporter,
                wiring::control_context(&startup, &inbox, group_executor.change_tracker()),
            ));
            let exit_event = inspect_and_serve(&mut inbox, &mut group_executor).await;
            inbox.readiness_tasks = None;
            if matches!(exit_event, InboxEvent::HeartDied) {
                exit::stop_after_heart_crash(&mut inbox, &mut group_executor, &startup).await;
            }
            control.abort();
            shutdown.abort();
            let _ = std::fs::remove_file(control::path(&startup.run_dir));
            if matches!(exit_event, InboxEvent::End) && group_executor.spares_for().is_some() {
                exit::leave_groups(&mut inbox, &mut group_executor, &startup).await;
            }
            (exit_event, Some(lock))
        }
    };
    if matches!(exit_event, InboxEvent::HeartDied) {
        inbox.log.line(
            LogLevel::Crit,
            "Exiting, because the daemon's main process has died. Check that systoled is started again.",
        );
    }
    exit::flush(inbox).await;
    Ok(())
}

/// Inspects every group, sends `Ready`, then executes requests until the heart process exits.
async fn inspect_and_serve<W: GroupExecutor + RunnerSource>(
    inbox: &mut Inbox,
    group_executor: &mut W,
) -> InboxEvent {
    // Apply stored maintenance now, because the heart process may crash again before it sends
    // `Maintain`.
    let stored_maintenance = inbox.maintenance.read();
    let ran_before_boot = inbox.maintained.load(stored_maintenance.as_ref());
    if let Some(stored_maintenance) = stored_maintenance
        .as_ref()
        .filter(|stored_maintenance| stored_maintenance.left_ms > 0)
    {
        group_executor.spare(
            &stored_maintenance.groups,
            Duration::from_millis(stored_maintenance.left_ms.into()),
        );
        group_executor.carry_out(GroupRequest::SetMaintenance(stored_maintenance.clone()));
    }
    match inbox.dispatch_during(group_executor.inspect_all()).await {
        Ok(found) => {
            // Tell the heart process each group's interfaces before sending `Ready`, or it could
            // start a group that has no interface yet.
            inbox.drain_reports();
            inbox.kept.inspected(&found);
            inbox
                .gap_statistics
                .all()
                .into_iter()
                .for_each(|gaps| inbox.send_to_heart(ToHeart::Input(gaps)));
            if let Some(stored_maintenance) = stored_maintenance {
                inbox.send_to_heart(ToHeart::Input(Input::MaintenanceLoaded {
                    pause: stored_maintenance,
                }));
            }
            if let Some(groups) = ran_before_boot {
                inbox.send_to_heart(ToHeart::Input(Input::RanBeforeBoot { groups }));
            }
            inbox.send_to_heart(ToHeart::Ready { found });
        }
        Err(exit_event) => return exit_event,
    }
    loop {
        let next = match inbox.deferred.pop_front() {
            Some(operation) => InboxEvent::GroupRequest(operation),
            None => inbox.next().await,
        };
        match next {
            InboxEvent::GroupRequest(operation) => {
                inbox.kept.handle(&operation);
                if let GroupRequest::Maintain { groups, .. } = &operation {
                    inbox.maintained.add(groups);
                }
                if let GroupRequest::Do(job) = &operation {
                    inbox.readiness.job_begun(job);
                }
                group_executor.carry_out(operation);
            }
            InboxEvent::Configure(accepted) => {
                // The queued reports describe the previous configuration.
                inbox.drain_reports();
                inbox.log.line(LogLevel::Info, "Configuration reloaded.");

                let (configuration, edited) = (&accepted.configuration, &accepted.edited);
                group_executor.configure(configuration, edited);
                inbox.configure(configuration, edited, &group_executor.runners());
                accepted.confirm();
            }
            InboxEvent::End | InboxEvent::HeartDied => return next,
        }
    }
}

/// Reads the start-up message.
async fn read_startup_message(
    reader: &mut BufReader<OwnedReadHalf>,
) -> anyhow::Result<StartupMessage> {
    let line = lines::next(reader, &mut Vec::new(), CONFIGURATION_LINE_MAX)
        .await
        .context("cannot read from the daemon's main process")?;
    let Some(line) = line else {
        bail!("the daemon's main process exited before sending the configuration")
    };
    match serde_json::from_slice(&line).context(
        "cannot parse the start-up message; the daemon's main process may be a different version",
    )? {
        ToHands::Begin(startup) => Ok(*startup),
        other => bail!(
            "expected the start-up message from the daemon's main process, but received {other:?}"
        ),
    }
}
