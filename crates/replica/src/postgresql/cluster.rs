//! Finds a PostgreSQL instance (a "cluster") in Debian's directory layout, and provides the paths
//! of its files.

use super::conf::PgConfiguration;
use super::error::{Error, Result};
use crate::account::{Account, as_root};
use crate::command::{self, ExternalProgram};
use crate::files;
use crate::store::{DataDirectory, DataMarker};
use crate::unit::DatabaseUnit;
use crate::verification::VerificationLog;
use crate::wait::Deadline;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

const ROOT: &str = "/etc/postgresql";
const SETTINGS: &str = "conf.d/systole.conf";
const ACCESS_TIMEOUT: Duration = Duration::from_secs(60);

/// One PostgreSQL instance in Debian's layout.
#[derive(Debug, Clone)]
pub struct PgCluster {
    pub version: u32,
    pub etc: PathBuf,
    pub data: DataDirectory,
}

/// Joins the version and the name of the cluster that is configured in `etc`.
fn label(etc: &Path, separator: char) -> String {
    format!(
        "{}{separator}{}",
        files::name(files::parent(etc)),
        files::name(etc)
    )
}

fn runtime_file(etc: &Path, extension: &str) -> PathBuf {
    format!("/run/postgresql-replica-{}.{extension}", label(etc, '-')).into()
}

/// Returns whether Systole manages this PostgreSQL cluster. The settings file must name this
/// cluster, because `pg_upgradecluster` copies it to others. A role file in `/run` also counts, so
/// that the server can still be stopped without the settings file.
fn is_set_up(etc: &Path) -> bool {
    let role = runtime_file(etc, "conf");
    files::may_exist(&role)
        || files::read_plain_text(&etc.join(SETTINGS))
            .is_ok_and(|text| text.contains(&*role.to_string_lossy()))
}

/// Chooses the PostgreSQL cluster that is set up for Systole, or else the only cluster on this
/// host.
fn choose() -> Result<PathBuf> {
    let mut candidates = Vec::new();
    for version in files::list(ROOT)? {
        if files::is_directory(&version)? {
            candidates.extend(files::list(version)?);
        }
    }
    candidates.retain(|etc| !etc.is_file() && files::may_exist(etc.join("postgresql.conf")));

    let set_up = candidates.iter().any(|etc| is_set_up(etc));
    candidates.retain(|etc| is_set_up(etc) == set_up);
    match &candidates[..] {
        [] => Err(Error::NoCluster(ROOT.into())),
        [only] => Ok(only.clone()),
        several => Err(Error::SeveralClusters {
            names: several.iter().map(|etc| label(etc, '/')).collect(),
            set_up,
        }),
    }
}

impl PgCluster {
    /// Locates the named cluster, or chooses one if there is no name.
    pub fn find(name: Option<&str>) -> Result<PgCluster> {
        let etc = name.map_or_else(choose, |name| Ok(Path::new(ROOT).join(name)))?;
        let main = etc.join("postgresql.conf");
        let version = files::name(files::parent(&etc))
            .split('.')
            .next()
            .and_then(|major| major.parse().ok());
        if !files::exists(&main)? && !is_set_up(&etc) {
            return Err(Error::NoCluster(etc));
        }
        let version = version.ok_or_else(|| Error::NoCluster(etc.clone()))?;
        let configuration = PgConfiguration::read(std::slice::from_ref(&main), None);
        let data = configuration
            .get("data_directory")
            .map(Path::new)
            .filter(|path| path.is_absolute());
        Ok(PgCluster {
            version,
            etc,
            data: DataDirectory::new(data.ok_or(Error::NoDataDirectory(main))?),
        })
    }

    /// Switches this thread to the account that owns the cluster. The user who controls the settings
    /// can name any directory there, so its owner counts only if it is that same user.
    pub fn assume_owner(&self) -> Result<()> {
        let data = self.data.path();
        let editors = Account::along(&self.etc.join("postgresql.conf"))?;
        let is_editor = |owner: &Account| {
            editors.is_empty() || editors.iter().any(|editor| editor.uid == owner.uid)
        };
        let owner = [data, &self.etc, files::parent(data)]
            .into_iter()
            .filter(|path| path.is_dir())
            .filter_map(Account::owning)
            .find(is_editor)
            .or(editors.last().copied());
        Ok(owner
            .ok_or_else(|| Error::NoOwner(data.to_owned()))?
            .assume()?)
    }

    /// Returns the PostgreSQL cluster's identifier, `VERSION/NAME`, such as `15/main`.
    pub fn id(&self) -> String {
        label(&self.etc, '/')
    }

    /// Whether the cluster has been set up for Systole.
    pub fn is_set_up(&self) -> bool {
        is_set_up(&self.etc)
    }

    /// Whether data exist, with no unfinished rewind or rebuild.
    pub fn has_complete_data(&self) -> Result<bool> {
        Ok(files::exists(self.data.join("PG_VERSION"))?
            && !self.data.has(DataMarker::Incomplete)?)
    }

    /// Fails if the directory above the data is missing. Creating it could put the copy below an unmounted disk.
    pub fn require_parent_directory(&self) -> Result<()> {
        let parent = files::parent(self.data.path());
        if !files::exists(parent)? {
            return Err(Error::NoParentDirectory(parent.to_owned()));
        }
        Ok(())
    }

    /// Returns the systemd unit, or `None` without systemd.
    pub fn unit(&self) -> Option<DatabaseUnit> {
        DatabaseUnit::named(format!("postgresql@{}.service", label(&self.etc, '-')))
    }

    /// Whether dpkg is replacing this version's server package.
    pub fn is_being_upgraded(&self) -> bool {
        crate::unit::is_being_upgraded(&format!("postgresql-{}", self.version))
    }

    /// The path of one of PostgreSQL's programs. It bypasses Debian's Perl wrappers, which are too
    /// slow for a failover.
    pub fn program_path(&self, name: &str) -> PathBuf {
        format!("/usr/lib/postgresql/{}/bin/{name}", self.version).into()
    }

    /// Prepares one of PostgreSQL's programs, to run unprivileged.
    pub fn program(&self, name: &str) -> ExternalProgram {
        ExternalProgram::unprivileged(self.program_path(name))
    }

    /// Runs an action of this driver, such as `checkpoint`, in a background process.
    pub fn start_job(&self, verb: &str) -> Result<()> {
        Ok(command::in_background(&["postgresql", &self.id(), verb])?)
    }

    /// The configuration file that setup adds.
    pub fn settings_file(&self) -> PathBuf {
        self.etc.join(SETTINGS)
    }

    /// The file with the password for connections to the peer.
    pub fn password_file(&self) -> PathBuf {
        self.etc.join("systole.pgpass")
    }

    /// The configured `hba_file`, or the default one.
    pub fn hba_file(&self) -> PathBuf {
        self.etc.join(
            self.configuration()
                .get("hba_file")
                .unwrap_or("pg_hba.conf"),
        )
    }

    /// The file that `ALTER SYSTEM` writes.
    pub fn auto_file(&self) -> PathBuf {
        self.data.join("postgresql.auto.conf")
    }

    /// The file that makes the server start as a standby.
    pub fn standby_signal(&self) -> PathBuf {
        self.data.join("standby.signal")
    }

    /// The target of the cluster's `log` link, or Debian's default.
    pub fn log_file(&self) -> PathBuf {
        let default = format!(
            "/var/log/postgresql/postgresql-{}.log",
            label(&self.etc, '-')
        );
        self.etc
            .join("log")
            .canonicalize()
            .unwrap_or_else(|_| default.into())
    }

    /// Names a file that only root writes, and that a reboot removes.
    pub fn runtime_file(&self, extension: &str) -> PathBuf {
        runtime_file(&self.etc, extension)
    }

    /// The file in `/run` whose settings make the server a primary or a replica.
    pub fn role_file(&self) -> PathBuf {
        self.runtime_file("conf")
    }

    /// Returns the state of the comparisons with the primary's tables.
    pub fn verification_log(&self) -> VerificationLog {
        VerificationLog {
            data: self.data.clone(),
            job: self.data.sibling("verify"),
        }
    }

    /// Sets the modification time of a runtime file to the present.
    pub fn stamp(&self, extension: &str) -> Result<()> {
        Ok(as_root(|| {
            files::write(&self.runtime_file(extension), "", 0o644)
        })?)
    }

    /// Takes the lock that keeps an operator's command and the daemon from changing the data at the
    /// same time.
    pub fn lock(&self) -> Result<File> {
        Ok(as_root(|| files::lock(&self.runtime_file("lock")))?)
    }

    /// Like `lock`, but waits for a rejoin to end.
    pub fn lock_for_removal(&self) -> Result<File> {
        Ok(as_root(|| {
            files::lock_for_removal(&self.runtime_file("lock"))
        })?)
    }

    /// Waits for the lock on the files that control logins. It is held only while one is edited.
    pub fn lock_access(&self) -> Result<File> {
        let deadline = Deadline::new("an edit of PostgreSQL's files to finish", ACCESS_TIMEOUT);
        Ok(as_root(|| {
            files::wait_for_lock(&self.runtime_file("access.lock"), &deadline)
        })?)
    }

    /// Reads the settings on disk, including those of `ALTER SYSTEM`.
    pub fn configuration(&self) -> PgConfiguration {
        PgConfiguration::read(&[self.etc.join("postgresql.conf"), self.auto_file()], None)
    }

    /// Asks the server program which value a start would use. Fails if it rejects the
    /// configuration.
    pub fn value_at_start(&self, name: &str) -> Result<String> {
        let output = self.query_setting(name).output()?;
        Ok(output.rsplit('\n').next().unwrap_or_default().to_owned())
    }

    /// Fails if the server program rejects this value.
    pub fn try_setting(&self, name: &str, value: &str) -> Result<()> {
        self.query_setting("port")
            .arg(format!("--{name}={value}"))
            .output()?;
        Ok(())
    }

    fn query_setting(&self, name: &str) -> ExternalProgram {
        let file = format!(
            "--config-file={}",
            self.etc.join("postgresql.conf").display()
        );
        self.program("postgres").args(["-C", name, &file])
    }
}
