//! Makes this node a replica of the primary: by streaming if possible, otherwise after a rewind, otherwise from a base
//! backup.

use super::backup::{self, Backup};
use super::cluster::Cluster;
use super::compare::{self, Comparison};
use super::control::Control;
use super::error::{Error, Result};
use super::observation::Observation;
use super::peer::{self, Peer};
use super::role::Role;
use super::server::{self, Log, StartMode};
use super::session::{PATIENT, PROMPT, Session};
use super::wal::{Lsn, Wal};
use super::{archive, primary, replay, watermark};
use crate::error::SystemError;
use crate::files;
use crate::plan::{Evidence, OldData, Plan, Relation};
use crate::protocol::{self, Request};
use crate::store::Mark;
use crate::wait::Deadline;
use std::time::Duration;

const STREAM_TIMEOUT: Duration = Duration::from_secs(20);
/// How long streaming must last to count. A WAL receiver reports streaming before the primary has accepted its
/// position.
const STABLE: Duration = Duration::from_millis(200);
/// The runtime file whose modification time records when unrecoverable data were last replaced.
const REPLACED: &str = "replaced";
/// The minimum interval between such replacements. If fresh data do not recover either, more base backups would only
/// load the primary.
const REPLACE_INTERVAL: Duration = Duration::from_secs(3600);
/// The number of discarded WAL tails that are kept.
const TAILS: usize = 3;

pub fn request_rebuild(cluster: &Cluster) -> Result<()> {
    if primary::is_in_production(cluster).unwrap_or(false) {
        return Err(Error::IsPrimary);
    }
    cluster.data.set(Mark::RebuildRequested)?;
    match Session::local(cluster, PROMPT) {
        Ok(session) => Role::Detached.apply(cluster, &session),
        Err(_) => Role::Detached.write(cluster),
    }
}

pub fn rejoin(cluster: &Cluster, request: &Request) -> Result<()> {
    let _lock = cluster.lock()?;
    let is_intact = cluster.has_complete_data() && !cluster.data.has(Mark::RebuildRequested);
    let follows = is_intact
        && matches!(Role::read(cluster), Some(Role::Replica { .. }))
        && Session::local(cluster, PROMPT).and_then(|session| streams(&session)).unwrap_or(false);
    if !follows {
        let peer = Peer::find(cluster, request)?;
        if !peer.is_primary {
            return Err(Error::PeerNotPrimary(peer.name));
        }
        primary::demote(cluster)?;
        replay::prepare(cluster)?;
        if let Some(fate) = reuse_data(cluster, request, &peer)? {
            Backup::take(cluster, &peer, fate)?.install()?;
            follow(cluster, &peer)?;
        }
    }
    // An earlier release leaves its report here if it is interrupted.
    let note = cluster.data.sibling("note");
    if let Ok(line) = files::read_text(&note) {
        protocol::print(line.trim());
        files::remove(&note)?;
    }
    cluster.data.preserved().iter().for_each(|path| protocol::report_aside(path));
    Ok(())
}

/// Tries to replicate with the existing data. If a base backup is needed instead, returns what to do with the old data.
fn reuse_data(cluster: &Cluster, request: &Request, peer: &Peer) -> Result<Option<OldData>> {
    let data = &cluster.data;
    let requested = data.has(Mark::RebuildRequested);
    if data.has(Mark::Incomplete) {
        let can_resume = data.has(Mark::Rewound) && !requested;
        return if can_resume { follow_rewound(cluster, peer) } else { Ok(Some(OldData::Discard)) };
    }
    if !cluster.has_complete_data() {
        return Ok(Some(OldData::Preserve));
    }
    let (session, replica) = match replay::finish(cluster) {
        Ok(finished) => finished,
        Err(_) if requested => return Ok(Some(OldData::Preserve)),
        Err(error) => return replace_unrecoverable(cluster, peer, error).map(|()| None),
    };
    let control = Control::read(cluster)?;
    let comparison = Comparison::make(&session, &control, replica.replayed, peer)?;
    let evidence = Evidence {
        overridden: request.overridden || data.has(Mark::Origin),
        was_replica: data.has(Mark::Replica),
        unwaited_commits: comparison.has_unwaited_commits(cluster, &session, &control.wal)?,
    };
    archive::save_backlog(cluster, &session, &control.wal, &comparison)?;
    let plan = Plan::choose(comparison.relation, evidence, requested);
    if matches!(comparison.relation, Relation::Diverged { .. }) && plan != Plan::Rebuild(OldData::Preserve) {
        save_tail(cluster, &control.wal, &comparison)?;
    }
    match plan {
        Plan::Follow => follow(cluster, peer).map(|()| None),
        Plan::Rebuild(fate) => Ok(Some(fate)),
        Plan::Rewind => match rewind(cluster, session, &control.wal, peer) {
            Ok(()) => follow_rewound(cluster, peer),
            Err(
                error @ (Error::NotRewindable | Error::Transfer { .. } | Error::System(SystemError::Failed { .. })),
            ) => {
                protocol::step(format_args!("falling back to a base backup: {error}"));
                Ok(Some(OldData::Discard))
            }
            Err(error) => Err(error),
        },
    }
}

/// Replaces data that do not recover. They cannot be compared with the primary's, so they are preserved.
fn replace_unrecoverable(cluster: &Cluster, peer: &Peer, error: Error) -> Result<()> {
    if !matches!(error, Error::RecoveryFailed(_) | Error::Starved(_))
        || files::is_newer_than(&cluster.runtime_file(REPLACED), REPLACE_INTERVAL)
    {
        return Err(error);
    }
    protocol::step(format_args!("falling back to a base backup: {error}"));
    let backup = Backup::take(cluster, peer, OldData::Preserve)?;
    // The cause may have been fixed meanwhile: a full disk, or a missing tablespace directory.
    if replay::finish(cluster).is_ok() {
        return Err(error);
    }
    backup.install()?;
    cluster.stamp(REPLACED)?;
    follow(cluster, peer)
}

/// Saves the WAL that is about to be discarded. Its commits were never acknowledged, unless a session disabled
/// synchronous commit.
fn save_tail(cluster: &Cluster, wal: &Wal, comparison: &Comparison) -> Result<()> {
    let tails = cluster.data.sibling("diverged");
    let directory = tails.join(format!("{:016X}", comparison.common.0));
    let older = files::list(&tails).into_iter().rev().filter(|path| *path != directory);
    older.skip(TAILS - 1).try_for_each(|path| files::remove(&path))?;
    protocol::step(format_args!("saving the diverged WAL in {}", directory.display()));
    files::create_directory(&directory)?;
    for segment in
        wal.segments().iter().filter(|segment| segment.end > comparison.common && segment.start < comparison.end)
    {
        files::copy(&segment.path, &directory.join(files::name(&segment.path)))?;
    }
    Ok(())
}

fn rewind(cluster: &Cluster, mut session: Session, wal: &Wal, peer: &Peer) -> Result<()> {
    // pg_rewind reads this node's position and the primary's timeline from the control files. Two checkpoints are
    // needed: the first may create a restartpoint, and the second then records the end of replay.
    protocol::step("checkpoint before the rewind");
    session.timeout = server::CLEAN_SHUTDOWN;
    session.execute("CHECKPOINT; CHECKPOINT")?;
    let deadline = Deadline::new("a checkpoint on the primary", server::CLEAN_SHUTDOWN);
    while !peer.has_checkpointed()? {
        deadline.pause()?;
    }
    server::shut_down(cluster, PATIENT)?;
    protocol::step("rewind");
    let source = format!("--source-server={}", peer::with_database(&peer.conninfo, cluster.version));
    let pg_rewind =
        || cluster.program("pg_rewind").args([&source, "--no-ensure-shutdown", "-D"]).arg(cluster.data.path());
    // Stop the dry run once it has printed its plan, or it would fetch all the data only to discard them.
    let dry_run = pg_rewind().args(["--dry-run", "--progress"]).timeout(server::RECOVERY_STALL);
    let plan = dry_run.output_until(|line| line.contains("need to copy"))?;
    let checkpoint =
        plan.split_once("last common checkpoint at ").and_then(|(_, rest)| Lsn::parse(rest.split(' ').next()?));
    if compare::digests(&peer.session, wal, checkpoint.ok_or(Error::NotRewindable)?)?.is_empty() {
        return Err(Error::NotRewindable);
    }
    cluster.data.clear(&[Mark::Rewound])?;
    cluster.data.set(Mark::Incomplete)?;
    backup::transfer(pg_rewind(), "rewind")?;
    files::touch(&cluster.standby_signal())?;
    archive::forget_backlog(wal)?;
    Ok(cluster.data.set(Mark::Rewound)?)
}

/// Rewound data are complete only when they have replayed enough of the primary's WAL to be consistent.
fn follow_rewound(cluster: &Cluster, peer: &Peer) -> Result<Option<OldData>> {
    match follow(cluster, peer) {
        Err(Error::RecoveryFailed(_) | Error::Starved(_) | Error::System(SystemError::Timeout { .. }))
            if !cluster.has_complete_data() =>
        {
            Ok(Some(OldData::Discard))
        }
        result => result.map(|()| None),
    }
}

pub fn follow(cluster: &Cluster, peer: &Peer) -> Result<()> {
    protocol::step(format_args!("connecting to {}", peer.name));
    // A rewind or a base backup brings the primary's postgresql.auto.conf.
    replay::prepare(cluster)?;
    watermark::clear(cluster)?;
    server::end_comparison(cluster)?;
    cluster.data.set(Mark::Replica)?;
    cluster.data.clear(&[Mark::Origin])?;
    let log = Log::from_here(cluster);
    let conninfo = format!("{} application_name=systole options='-c wal_sender_timeout=3s'", peer.conninfo);
    let role = Role::Replica { conninfo };
    role.write(cluster)?;
    server::ensure_running(cluster, StartMode::HotStandby)?;
    cluster.data.clear(&[Mark::Incomplete, Mark::Rewound])?;
    let session = Session::local(cluster, PATIENT)?;
    role.apply(cluster, &session)?;
    let mut deadline = Deadline::new("replication", STREAM_TIMEOUT);
    while !streams(&session)? {
        deadline.extend_on(&session.value::<String>("pg_last_wal_replay_lsn()")?);
        deadline.pause().map_err(|_| Error::NotStreaming(log.cause()))?;
    }
    Ok(())
}

fn streams(session: &Session) -> Result<bool> {
    let receiver = || match Observation::take(session)? {
        Observation::Replica(replica) => Ok(replica.receiver),
        Observation::Primary(_) => Err(Error::IsPrimary),
    };
    let Some(first) = receiver()? else { return Ok(false) };
    std::thread::sleep(STABLE);
    Ok(receiver()? == Some(first))
}
