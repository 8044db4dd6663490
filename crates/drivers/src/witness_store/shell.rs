//! A witness directory accessed through a shell, locally or over SSH. A hung mount then blocks only
//! that shell. The shell is kept between requests, because a login is too slow for a lease renewal.

use super::{ALONE, KEPT, SequenceListing, StoreError, StoreOperation, digits, is_digits};
use crate::lines;
use crate::process::environment::PATH;
use crate::process::{ProcessTree, isolated_command};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use systole_io::files;
use systole_protocol::text::clean;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{ChildStdout, Command};
use tokio::time::{Instant, sleep_until};

/// The minimum interval between starts of the shell.
const PAUSE: Duration = Duration::from_secs(1);
/// The daemon's pause after a refused login. OpenSSH 9.8 and later add a penalty of 5 s for each,
/// and block the whole node once the penalties grow faster than they expire.
const REFUSAL_PAUSE: Duration = Duration::from_secs(10);
/// How often to reconnect while the witness runs the script of an earlier Systole version, to
/// notice when `witness setup` has replaced it.
const RENEW_OLD: Duration = Duration::from_secs(60);
/// The hint for an account that closes the connection instead of running the script.
pub const NEEDS_SHELL: &str = "the account needs a shell and a writable home directory. If it allows only SFTP, \
     mount the directory with sshfs and use `#@ witness dir:/DIRECTORY`";
const LINE_MAX: usize = 4096;
/// The line that the witness script prints once it is running. An SSH login may print anything
/// before it.
const READY: &str = "ready";
/// The prefix of the line before `READY`, which names the directory. Earlier versions do not print
/// it.
const DIRECTORY: &str = "systole-directory ";

/// Returns the server script, in plain POSIX shell so that it runs on routers. It avoids `'` and
/// `!`, so that any login shell passes it on, and `"`, which Dropbear cannot read in a forced
/// command. Whatever its input, it touches only twelve-digit names in the directory and expands no
/// patterns in data. Each response consists of any errors, `= MARK NEWEST INSIDE`, and a full stop.
///
/// A refused creation is followed by a write, because only that makes sshfs forget its cached
/// listing. A write grant is synced before it is answered; the `sync` of BusyBox may take no
/// arguments.
fn script(path: &str, make: bool) -> String {
    let make = if make {
        format!("mkdir -p {path} && ")
    } else {
        String::new()
    };
    format!(
        "exec 2>&1; export LC_ALL=C; d=[0-9][0-9][0-9]; d=$d$d$d$d; echo {DIRECTORY}{path}; echo {READY}; \
         while read -r verb n word text; do case $n.$word in $d.$d) ({make}cd {path} || exit; set -f; \
         row=; case $verb in right.$d) row=$verb.; verb=create;; esac; \
         case $verb in create) n=$row$n; \
         if e=$(mkdir $n 2>&1); then echo $word $text >$n/by; \
         elif test -d $n; then mkdir try.$word 2>/dev/null && rmdir try.$word; else echo $e; fi; \
         case $text in *{ALONE}) sync $n/by $n . 2>/dev/null || sync;; esac;; \
         *) rm -rf try.$n; mkdir try.$n || exit; mkdir try.$n 2>/dev/null && echo twice; echo $word >try.$n/by; rm -rf try.$n; \
         set +f; set -- mark.$d; test -d $1 || mkdir mark.$word;; esac; \
         set +f; set -- mark.$d; mark=$1; set -- $row$d; set -f; while test $# -gt {KEPT}; do rm -rf $1 2>/dev/null; shift; done; \
         shift $(($# - 1)); text=; test -r $1/by && read -r text <$1/by; echo = $mark ${{1#$row}} $text);; esac; echo .; done"
    )
}

/// The parameters of an SSH login.
#[derive(Debug, Clone)]
pub struct Ssh {
    pub login: String,
    pub port: Option<u16>,
    pub key: PathBuf,
    pub hosts: PathBuf,
}

impl Ssh {
    /// Creates the parameters. `directory` contains the key and the known hosts.
    pub fn new(login: &str, port: Option<u16>, directory: &Path) -> Ssh {
        let directory = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
        Ssh {
            login: login.to_owned(),
            port,
            key: directory.join("witness.key"),
            hosts: directory.join("witness.hosts"),
        }
    }

    /// Returns the remote command, which is also the forced command of the key.
    pub fn command(path: &str) -> String {
        format!("sh -c '{}'", script(path, true))
    }

    /// Explains a connection that ended during the login, after printing `last_output`.
    fn explain(&self, exit: &ShellExit, last_output: &str) -> StoreError {
        let last_line = match exit {
            ShellExit::WithMessage(line) => line,
            ShellExit::Silently if last_output.is_empty() => {
                return format!("{exit} ({NEEDS_SHELL})").into();
            }
            ShellExit::Silently => return format!("{last_output} ({NEEDS_SHELL})").into(),
        };

        let host = self.login.rsplit('@').next().unwrap_or_default();
        let host = self
            .port
            .map_or_else(|| host.to_owned(), |port| format!("'[{host}]:{port}'"));
        if last_line.contains("Permission denied (") {
            StoreError::Credentials(clean(last_line.trim_end_matches('.'), 200))
        } else if last_line.starts_with("Host key verification failed") {
            let hosts = self.hosts.display();
            format!(
                "the SSH host key does not match the one in {hosts}. If that is expected, run: ssh-keygen -f \
                 {hosts} -R {host}, then: systole witness setup"
            )
            .into()
        } else {
            last_line.to_owned().into()
        }
    }

    /// Returns the arguments of `ssh` that precede the command.
    pub fn arguments(&self, options: &[&str]) -> Vec<String> {
        let hosts = format!("UserKnownHostsFile=\"{}\"", self.hosts.display());
        let options = options
            .iter()
            .copied()
            .chain([hosts.as_str(), "ConnectTimeout=5"]);
        let port = self.port.map(|port| format!("-p{port}"));
        options
            .map(|option| format!("-o{option}"))
            .chain(port)
            .chain(["-T".into(), self.login.clone()])
            .collect()
    }
}

/// A witness directory and the shell that accesses it.
#[derive(Debug)]
pub struct ShellStore {
    ssh: Option<Ssh>,
    path: String,
    /// The shell, while it waits for a request.
    idle: Option<ShellProcess>,
    /// The shell, while a response is outstanding.
    busy: Option<ShellProcess>,
    next_start: Instant,
    /// When the witness script was started, if it is from an earlier Systole version.
    old_since: Option<Instant>,
    refusal_pause: Duration,
    refusal: Option<RefusedLogin>,
}

/// A refusal that answers all requests until the next login is due.
#[derive(Debug)]
struct RefusedLogin {
    error: StoreError,
    until: Instant,
}

#[derive(Debug)]
struct ShellProcess {
    tree: ProcessTree,
    output: BufReader<ChildStdout>,
}

impl ShellStore {
    /// Uses a local directory. It is never created, because a missing mount would put it on the
    /// local disk.
    pub(super) fn local(path: &str) -> ShellStore {
        ShellStore {
            ssh: None,
            path: path.to_owned(),
            idle: None,
            busy: None,
            next_start: Instant::now(),
            old_since: None,
            refusal_pause: Duration::ZERO,
            refusal: None,
        }
    }

    pub(super) fn over(ssh: Ssh, path: &str) -> ShellStore {
        ShellStore {
            ssh: Some(ssh),
            ..ShellStore::local(path)
        }
    }

    /// Pauses after each refused login. Commands do not, because they retry only after a repair.
    pub(super) fn back_off_after_refusals(&mut self) {
        self.refusal_pause = REFUSAL_PAUSE;
    }

    pub(super) fn has_old_script(&self) -> bool {
        self.old_since.is_some()
    }

    /// Executes an operation. If the future is dropped, the next request kills the shell and waits
    /// for all its processes to exit.
    pub(super) async fn execute(
        &mut self,
        verb: &StoreOperation,
    ) -> Result<SequenceListing, StoreError> {
        match verb {
            StoreOperation::Read {
                sequence,
                name,
                token,
            } => {
                self.idle.take_if(|_| {
                    self.old_since
                        .is_some_and(|since| since.elapsed() >= RENEW_OLD)
                });
                let top = self.put(&format!("look {name} {token}\n")).await?;
                // The script lists a sequence only after a creation, so create entry 0, which
                // counts as empty.
                let Some(sequence) = sequence else {
                    return Ok(top);
                };
                self.put(&format!("right.{sequence} {0} {0} -\n", digits(0)))
                    .await
            }
            StoreOperation::Create {
                sequence,
                name,
                token,
                text,
            } => {
                let verb = sequence.as_ref().map_or_else(
                    || "create".to_owned(),
                    |sequence| format!("right.{sequence}"),
                );
                let listing = self.put(&format!("{verb} {name} {token} {text}\n")).await?;
                Ok(SequenceListing {
                    created: listing.words().first() == Some(&token.as_str()),
                    ..listing
                })
            }
        }
    }

    async fn put(&mut self, request: &str) -> Result<SequenceListing, StoreError> {
        if let Some(hung) = &mut self.busy {
            hung.tree.kill();
            let _ = tokio::io::copy(&mut hung.output, &mut tokio::io::sink()).await;
            self.busy = None;
        }
        // A server that was restarted meanwhile has closed the connection.
        let idle = self
            .idle
            .take()
            .and_then(|mut idle| matches!(idle.tree.child.try_wait(), Ok(None)).then_some(idle));
        let process = match idle {
            Some(idle) => self.busy.insert(idle),
            None => self.log_in().await?,
        };
        let answer = process.request(request).await?;
        self.idle = self.busy.take();
        listing(&answer)
    }

    pub(super) async fn try_login(&mut self) -> Result<(), StoreError> {
        self.log_in().await.map(drop)
    }

    async fn log_in(&mut self) -> Result<&mut ShellProcess, StoreError> {
        if let Some(refusal) = &self.refusal
            && Instant::now() < refusal.until
        {
            return Err(refusal.error.clone());
        }
        sleep_until(self.next_start).await;
        self.next_start = Instant::now() + PAUSE;

        let started = self.start()?;
        self.wait_until_ready(started).await
    }

    async fn wait_until_ready(
        &mut self,
        started: ShellProcess,
    ) -> Result<&mut ShellProcess, StoreError> {
        let process = self.busy.insert(started);
        let mut before = String::new();
        loop {
            match (process.line().await, &self.ssh) {
                (Ok(line), _) if line == READY => break,
                (Ok(line), _) => before = line,
                (Err(exit), None) => return Err(exit.into()),
                (Err(exit), Some(ssh)) => {
                    let error = ssh.explain(&exit, &before);
                    if matches!(error, StoreError::Credentials(_)) {
                        self.refusal = Some(RefusedLogin {
                            error: error.clone(),
                            until: Instant::now() + self.refusal_pause,
                        });
                    }
                    return Err(error);
                }
            }
        }

        let directory = before.strip_prefix(DIRECTORY);
        self.old_since = directory.is_none().then(Instant::now);
        match directory.filter(|directory| *directory != self.path) {
            Some(other) => Err(StoreError::Credentials(format!(
                "the SSH key is restricted to the directory {}",
                clean(other, 200)
            ))),
            None => Ok(process),
        }
    }

    fn start(&self) -> Result<ShellProcess, StoreError> {
        let mut command = isolated_command(if self.ssh.is_some() { "ssh" } else { "sh" });
        match &self.ssh {
            None => command.args(["-c", &script(&self.path, false)]),
            Some(ssh) if matches!(files::exists(&ssh.key), Ok(false)) => {
                return Err(StoreError::Credentials(format!(
                    "{} is missing",
                    ssh.key.display()
                )));
            }
            Some(ssh) => {
                let options = [
                    "BatchMode=yes",
                    "IdentitiesOnly=yes",
                    "StrictHostKeyChecking=yes",
                    "LogLevel=ERROR",
                ];
                command
                    .args(["-F", "/dev/null", "-i"])
                    .arg(&ssh.key)
                    .args(ssh.arguments(&options))
                    .arg(Ssh::command(&self.path))
            }
        };

        ShellProcess::spawn(command.env("PATH", PATH))
    }
}

/// The shell or ssh has exited.
#[derive(Debug, thiserror::Error)]
enum ShellExit {
    #[error("the connection was closed")]
    Silently,
    /// Contains the last line of standard error.
    #[error("{0}")]
    WithMessage(String),
}

impl From<ShellExit> for StoreError {
    fn from(ended: ShellExit) -> StoreError {
        ended.to_string().into()
    }
}

impl ShellProcess {
    fn spawn(command: &mut Command) -> Result<ShellProcess, StoreError> {
        let spawned = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn();
        let mut child = spawned.map_err(|error| match error.kind() {
            ErrorKind::NotFound => "ssh is not installed: install the OpenSSH client".to_owned(),
            _ => format!("cannot start a shell for the witness directory: {error}"),
        })?;
        let output = BufReader::new(child.stdout.take().ok_or_else(|| {
            "cannot read the output of the shell that accesses the witness directory".to_owned()
        })?);
        Ok(ShellProcess {
            tree: ProcessTree { child },
            output,
        })
    }

    /// Sends one request, and returns the first line of its response.
    async fn request(&mut self, request: &str) -> Result<String, ShellExit> {
        if let Some(input) = &mut self.tree.child.stdin {
            // If the process has exited, its error output explains why.
            let _ = input.write_all(request.as_bytes()).await;
        }
        let mut first: Option<String> = None;
        loop {
            match self.line().await? {
                end if end == "." => return Ok(first.unwrap_or_default()),
                line => first = first.or(Some(line)),
            }
        }
    }

    async fn line(&mut self) -> Result<String, ShellExit> {
        let line = lines::next(&mut self.output, &mut Vec::new(), LINE_MAX).await;
        if let Some(line) = line.map_err(|error| ShellExit::WithMessage(error.to_string()))? {
            return Ok(String::from_utf8_lossy(&line).trim_end().to_owned());
        }
        let mut stderr = String::new();
        if let Some(errors) = self.tree.child.stderr.take() {
            let _ = errors
                .take(LINE_MAX as u64)
                .read_to_string(&mut stderr)
                .await;
        }
        Err(stderr
            .lines()
            .next_back()
            .map_or(ShellExit::Silently, |line| {
                ShellExit::WithMessage(line.to_owned())
            }))
    }
}

/// Parses the first line of the witness script's response into a listing or an error.
fn listing(line: &str) -> Result<SequenceListing, StoreError> {
    let found = match line.strip_prefix("= ") {
        Some(found) => found,
        None if line == "twice" => return Err(StoreError::NotAtomic),
        None => {
            let hint = if line.contains("cd: ") {
                "; is it mounted?"
            } else {
                ""
            };
            return Err(format!(
                "{}{hint}",
                line.trim_start_matches("sh: ").trim_start_matches("1: ")
            )
            .into());
        }
    };
    let mut words = found.splitn(3, ' ');
    // The shell prints a pattern literally if it matches nothing.
    let mut name = |front| {
        words
            .next()?
            .strip_prefix(front)
            .filter(|name| is_digits(name))
            .map(str::to_owned)
    };
    let mark = name("mark.").unwrap_or_default();
    let newest = name("").unwrap_or_default();
    Ok(SequenceListing {
        mark,
        newest,
        content: words.next().unwrap_or_default().to_owned(),
        created: false,
    })
}

#[cfg(test)]
#[tokio::test]
async fn a_refused_login_is_not_repeated_until_its_penalty_has_expired() -> Result<(), StoreError> {
    let mut store = ShellStore::over(Ssh::new("ha@nas", None, Path::new("/nonexistent")), "/ha");
    store.back_off_after_refusals();
    let mut ssh = isolated_command("/bin/sh");
    ssh.args(["-c", "echo 'Permission denied (publickey).' >&2"]);

    let refused = store
        .wait_until_ready(ShellProcess::spawn(&mut ssh)?)
        .await
        .map(drop);
    tokio::time::pause();
    assert_eq!(store.try_login().await, refused);

    // A new login notices that there is no key.
    tokio::time::advance(REFUSAL_PAUSE).await;
    let missing = StoreError::Credentials("/nonexistent/witness.key is missing".into());
    assert_eq!(store.try_login().await, Err(missing));
    Ok(())
}
