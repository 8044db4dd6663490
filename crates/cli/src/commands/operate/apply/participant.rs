//! The process that carries out `systole apply` on one node. The daemon starts it, and it outlives
//! the daemon's restart, so it can roll back without the daemon, the network or the command.

use super::install::Installation;
use super::local::{self, LEASE};
use super::prepare::prepare;
use super::transaction::{ApplyJob, Transaction};
use crate::commands::output;
use anyhow::Context;
use std::os::unix::net::{UnixListener, UnixStream};
use std::process::ExitCode;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread;
use std::time::{Duration, Instant};
use systole_host::paths::Paths;
use systole_host::state::change::{self, ChangeState};
use systole_protocol::apply::{self, ApplyPhase, ApplyRefusal, ApplyRequest, ApplyResponse};
use systole_protocol::exit;
use systole_types::NodeName;

/// A command that is silent for this long counts as gone. It renews its lease every 2 s, except while
/// a daemon restarts.
const SILENCE_MAX: Duration = Duration::from_secs(10);
const TICK: Duration = Duration::from_secs(1);

enum ParticipantEvent {
    Connected(UnixStream),
    JobDone(ApplyPhase, String),
}

/// A transaction and the command that it belongs to.
struct Reservation {
    origin: NodeName,
    run: u64,
    transaction: Transaction,
}

/// Serves transactions until none is open and the lease has expired.
pub fn run(paths: &Paths) -> ExitCode {
    serve(paths).map_or_else(
        |error| output::fail(exit::REFUSED, error),
        |()| ExitCode::SUCCESS,
    )
}

fn serve(paths: &Paths) -> anyhow::Result<()> {
    let Some(_lock) = local::lock(paths, "participant.lock")? else {
        return Ok(());
    };
    // The command that has started this process repeats any change whose participant was killed.
    change::close(&paths.run_dir)?;
    let socket = apply::socket(&paths.run_dir);
    let _ = std::fs::remove_file(&socket);
    let listener = UnixListener::bind(&socket)
        .with_context(|| format!("cannot listen on {}", socket.display()))?;
    let (connections, events) = mpsc::sync_channel(0);
    let (jobs, queue) = mpsc::channel();
    let (results, job_paths) = (connections.clone(), paths.clone());
    thread::Builder::new().spawn(move || run_jobs(&job_paths, queue, &results))?;
    thread::Builder::new().spawn(move || {
        listener
            .incoming()
            .flatten()
            .try_for_each(|stream| connections.send(ParticipantEvent::Connected(stream)))
    })?;

    let mut current: Option<Reservation> = None;
    let mut renewed = Instant::now();
    let mut published = None;
    loop {
        publish(paths, current.as_ref(), renewed, &mut published);
        match (events.recv_timeout(TICK), &mut current) {
            (Err(mpsc::RecvTimeoutError::Timeout), _) if renewed.elapsed() < LEASE.get() => {
                continue;
            }
            (Ok(ParticipantEvent::Connected(stream)), current) => {
                let Ok(request) = local::receive(&stream) else {
                    continue;
                };
                let is_abandoned = renewed.elapsed() >= SILENCE_MAX;
                let response = respond(current, request, is_abandoned)?;
                // The command repeats a request whose response is lost.
                let _ = local::send(&stream, &response);
                if matches!(response, ApplyResponse::Refused(_)) {
                    // Another command's attempts must not extend the lease.
                    continue;
                }
            }
            (Ok(ParticipantEvent::JobDone(phase, report)), Some(open)) => {
                open.transaction.finish_job(phase, report)
            }
            (Err(_), Some(open)) if !open.transaction.has_ended() => {
                eprintln!(
                    "systole apply: lost contact with the command on {}, so this node returns to its previous \
                     configuration. Run `systole apply` there again",
                    open.origin
                );
                open.transaction.abort();
            }
            _ => return Ok(()),
        }
        renewed = Instant::now();
        if let Some(open) = &mut current
            && let Some(job) = open.transaction.take_job()
        {
            jobs.send((open.origin.clone(), job))?;
        }
    }
}

/// Returns what `status` shows of a transaction. An abandoned one matters only if it has changed this node.
fn visible_state(transaction: &Transaction, silence: Duration) -> Option<ChangeState> {
    if silence >= SILENCE_MAX {
        return transaction
            .is_uncommitted()
            .then_some(ChangeState::Abandoned);
    }
    let is_open = transaction.awaits_installation() || transaction.is_uncommitted();
    is_open.then_some(ChangeState::InProgress)
}

/// Lets `status` show a transaction from its check until its end.
fn publish(
    paths: &Paths,
    current: Option<&Reservation>,
    renewed: Instant,
    published: &mut Option<ChangeState>,
) {
    let state = current.and_then(|open| visible_state(&open.transaction, renewed.elapsed()));
    if std::mem::replace(published, state) == state {
        return;
    }

    let written = match current.zip(state) {
        Some((open, state)) => change::open(&paths.run_dir, "apply", open.origin.as_str(), state)
            .map_err(anyhow::Error::from),
        None => change::close(&paths.run_dir).map_err(anyhow::Error::from),
    };
    if let Err(error) = written {
        eprintln!("systole apply: `systole status` may not show this change: {error}");
    }
}

/// `is_abandoned` is true if the command of the current reservation has fallen silent.
fn respond(
    current: &mut Option<Reservation>,
    request: ApplyRequest,
    is_abandoned: bool,
) -> anyhow::Result<ApplyResponse> {
    Ok(match (request, current.as_mut()) {
        (ApplyRequest::Step { token, step }, Some(open)) => open.transaction.step(token, step),
        (ApplyRequest::Step { .. }, None) => {
            ApplyResponse::Refused(ApplyRefusal::UnknownTransaction)
        }
        (ApplyRequest::Begin { origin, run }, Some(open)) if !open.transaction.has_ended() => {
            if origin != open.origin && !is_abandoned && !open.transaction.is_aborted() {
                ApplyResponse::Refused(ApplyRefusal::Busy(open.origin.clone()))
            } else if origin == open.origin && run == open.run {
                ApplyResponse::Begun {
                    token: open.transaction.token(),
                }
            } else {
                // The earlier command is gone: it is silent, or its node runs this one instead.
                open.transaction.abort();
                ApplyResponse::NotReady
            }
        }
        (ApplyRequest::Begin { origin, run }, _) => {
            let token = local::random_number()?;
            *current = Some(Reservation {
                origin,
                run,
                transaction: Transaction::new(token),
            });
            ApplyResponse::Begun { token }
        }
    })
}

fn run_jobs(
    paths: &Paths,
    jobs: Receiver<(NodeName, ApplyJob)>,
    results: &SyncSender<ParticipantEvent>,
) {
    let mut prepared: Option<Installation> = None;
    for (origin, job) in jobs {
        let mut report = Vec::new();
        let is_change = !matches!(job, ApplyJob::Check(..));
        let phase = match (job, &mut prepared) {
            (ApplyJob::Check(upload, options), _) => {
                match prepare(paths, upload, options, &mut report) {
                    Ok(None) => ApplyPhase::UpToDate,
                    Ok(installation) => {
                        prepared = installation;
                        ApplyPhase::Checked
                    }
                    Err(error) => {
                        report.push(format!("error: {error:#}"));
                        ApplyPhase::Rejected
                    }
                }
            }
            (ApplyJob::Install, Some(installation)) => installation.install(&mut report),
            (ApplyJob::RollBack, Some(installation)) => installation.roll_back(&mut report),
            (_, None) => ApplyPhase::Cancelled,
        };
        if is_change {
            report
                .iter()
                .for_each(|line| eprintln!("systole apply from {origin}: {line}"));
        }
        let _ = results.send(ParticipantEvent::JobDone(phase, report.join("\n")));
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use systole_protocol::apply::{ApplyOptions, ApplyStep};

    #[test]
    fn change_shows_before_this_node_installs_it() {
        for (dry_run, expected) in [(false, Some(ChangeState::InProgress)), (true, None)] {
            let options = ApplyOptions {
                dry_run,
                ..ApplyOptions::default()
            };
            let mut transaction = Transaction::new(1);
            transaction.step(1, ApplyStep::Check(options));
            transaction.finish_job(ApplyPhase::Checked, String::new());

            assert_eq!(visible_state(&transaction, Duration::ZERO), expected);
            assert_eq!(visible_state(&transaction, SILENCE_MAX), None);
        }
    }

    #[test]
    fn abandoned_reservation_yields_to_another_node() {
        let mut current = None;
        let mut begin = |origin, is_abandoned| {
            let origin = NodeName::new(origin).unwrap();
            respond(
                &mut current,
                ApplyRequest::Begin { origin, run: 1 },
                is_abandoned,
            )
            .unwrap()
        };
        begin("alpha", false);
        assert_eq!(begin("beta", true), ApplyResponse::NotReady);
        assert!(matches!(begin("beta", false), ApplyResponse::Begun { .. }));
    }

    #[test]
    fn reserved_node_refuses_other_nodes_and_yields_to_a_later_command_of_the_same_node() {
        let name = |name| NodeName::new(name).unwrap();
        let mut current = None;
        let mut begin = |origin, run| {
            respond(
                &mut current,
                ApplyRequest::Begin {
                    origin: name(origin),
                    run,
                },
                false,
            )
            .unwrap()
        };
        let first = begin("alpha", 1);
        assert_eq!(begin("alpha", 1), first);
        assert_eq!(
            begin("beta", 2),
            ApplyResponse::Refused(ApplyRefusal::Busy(name("alpha")))
        );
        assert_eq!(begin("alpha", 3), ApplyResponse::NotReady);
        let replayed = begin("alpha", 1);
        assert!(
            matches!(replayed, ApplyResponse::Begun { .. }) && replayed != first,
            "tokens are never reused"
        );
    }
}
