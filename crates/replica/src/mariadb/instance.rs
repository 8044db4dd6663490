//! Where the server and its data are, and what the driver remembers about them.

use super::error::{Error, Result};
use super::finding::MariaFinding;
use super::session::{HEALTH_CHECK_TIMEOUT, MariaSession};
use super::settings::{self, ServerOptions};
use crate::account::{Account, as_root};
use crate::command::ExternalProgram;
use crate::files;
use crate::store::{DataDirectory, DataMarker};
use rustix::process::{Gid, Uid};
use std::path::{Path, PathBuf};

/// The directory for the facts that end with a reboot.
pub const RUNTIME: &str = "/run/systole-mariadb";
/// The driver's directory. It is inside the data directory, which is often a mount point and cannot
/// be renamed.
pub const STORE: &str = ".systole";
/// The file in the data directory that names the GTID domain of this database.
pub const IDENTITY: &str = "systole.identity";
/// With less free space than this, the server is about to hang in a write.
const FULL_BYTES: u64 = 1 << 20;

/// A fact about the server process. It is an empty file, so it can be set while `/run` is full.
#[derive(Debug, Clone, Copy)]
pub enum RuntimeFlag {
    Primary,
    /// The daemon has allowed commits without the replica.
    Standalone,
    /// The replica had every commit at one moment, and commits have waited for it ever since.
    InSync,
    /// The driver itself is starting the unit.
    MayStart,
    /// Somebody else has tried to start the unit, which refused because the server was the primary.
    StartRefused,
    /// The server had closed all tables when it was killed.
    Flushed,
    /// The local account had the password of the remote ones at the last login.
    SharesPassword,
    /// The server may not have loaded its certificate since that was renewed.
    CertificatePending,
    /// The driver has changed the option file since the server started.
    RestartPending,
    /// The gate lets this replica confirm from memory, as long as the data are marked for that.
    GateSkipsSyncs,
    /// This replica has all that it has confirmed, although perhaps only in memory.
    RelayIntact,
    /// Commits have waited too long for a replica that was receiving. The file's time says when.
    TooSlow,
    /// `status` has failed this primary for its disk.
    DiskHung,
}

impl RuntimeFlag {
    /// Returns the file that stores the flag.
    pub fn path(self) -> PathBuf {
        runtime_file(match self {
            RuntimeFlag::Primary => "primary",
            RuntimeFlag::Standalone => "standalone",
            RuntimeFlag::InSync => "in-sync",
            RuntimeFlag::MayStart => "may-start",
            RuntimeFlag::StartRefused => "start-refused",
            RuntimeFlag::Flushed => "flushed",
            RuntimeFlag::SharesPassword => "shares-password",
            RuntimeFlag::CertificatePending => "certificate-pending",
            RuntimeFlag::RestartPending => "restart-pending",
            RuntimeFlag::DiskHung => "disk-hung",
            RuntimeFlag::GateSkipsSyncs => "gate-skips-syncs",
            RuntimeFlag::RelayIntact => "relay-intact",
            RuntimeFlag::TooSlow => "too-slow",
        })
    }

    /// Whether the file exists.
    pub fn is_set(self) -> Result<bool> {
        Ok(files::exists(self.path())?)
    }

    /// Creates or removes the file. Another action may do the same concurrently.
    pub fn set(self, value: bool) -> Result<()> {
        if value {
            files::touch(&self.path())?;
        } else {
            files::remove(&self.path())?;
        }
        Ok(())
    }

    /// Clears the flags that describe a primary.
    pub fn clear_role() -> Result<()> {
        [Self::Primary, Self::Standalone, Self::InSync, Self::TooSlow]
            .into_iter()
            .try_for_each(|flag| flag.set(false))
    }
}

/// Returns a path in [`RUNTIME`].
pub fn runtime_file(name: &str) -> PathBuf {
    Path::new(RUNTIME).join(name)
}

/// Creates a missing directory for an account, in a place where only root may.
fn create_owned(path: &Path, owner: Account) -> Result<()> {
    Ok(as_root(|| files::create_directory_for(path, owner))?)
}

fn server_account() -> Option<Account> {
    let id = |option| {
        ExternalProgram::privileged("id")
            .args([option, "mysql"])
            .output()
            .ok()?
            .parse()
            .ok()
    };
    Some(Account {
        uid: Uid::from_raw(id("-u")?),
        gid: Gid::from_raw(id("-g")?),
    })
}

/// Whether the server's word on its data directory can be taken. Root gives that directory to the
/// server's account, and writes its name into the unit.
fn is_plausible(directory: &Path) -> bool {
    let is_special = |letter: char| letter.is_control() || "'\"\\".contains(letter);
    Account::owning(directory).is_some_and(|owner| owner.uid == Account::current().uid)
        && !directory.to_string_lossy().contains(is_special)
        && directory.is_dir()
}

/// The server of `mariadb.service`.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct MariaInstance {
    pub directory: PathBuf,
    pub socket: PathBuf,
    /// MariaDB's `extra_port`, which has its own connection slots. The nodes use only this port.
    pub port: u16,
}

impl MariaInstance {
    /// Locates the server and takes its account. Unless `afresh` is set, the locations are those
    /// that setup recorded, so that a broken option file cannot prevent a failover.
    pub fn open(afresh: bool) -> Result<MariaInstance> {
        if !settings::is_set_up() && !files::exists("/usr/sbin/mariadbd")? {
            return Err(Error::NotInstalled);
        }
        match Account::owning(Path::new(RUNTIME)) {
            Some(account) => account.assume()?,
            None => {
                as_root(|| Ok(()))?;
                let account = server_account().ok_or(Error::NotInstalled)?;
                create_owned(Path::new(RUNTIME), account)?;
                account.assume()?;
            }
        }
        match settings::recorded_instance() {
            Ok(Some(instance)) if !afresh => Ok(instance),
            // Without a readable record, the option files are the next best source.
            _ => MariaInstance::locate(),
        }
    }

    /// Finds the locations. The default data directory depends on the package, so a running server
    /// is asked for it.
    fn locate() -> Result<MariaInstance> {
        let options = ServerOptions::read()?;
        let [old, new] = ["/var/lib/mysql", "/var/lib/mariadb"].map(Path::new);
        let is_new = !files::may_exist(old.join("mysql")) && new.is_dir();
        let assumed = options.instance(if is_new { new } else { old });

        let asked = MariaSession::by_socket(&assumed.socket, HEALTH_CHECK_TIMEOUT)
            .and_then(|mut session| session.value::<PathBuf>("@@datadir"));
        Ok(match asked {
            Ok(directory) if is_plausible(&directory) => options.instance(&directory),
            _ => assumed,
        })
    }

    /// Returns the place of the markers and old copies. Its own path holds old data while they are
    /// being replaced.
    pub fn store(&self) -> DataDirectory {
        DataDirectory::new(&self.directory.join(STORE).join("data"))
    }

    /// Creates the driver's directory, and the data directory if that was deleted.
    pub fn create_store(&self) -> Result<()> {
        if Account::owning(&self.directory).is_none() {
            create_owned(&self.directory, Account::current())?;
        }
        Ok(files::create_directory(&self.directory.join(STORE))?)
    }

    /// Returns the GTID domain that setup chose for this database. Fails unless the data are
    /// complete.
    pub fn identity(&self) -> Result<u32> {
        self.find_identity()?
            .ok_or_else(|| Error::Incomplete(self.directory.clone()))
    }

    /// Returns the GTID domain, or `None` if the data are missing or incomplete.
    pub fn find_identity(&self) -> Result<Option<u32>> {
        let is_marked = match self.store().has(DataMarker::Incomplete) {
            // Its promotion has found the data complete, and `fit` reports the unreadable store.
            Err(_) if RuntimeFlag::Primary.is_set()? => false,
            result => result?,
        };
        if is_marked || !files::is_directory(self.directory.join("mysql"))? {
            return Ok(None);
        }

        let text = files::read_optional_text(self.directory.join(IDENTITY))?;
        Ok(text.and_then(|text| text.trim().parse().ok()))
    }

    /// Excludes a concurrent setup, rejoin or removal.
    pub fn lock(&self) -> Result<std::fs::File> {
        Ok(files::lock(&runtime_file("lock"))?)
    }

    /// Like `lock`, but waits for a rejoin to end.
    pub fn lock_for_removal(&self) -> Result<std::fs::File> {
        Ok(files::lock_for_removal(&runtime_file("lock"))?)
    }

    /// Reports a disk with less than `bytes` free.
    pub fn lacks_room(&self, bytes: u64) -> Option<MariaFinding> {
        let is_full = files::free_bytes(&self.directory).is_ok_and(|free| free < bytes);
        is_full.then(|| MariaFinding::DiskFull(self.directory.clone()))
    }

    /// Fails if the disk is full.
    pub fn require_room(&self) -> Result<()> {
        self.lacks_room(FULL_BYTES)
            .map_or(Ok(()), |finding| Err(finding.into()))
    }
}
