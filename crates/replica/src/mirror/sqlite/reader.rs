//! The process in which SQLite reads a database. It runs as the file's owner, and is locked into
//! the file's directory.

use super::log_of;
use super::snapshot::SnapshotError;
use crate::mirror::tree::directory::OpenDirectory;
use rusqlite::backup::{Backup, StepResult};
use rusqlite::{Connection, OpenFlags, config::DbConfig};
use rustix::process::{Gid, Uid};
use std::ffi::OsStr;
use std::fs::Metadata;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

/// The command that runs [`write_snapshot`].
pub const SNAPSHOT: &str = "mirror-snapshot";
const PAGES_PER_STEP: i32 = 256;
/// Without a write-ahead log, commits wait for every reader. This bounds their wait.
const LONGEST_LOCK: Duration = Duration::from_secs(1);
/// The attempts to get a lock, a millisecond apart. A busy writer leaves only short gaps.
const LOCK_ATTEMPTS: i32 = 2000;

/// Copies the database in the working directory whose name is on standard input. The process must
/// have only one thread, and loses its privileges.
pub fn write_snapshot(target: &Path) -> Result<(), SnapshotError> {
    let mut name = Vec::new();
    io::stdin().read_to_end(&mut name)?;
    let name = OsStr::from_bytes(&name);
    let parent = OpenDirectory::trusted(".")?;
    let original = parent.file(name)?.metadata()?;

    let mut copy = Connection::open(target)?;
    copy.pragma_update(None, "journal_mode", "OFF")?;
    copy.pragma_update(None, "synchronous", "OFF")?;
    std::os::unix::fs::chown(target, Some(original.uid()), None)?;
    confine(&original, &parent.0.metadata()?)?;

    let database = open_shared(&parent, name)?;
    if parent.file(name)?.metadata()?.ino() != original.ino() {
        return Err(io::Error::from(io::ErrorKind::StaleNetworkFileHandle).into());
    }
    copy_pages(&database, &mut copy)
}

fn open_shared(parent: &OpenDirectory, name: &OsStr) -> rusqlite::Result<Connection> {
    // A read-only connection could not recover from a crash, and would leave its sidecars behind.
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NOFOLLOW;
    let has_log = log_of(parent, name).is_some();
    let mut database = Connection::open_with_flags(Path::new("/").join(name), flags)?;

    database.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, has_log)?;
    database.busy_handler(Some(|attempts| {
        std::thread::sleep(Duration::from_millis(1));
        attempts < LOCK_ATTEMPTS
    }))?;
    Ok(database)
}

fn confine(file: &Metadata, directory: &Metadata) -> io::Result<()> {
    let (user, group) = (Uid::from_raw(file.uid()), Gid::from_raw(file.gid()));
    std::os::unix::fs::chroot(".")?;
    rustix::thread::set_thread_groups(&[Gid::from_raw(directory.gid())])?;
    rustix::thread::set_thread_res_gid(group, group, group)?;
    Ok(rustix::thread::set_thread_res_uid(user, user, user)?)
}

fn copy_pages(database: &Connection, copy: &mut Connection) -> Result<(), SnapshotError> {
    let mut reading = Some(database.unchecked_transaction()?);
    database.pragma_query(None, "schema_version", |_| Ok(()))?;
    let mode: String = database.pragma_query_value(None, "journal_mode", |row| row.get(0))?;
    let locked = Instant::now();

    let backup = Backup::new(database, copy)?;
    let mut copied = 0;
    while backup.step(PAGES_PER_STEP)? != StepResult::Done {
        // Outside a transaction, each commit makes the backup start again.
        let progress = backup.progress();
        if progress.pagecount - progress.remaining <= copied {
            return Err(SnapshotError::TooBusy);
        }
        copied = progress.pagecount - progress.remaining;
        reading.take_if(|_| mode != "wal" && locked.elapsed() > LONGEST_LOCK);
    }
    Ok(())
}
