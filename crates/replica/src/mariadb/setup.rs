//! `setup` puts the server under Systole, and `remove` makes it a plain server again.

use super::checks::{audit, own_writes, verify};
use super::error::{Error, Result};
use super::finding::{MariaFinding, some_names};
use super::includes::{self, IncludedFile};
use super::instance::{IDENTITY, MariaInstance, RuntimeFlag};
use super::password::{self, PASSWORD_FILE};
use super::peer::MariaPeer;
use super::recovery::physical::sender;
use super::recovery::{rebuild, rejoin, relay, watermark};
use super::server::{self, CrashRecovery, SLOW_STEP};
use super::session::{MariaSession, QUERY_TIMEOUT};
use super::settings::{self, DROP_IN, INSTANCE_FILE, NAME_SERVICES, OPTION_FILE, ServerOptions};
use super::{
    access, admission, apparmor, binlog, certificate, encryption, gate, inherit, period, primary,
    trust,
};
use crate::account::as_root;
use crate::files::{self, FileSnapshot};
use crate::protocol::{self, VerbEnvironment, print};
use crate::store::DataMarker;
use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use systole_replication::rejoin::OldData;

/// Keeps the outdated server read-only after `remove`.
const STALE_FILE: &str = "/etc/mysql/mariadb.conf.d/zz-stale-replica.cnf";
/// Keeps data that were set aside from appearing as a database after `remove`.
const LEFTOVER_FILE: &str = "/etc/mysql/mariadb.conf.d/zz-old-copies.cnf";

/// Prepares the server for replication under Systole, or repairs an existing setup.
pub fn setup(instance: &MariaInstance, request: &VerbEnvironment) -> Result<()> {
    if request.secret.is_empty() {
        return Err(Error::NoSecret);
    }
    server::unit()?;
    if request.remote_hosts().next().is_none() {
        return Err(Error::PeerUnknown(request.peer.clone()));
    }
    // The peer may have been replaced by a server that cannot be verified.
    trust::forget()?;
    if settings::is_set_up() && instance.find_identity()?.is_some() {
        refresh(instance, request)?;
    } else {
        let _lock = instance.lock()?;
        // The check of the options already runs the server's program.
        apparmor::allow()?;
        let result = preflight(instance).and_then(|()| first_setup(instance, request));
        if !settings::is_set_up() {
            return result.and(apparmor::withdraw());
        }
        result?;
    }
    if server::is_alive(instance)? {
        encryption::update_server(instance, request)?;
    }
    if instance.store().has(DataMarker::Origin)? {
        sender::offer()?;
    }
    audit::forget();
    print("This node's MariaDB is ready.");
    Ok(())
}

fn preflight(instance: &MariaInstance) -> Result<()> {
    let mut findings = audit::configuration(instance);
    findings.retain(|finding| {
        !matches!(
            finding,
            MariaFinding::Outdated(_) | MariaFinding::OptionsUnchecked(_)
        )
    });
    findings.extend(instance.lacks_room(64 << 20));
    let mut session = MariaSession::by_socket(&instance.socket, QUERY_TIMEOUT).ok();
    let own_port = session
        .as_mut()
        .and_then(|session| session.value("@@extra_port").ok());
    if own_port != Some(instance.port)
        && std::net::TcpListener::bind(("0.0.0.0", instance.port)).is_err()
    {
        findings.push(MariaFinding::PortInUse(instance.port));
    }
    findings
        .iter()
        .for_each(|finding| print(format_args!("error: {finding}")));
    if findings.is_empty() {
        Ok(())
    } else {
        Err(Error::Preflight)
    }
}

/// Rewrites the files and repairs the accounts, without a restart.
fn refresh(instance: &MariaInstance, request: &VerbEnvironment) -> Result<()> {
    instance.create_store()?;
    password::adopt(&password::derive(&request.secret))?;
    encryption::update_files(request)?;
    apparmor::allow()?;
    settings::install(instance, request)?;
    if server::is_alive(instance)? {
        let is_writable =
            RuntimeFlag::Primary.is_set()? || instance.store().has(DataMarker::Origin)?;
        let mut session = access::administrator(instance, is_writable)?;
        if is_writable {
            admission::reset(&mut session, instance.identity()?, &request.secret)?;
        }
    }
    Ok(())
}

fn remove_files(paths: &[&str]) -> Result<()> {
    Ok(as_root(|| {
        paths
            .iter()
            .try_for_each(|path| files::remove(Path::new(path)))
    })?)
}

fn first_setup(instance: &MariaInstance, request: &VerbEnvironment) -> Result<()> {
    let paths = [
        OPTION_FILE,
        DROP_IN,
        INSTANCE_FILE,
        NAME_SERVICES,
        PASSWORD_FILE,
        trust::MARKER,
        certificate::SAVED,
        STALE_FILE,
        LEFTOVER_FILE,
    ];
    let snapshot = as_root(|| FileSnapshot::take(paths.map(PathBuf::from)))?;
    let was_running = server::is_alive(instance)?;
    let undo = || -> Result<()> {
        as_root(|| snapshot.restore())?;
        files::remove(&certificate::file())?;
        IncludedFile::Origin.remove()?;
        instance.store().clear(&[DataMarker::Origin])?;
        files::remove(&trust::anchor_file(instance))?;
        // This removes only an empty directory.
        let _ = std::fs::remove_dir(files::parent(instance.store().path()));
        server::reload_unit()?;
        if was_running {
            server::ensure_running(instance, CrashRecovery::Commit)
        } else {
            Ok(())
        }
    };
    match convert(instance, request) {
        // A failure from here on keeps the copy, which may have taken hours. The daemon continues
        // with it.
        Ok(Some(mut peer)) => {
            inherit::from_primary(instance, request, &mut peer)?;
            rejoin::follow(instance, &mut peer)
        }
        Ok(None) => Ok(()),
        Err(cause) => Err(match undo() {
            Ok(()) => Error::Undone(Box::new(cause)),
            Err(undo) => Error::UndoFailed {
                cause: Box::new(cause),
                undo: Box::new(undo),
            },
        }),
    }
}

/// Returns the peer if the data were copied from it.
fn convert(instance: &MariaInstance, request: &VerbEnvironment) -> Result<Option<MariaPeer>> {
    password::adopt(&password::derive(&request.secret))?;
    encryption::update_files(request)?;
    remove_files(&[STALE_FILE, LEFTOVER_FILE])?;
    // Even the home node copies from a primary, because its disk may have been replaced.
    let mut peer = match MariaPeer::primary(instance, request) {
        Err(Error::PeerUnreachable { peer, cause, .. })
            if request.is_home && may_be_set_up(&cause) =>
        {
            return Err(Error::PeerRefuses { peer, cause });
        }
        Err(Error::PeerUnreachable { .. }) if request.is_home => {
            return set_up_origin(instance, request).map(|()| None);
        }
        Err(Error::PeerNotPrimary(_)) if instance.find_identity()?.is_some() => {
            return adopt(instance, request).map(|()| None);
        }
        peer => peer?,
    };
    install(instance, request)?;
    if let Some(aside) = rebuild::rebuild(instance, &mut peer, &OldData::Replace)? {
        print(format_args!(
            "This node's previous data are in {}. Delete them when you no longer need them.",
            aside.display()
        ));
    }
    Ok(Some(peer))
}

/// Whether a failed login can come from a server under Systole, which has accounts for every host.
fn may_be_set_up(cause: &Error) -> bool {
    const HOST_NOT_ALLOWED: u16 = 1130;
    matches!(cause, Error::Server { code, .. } if *code != HOST_NOT_ALLOWED)
}

fn install(instance: &MariaInstance, request: &VerbEnvironment) -> Result<()> {
    print(format_args!("Writing {OPTION_FILE} and {DROP_IN}."));
    instance.create_store()?;
    watermark::clear()?;
    settings::install(instance, request)?;

    // The file for a rejoin is in the same directory, and is checked when it is written.
    encryption::prepare_start()?;
    apparmor::require_visible(IncludedFile::Start, "report_user=systole")
}

/// Keeps the data that have survived a reinstallation. They may be newer than the peer's, and the daemons
/// compare both before a promotion.
fn adopt(instance: &MariaInstance, request: &VerbEnvironment) -> Result<()> {
    protocol::report_adoption(&request.peer);
    install(instance, request)?;
    // The package has started the server without a binary log, and writable.
    server::shut_down(instance, SLOW_STEP)?;
    if instance.store().has(DataMarker::Replica)? {
        server::ensure_running(instance, CrashRecovery::Commit)?;
    }
    Ok(())
}

/// Sets up the node that has the user's data. Its server stays writable until the daemon starts the
/// group.
fn set_up_origin(instance: &MariaInstance, request: &VerbEnvironment) -> Result<()> {
    server::ensure_running(instance, CrashRecovery::Commit)?;
    let mut session = access::administrator(instance, true)?;
    if let Some(upstream) = session.rows("SHOW ALL SLAVES STATUS")?.pop() {
        return Err(MariaFinding::ForeignUpstream(upstream.get("Master_Host")?).into());
    }
    let options = ServerOptions::read()?;
    let identity = (RandomState::new().hash_one(&request.node) >> 33).max(1) as u32;
    instance.create_store()?;
    files::remove(&instance.directory.join(IDENTITY))?;
    instance.store().clear(&DataMarker::ALL)?;
    includes::mark_origin(instance, identity)?;
    install(instance, request)?;
    if options.is_loopback_only() {
        let (peer, port) = (&request.peer, instance.port);
        print(format_args!(
            "MariaDB will listen on all addresses, but its unit admits only this machine and {peer}, which uses TCP port {port}."
        ));
        if let Some(accounts) = some_names(&access::remote_accounts(&mut session)?) {
            print(format_args!(
                "That filter may not work in a container. Use a firewall there, because these accounts allow remote logins: {accounts}"
            ));
        }
    }
    print("Restarting MariaDB once, to turn its binary log on. It stays writable afterwards.");
    server::shut_down(instance, SLOW_STEP)?;
    server::ensure_running(instance, CrashRecovery::Commit)?;
    let finish = || -> Result<()> {
        let mut session = MariaSession::local(instance, QUERY_TIMEOUT)?;
        if session.value::<u32>("@@gtid_domain_id * @@log_bin")? != identity {
            return Err(Error::NotApplied("gtid_domain_id"));
        }
        access::drop_accounts(&mut session)?;
        admission::reset(&mut session, identity, &request.secret)?;
        Ok(files::write(
            &instance.directory.join(IDENTITY),
            identity.to_string(),
            0o644,
        )?)
    };
    finish().or_else(|error| {
        // The first error is the one to report.
        let _ = MariaSession::local(instance, QUERY_TIMEOUT)
            .and_then(|mut session| access::drop_accounts(&mut session));
        server::shut_down(instance, SLOW_STEP).and(Err(error))
    })
}

/// Makes the server a plain one: writable on the node with the current data, stopped on the other.
/// Deletes no data.
pub fn remove(instance: &MariaInstance, request: &VerbEnvironment) -> Result<()> {
    if !settings::is_set_up() {
        print("MariaDB is not set up for Systole.");
        if request.is_current {
            // An earlier attempt may have failed at its last step.
            server::unit()?.systemctl("start").output()?;
        }
        return Ok(());
    }
    let _lock = instance.lock_for_removal()?;
    let store = instance.store();
    if request.is_current {
        // The server is about to be restarted.
        if let Some(obstacle) = audit::start_obstacle(instance)
            && !matches!(obstacle, MariaFinding::OptionsUnchecked(_))
        {
            return Err(obstacle.into());
        }
        primary::start(instance)?;
        primary::alone(instance)?;
        primary::finish_promotion(instance)?;
        access::drop_accounts(&mut MariaSession::local(instance, QUERY_TIMEOUT)?)?;
    } else {
        primary::stop(instance)?;
        // Crash recovery needs the binary log, which is about to be turned off.
        let recovered = instance
            .identity()
            .and_then(|_| primary::running_session(instance))
            .and_then(|mut session| {
                if store.has(DataMarker::Replica)? {
                    relay::drain(instance, &mut session)?;
                }
                relay::discard(instance, &mut session)
            });
        if let Err(error) = recovered {
            print(format_args!("warning: {error}"));
        }
        let text = "# These data were a replica, and are outdated.\n[mariadbd]\nread_only=1\nevent_scheduler=0\nskip_slave_start\n";
        as_root(|| files::write(Path::new(STALE_FILE), text, 0o644))?;
    }
    // Without these, the unit shuts the server down cleanly, as a major upgrade requires.
    RuntimeFlag::clear_role()?;
    verify::forget(instance)?;
    own_writes::forget(instance)?;
    period::forget(instance)?;
    gate::stop(instance)?;
    files::remove(&trust::anchor_file(instance))?;
    store.clear(&DataMarker::ALL)?;
    server::shut_down(instance, SLOW_STEP)?;
    if std::fs::remove_dir(files::parent(store.path())).is_err() {
        let text = "# This directory has old data, and is no database.\n[mariadbd]\nignore-db-dirs=.systole\n";
        as_root(|| files::write(Path::new(LEFTOVER_FILE), text, 0o644))?;
    }
    remove_files(&[
        OPTION_FILE,
        DROP_IN,
        INSTANCE_FILE,
        NAME_SERVICES,
        PASSWORD_FILE,
        trust::MARKER,
        certificate::SAVED,
    ])?;
    IncludedFile::ALL
        .into_iter()
        .try_for_each(IncludedFile::remove)?;

    files::remove(&certificate::file())?;
    files::remove(&instance.directory.join(IDENTITY))?;
    apparmor::withdraw()?;
    server::reload_unit()?;
    if request.is_current {
        server::ensure_running(instance, CrashRecovery::Commit)?;
        let logs = instance.directory.join(binlog::BINARY);
        print(format_args!(
            "MariaDB is a plain, writable server. You can delete its old binary logs, {}.*",
            logs.display()
        ));
    } else {
        print(format_args!(
            "MariaDB is stopped, and {STALE_FILE} keeps it read-only. The current data are on {}.",
            request.peer
        ));
    }
    Ok(())
}
