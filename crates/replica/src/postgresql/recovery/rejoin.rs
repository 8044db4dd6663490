//! Makes this node a replica of the primary: by streaming if possible, otherwise after a rewind,
//! otherwise from a base backup.

use super::backup::{self, Backup};
use super::compare::{self, WalComparison};
use super::{archive, confirmed, replay, watermark};
use crate::error::SystemError;
use crate::files;
use crate::postgresql::checks::disk;
use crate::postgresql::cluster::PgCluster;
use crate::postgresql::control::ControlFile;
use crate::postgresql::error::{Error, Result};
use crate::postgresql::observation::ReplicationObservation;
use crate::postgresql::peer::{self, PeerServer};
use crate::postgresql::primary;
use crate::postgresql::role::ServerRole;
use crate::postgresql::server::{self, ServerLog, StartMode};
use crate::postgresql::session::{HEALTH_CHECK_TIMEOUT, QUERY_TIMEOUT, SqlSession};
use crate::postgresql::wal::{Lsn, Wal};
use crate::protocol::{self, VerbEnvironment};
use crate::store::DataMarker;
use crate::wait::Deadline;
use std::time::Duration;
use systole_replication::rejoin::{
    Conclusion, Database, LogRelation, OldData, Outcome, RejoinPlanner, SafeToDiscard, Step,
};

const STREAM_TIMEOUT: Duration = Duration::from_secs(20);
/// How long streaming must last to count as established. A WAL receiver reports streaming before
/// the primary has accepted its position.
const STABLE: Duration = Duration::from_millis(200);
/// The runtime file whose modification time records when unrecoverable data were last replaced.
const REPLACED: &str = "replaced";
/// How many copies of diverged WAL (records that the new primary lacked) are kept, one for each
/// rejoin.
const TAILS: usize = 3;

/// Makes the next rejoin take a base backup. Refused on a primary.
pub fn request_rebuild(cluster: &PgCluster) -> Result<()> {
    // A damaged control file is a reason to rebuild a replica, so the role file decides then.
    let has_primary_role = ServerRole::read(cluster).is_some_and(|role| role.is_primary());
    if primary::is_in_production(cluster).unwrap_or(has_primary_role) {
        return Err(Error::IsPrimary);
    }
    cluster.data.set(DataMarker::RebuildRequested)?;
    match SqlSession::local(cluster, HEALTH_CHECK_TIMEOUT) {
        Ok(session) => ServerRole::Detached.apply(cluster, &session),
        Err(_) => ServerRole::Detached.write(cluster),
    }
}

/// Makes this server a replica of the peer, rewinding or rebuilding if necessary.
pub fn rejoin(cluster: &PgCluster, request: &VerbEnvironment) -> Result<()> {
    let _lock = cluster.lock()?;
    let is_intact =
        cluster.has_complete_data()? && !cluster.data.has(DataMarker::RebuildRequested)?;
    let follows = is_intact
        && matches!(ServerRole::read(cluster), Some(ServerRole::Replica { .. }))
        && SqlSession::local(cluster, HEALTH_CHECK_TIMEOUT)
            .and_then(|session| streams(&session))
            .unwrap_or(false);
    if !follows {
        let peer = match PeerServer::find(cluster, request) {
            Err(error) if error.is_rejected_login() => {
                return Err(Error::NotAdmitted(Box::new(error)));
            }
            peer => peer?,
        };
        if !peer.is_primary {
            return Err(Error::PeerNotPrimary(peer.name));
        }
        primary::demote(cluster)?;
        replay::prepare(cluster)?;
        become_replica(cluster, request, &peer)?;
    }
    // Print and delete the report file that an interrupted rejoin of an earlier Systole release may
    // have left.
    let note = cluster.data.sibling("note");
    if let Some(line) = files::read_optional_text(&note)? {
        protocol::print(line.trim());
        files::remove(&note)?;
    }
    cluster
        .data
        .preserved()?
        .iter()
        .for_each(|path| protocol::report_aside(path));
    Ok(())
}

/// Executes the planner's steps and its conclusion.
fn become_replica(cluster: &PgCluster, request: &VerbEnvironment, peer: &PeerServer) -> Result<()> {
    let state = cluster.data.observe(
        Database::PostgreSql,
        request.overridden,
        &cluster.runtime_file(REPLACED),
    )?;
    let mut tail = None;
    let conclusion = RejoinPlanner::run(state, |step| match step {
        Step::Compare => compare_logs(cluster, peer, &mut tail),
        Step::Rewind(proof) => try_rewind(
            cluster,
            peer,
            tail.take().ok_or(Error::NotRewindable)?,
            proof,
        ),
        Step::Follow => resume(cluster, peer),
    })?;

    let fate = match conclusion {
        Conclusion::Following => return Ok(()),
        Conclusion::Rebuild(fate) => fate,
        Conclusion::ReplaceBroken(error) if !state.markers.has(DataMarker::RebuildRequested) => {
            return replace_unrecoverable(cluster, peer, error);
        }
        Conclusion::ReplaceBroken(_) | Conclusion::KeepsDiverging => OldData::Preserve,
    };
    if let Some(tail) = tail.filter(|_| fate.is_discarded()) {
        save_tail(cluster, &tail.wal, &tail.comparison)?;
    }
    Backup::take(cluster, peer, fate)?.install()?;
    follow(cluster, peer)
}

/// The end of the local WAL that the primary lacks, and the server that has replayed it.
struct DivergedTail {
    session: SqlSession,
    wal: Wal,
    comparison: WalComparison,
}

fn compare_logs(
    cluster: &PgCluster,
    peer: &PeerServer,
    tail: &mut Option<DivergedTail>,
) -> Result<Outcome<Error>> {
    if !cluster.has_complete_data()? {
        return Ok(Outcome::Compared(LogRelation::Unrelated));
    }
    let (session, replica) = match replay::finish(cluster) {
        Ok(finished) => finished,
        Err(error @ (Error::RecoveryFailed(_) | Error::Starved(_))) => {
            return Ok(Outcome::Broken(error));
        }
        Err(error) => return Ok(Outcome::Failed(error)),
    };

    let control = ControlFile::read(cluster)?;
    let comparison = WalComparison::make(&session, &control, replica.replayed, peer)?;
    let has_confirmed = comparison.has_confirmed_commits(cluster, &session, &control.wal)?;
    archive::save_backlog(cluster, &session, &control.wal, &comparison)?;
    if has_confirmed {
        return Ok(Outcome::ConfirmedCommits);
    }

    let relation = comparison.relation;
    if matches!(relation, LogRelation::Diverged { .. }) {
        *tail = Some(DivergedTail {
            session,
            wal: control.wal,
            comparison,
        });
    }
    Ok(Outcome::Compared(relation))
}

fn try_rewind(
    cluster: &PgCluster,
    peer: &PeerServer,
    tail: DivergedTail,
    proof: SafeToDiscard,
) -> Result<Outcome<Error>> {
    save_tail(cluster, &tail.wal, &tail.comparison)?;
    match rewind(cluster, tail.session, &tail.wal, peer, proof) {
        Ok(()) => Ok(Outcome::Rewound),
        Err(
            error @ (Error::NotRewindable
            | Error::Transfer { .. }
            | Error::System(SystemError::Failed { .. })),
        ) => {
            protocol::step(format_args!(
                "copying the whole database (base backup; no action needed), because {error}"
            ));
            Ok(Outcome::Unusable)
        }
        Err(error) => Err(error),
    }
}

/// Replaces data that do not recover. They cannot be compared with the primary's, so they are
/// preserved.
fn replace_unrecoverable(cluster: &PgCluster, peer: &PeerServer, error: Error) -> Result<()> {
    protocol::step(format_args!(
        "copying the whole database (base backup), because {error}"
    ));
    let backup = Backup::take(cluster, peer, OldData::Preserve)?;
    // Try recovery once more before replacing the data: the cause, such as a full disk or a missing
    // tablespace directory, may have been fixed meanwhile.
    if replay::finish(cluster).is_ok() {
        return Err(error);
    }
    backup.install()?;
    cluster.stamp(REPLACED)?;
    follow(cluster, peer)
}

/// Saves the WAL that is about to be discarded. Its commits were never acknowledged, unless a
/// session disabled synchronous commit.
fn save_tail(cluster: &PgCluster, wal: &Wal, comparison: &WalComparison) -> Result<()> {
    let tails = cluster.data.sibling("diverged");
    let directory = tails.join(format!("{:016X}", comparison.common.0));
    let older = files::list(&tails)?
        .into_iter()
        .rev()
        .filter(|path| *path != directory);
    older
        .skip(TAILS - 1)
        .try_for_each(|path| files::remove(&path))?;
    protocol::step(format_args!(
        "saving the diverged WAL in {}",
        directory.display()
    ));
    files::create_directory(&directory)?;
    for segment in wal
        .segments()?
        .iter()
        .filter(|segment| segment.end > comparison.common && segment.start < comparison.end)
    {
        files::copy(&segment.path, &directory.join(files::name(&segment.path)))?;
    }
    Ok(())
}

fn rewind(
    cluster: &PgCluster,
    mut session: SqlSession,
    wal: &Wal,
    peer: &PeerServer,
    _: SafeToDiscard,
) -> Result<()> {
    // pg_rewind reads this node's position and the primary's timeline from the control files. Two
    // checkpoints are needed: the first may create a restartpoint, and the second then records the
    // end of replay.
    protocol::step("checkpoint before the rewind");
    session.timeout = server::CLEAN_SHUTDOWN;
    session.execute("CHECKPOINT; CHECKPOINT")?;
    let deadline = Deadline::new("a checkpoint on the primary", server::CLEAN_SHUTDOWN);
    while !peer.has_checkpointed()? {
        deadline.pause()?;
    }
    server::shut_down(cluster, QUERY_TIMEOUT)?;
    protocol::step("rewind");
    let source = format!(
        "--source-server={}",
        peer::with_database(&peer.conninfo, cluster.version)
    );
    let pg_rewind = || {
        cluster
            .program("pg_rewind")
            .args([&source, "--no-ensure-shutdown", "-D"])
            .arg(cluster.data.path())
    };
    // Stop the dry run once it has printed its plan, or it would fetch all the data only to discard
    // them.
    let dry_run = pg_rewind()
        .args(["--dry-run", "--progress"])
        .timeout(server::RECOVERY_STALL);
    let plan = dry_run.output_until(|line| line.contains("need to copy"))?;
    let checkpoint = plan
        .split_once("last common checkpoint at ")
        .and_then(|(_, rest)| Lsn::parse(rest.split(' ').next()?));
    if compare::digests(&peer.session, wal, checkpoint.ok_or(Error::NotRewindable)?)?.is_empty() {
        return Err(Error::NotRewindable);
    }
    cluster.data.clear(&[DataMarker::Rewound])?;
    cluster.data.set(DataMarker::Incomplete)?;
    backup::transfer(pg_rewind(), "rewind")?;
    // A primary that was restored from preserved data has this marker, and the rewind copies it.
    cluster.data.clear(&[DataMarker::Preserved])?;
    files::touch(&cluster.standby_signal())?;
    archive::forget_backlog(wal)?;
    Ok(cluster.data.set(DataMarker::Rewound)?)
}

/// Rewound data are complete only when they have replayed enough of the primary's WAL to be
/// consistent.
fn resume(cluster: &PgCluster, peer: &PeerServer) -> Result<Outcome<Error>> {
    match follow(cluster, peer) {
        Err(
            Error::RecoveryFailed(_)
            | Error::Starved(_)
            | Error::System(SystemError::Timeout { .. }),
        ) if !cluster.has_complete_data()? => Ok(Outcome::Unusable),
        result => result.map(|()| Outcome::Following),
    }
}

/// Starts replication from the peer.
pub fn follow(cluster: &PgCluster, peer: &PeerServer) -> Result<()> {
    protocol::step(format_args!("connecting to {}", peer.name));
    // Clean up the configuration again, because a rewind or base backup copies the primary's
    // `postgresql.auto.conf`.
    replay::prepare(cluster)?;
    watermark::clear(cluster)?;
    confirmed::forget(cluster)?;
    server::end_comparison(cluster)?;
    cluster.data.set(DataMarker::Replica)?;
    cluster
        .data
        .clear(&[DataMarker::Origin, DataMarker::Standalone])?;
    disk::forget_hang(cluster)?;
    let log = ServerLog::from_here(cluster);
    let role = ServerRole::replica_of(&peer.conninfo);
    role.write(cluster)?;
    server::ensure_running(cluster, StartMode::HotStandby)?;
    cluster.data.clear(&[
        DataMarker::Incomplete,
        DataMarker::Rewound,
        DataMarker::Preserved,
    ])?;
    let session = SqlSession::local(cluster, QUERY_TIMEOUT)?;
    role.apply(cluster, &session)?;
    let mut deadline = Deadline::new("replication", STREAM_TIMEOUT);
    while !streams(&session)? {
        deadline.extend_on(&session.value::<String>("pg_last_wal_replay_lsn()")?);
        deadline
            .pause()
            .map_err(|_| Error::NotStreaming(log.cause()))?;
    }
    Ok(())
}

fn streams(session: &SqlSession) -> Result<bool> {
    let receiver = || match ReplicationObservation::take(session)? {
        ReplicationObservation::Replica(replica) => Ok(replica.receiver),
        ReplicationObservation::Primary(_) => Err(Error::IsPrimary),
    };
    let Some(first) = receiver()? else {
        return Ok(false);
    };
    std::thread::sleep(STABLE);
    Ok(receiver()? == Some(first))
}
