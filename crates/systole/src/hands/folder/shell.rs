//! A folder behind a shell, on this machine or at the other end of SSH. So a mount that hangs hangs that shell, never hands.
//! The shell stays between questions, because a login takes longer than a lease leaves. Not here: what its answers mean.

use super::{KEPT, Listing, TWICE, Verb, is_digits};
use crate::hands::agent::environment::PATH;
use crate::protocol::lines;
use rustix::process::{Pid, Signal, kill_process_group};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::{Instant, sleep_until};

/// Between two starts of a shell.
const PAUSE: Duration = Duration::from_secs(1);
const LINE_MAX: usize = 4096;
/// The first line of the script. A login may print anything before it.
const READY: &str = "ready";

/// Plain POSIX, as a router has it. It has no `'` and no `!`, so that any login shell passes it on. It touches only names of
/// twelve digits in that folder, whatever it is sent. Each answer is its errors, `= MARK NEWEST INSIDE`, and a full stop.
fn script(path: &str, make: bool) -> String {
    let make = if make { format!("mkdir -p {path} && ") } else { String::new() };
    format!(
        "exec 2>&1; export LC_ALL=C; d=[0-9][0-9][0-9]; d=$d$d$d$d; echo {READY}; \
         while read -r verb n word text; do case $n.$word in $d.$d) ({make}cd {path} || exit; \
         row=; case $verb in right.$d) row=$verb.; verb=create;; esac; \
         if test \"$verb\" = create; then n=$row$n; \
         if e=$(mkdir $n 2>&1); then echo \"$word $text\" >$n/by; else test -d $n || echo \"$e\"; fi; else \
         rm -rf try.$n; mkdir try.$n || exit; mkdir try.$n 2>/dev/null && echo twice; echo $word >try.$n/by; rm -rf try.$n; \
         set -- mark.$d; test -d $1 || mkdir mark.$word; fi; \
         set -- mark.$d; mark=$1; set -- $row$d; while test $# -gt {KEPT}; do rm -rf $1 2>/dev/null; shift; done; \
         shift $(($# - 1)); text=; test -r $1/by && read -r text <$1/by; echo \"= $mark ${{1#$row}} $text\");; esac; echo .; done"
    )
}

/// How a machine is logged in to.
#[derive(Debug, Clone)]
pub struct Ssh {
    pub login: String,
    pub port: Option<u16>,
    pub key: PathBuf,
    pub hosts: PathBuf,
}

impl Ssh {
    pub fn new(login: &str, port: Option<u16>, directory: &Path) -> Ssh {
        let directory = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
        Ssh {
            login: login.to_owned(),
            port,
            key: directory.join("witness.key"),
            hosts: directory.join("witness.hosts"),
        }
    }

    /// What runs there. It is also the forced command of the key.
    pub fn command(path: &str) -> String {
        format!("sh -c '{}'", script(path, true))
    }

    /// The words of `ssh` up to the command.
    pub fn words(&self, options: &[&str]) -> Vec<String> {
        let hosts = format!("UserKnownHostsFile=\"{}\"", self.hosts.display());
        let options = options.iter().copied().chain([hosts.as_str(), "ConnectTimeout=5"]);
        let port = self.port.map(|port| format!("-p{port}"));
        options.map(|option| format!("-o{option}")).chain(port).chain(["-T".into(), self.login.clone()]).collect()
    }
}

#[derive(Debug)]
pub struct Shell {
    ssh: Option<Ssh>,
    path: String,
    /// It waits for a question.
    idle: Option<Process>,
    /// It has got one, and has not answered.
    busy: Option<Process>,
    next_start: Instant,
}

#[derive(Debug)]
struct Process {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Shell {
    /// The folder is not made: where its mount is missing, that would be one on the disk below.
    pub(super) fn here(path: &str) -> Shell {
        Shell { ssh: None, path: path.to_owned(), idle: None, busy: None, next_start: Instant::now() }
    }

    pub(super) fn over(ssh: Ssh, path: &str) -> Shell {
        Shell { ssh: Some(ssh), ..Shell::here(path) }
    }

    /// May be dropped at any await. The next question then kills the process, and waits until all of it is gone.
    pub(super) async fn ask(&mut self, verb: &Verb) -> Result<Listing, String> {
        if let Some(hung) = &mut self.busy {
            hung.kill();
            let _ = tokio::io::copy(&mut hung.output, &mut tokio::io::sink()).await;
            self.busy = None;
        }
        // A server that was restarted meanwhile has closed the connection.
        let idle = self.idle.take().and_then(|mut idle| matches!(idle.child.try_wait(), Ok(None)).then_some(idle));
        let process = match idle {
            Some(idle) => self.busy.insert(idle),
            None => {
                sleep_until(self.next_start).await;
                self.next_start = Instant::now() + PAUSE;
                let started = self.start()?;
                let process = self.busy.insert(started);
                while process.line().await? != READY {}
                process
            }
        };
        let answer = process.ask(verb).await?;
        self.idle = self.busy.take();
        answer
    }

    fn start(&self) -> Result<Process, String> {
        let mut command = Command::new(if self.ssh.is_some() { "ssh" } else { "sh" });
        match &self.ssh {
            None => command.args(["-c", &script(&self.path, false)]),
            Some(ssh) if !ssh.key.exists() => {
                return Err(format!("{} is missing: systole witness setup", ssh.key.display()));
            }
            Some(ssh) => {
                let options = ["BatchMode=yes", "IdentitiesOnly=yes", "StrictHostKeyChecking=yes", "LogLevel=ERROR"];
                command
                    .args(["-F", "/dev/null", "-i"])
                    .arg(&ssh.key)
                    .args(ssh.words(&options))
                    .arg(Ssh::command(&self.path))
            }
        };
        command.env_clear().env("PATH", PATH).current_dir("/").process_group(0);
        let spawned = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let mut child = spawned.map_err(|error| match error.kind() {
            ErrorKind::NotFound => "it is reached by ssh, which is not here: apt-get install openssh-client".to_owned(),
            _ => format!("no process for it: {error}"),
        })?;
        let output = BufReader::new(child.stdout.take().ok_or("no pipe from its process")?);
        Ok(Process { child, output })
    }
}

impl Process {
    /// The outer error is one of the process, the inner one of the folder.
    async fn ask(&mut self, verb: &Verb) -> Result<Result<Listing, String>, String> {
        let question = match verb {
            Verb::Look { name, word } => format!("look {name} {word}\n"),
            Verb::Create { copy: None, name, word, text } => format!("create {name} {word} {text}\n"),
            Verb::Create { copy: Some(copy), name, word, text } => format!("right.{copy} {name} {word} {text}\n"),
        };
        if let Some(input) = &mut self.child.stdin {
            // If it has ended, its last words say why.
            let _ = input.write_all(question.as_bytes()).await;
        }
        let mut first: Option<String> = None;
        loop {
            match self.line().await? {
                end if end == "." => return Ok(listing(&first.unwrap_or_default())),
                line => first = first.or(Some(line)),
            }
        }
    }

    async fn line(&mut self) -> Result<String, String> {
        if let Some(line) = lines::next(&mut self.output, &mut Vec::new(), LINE_MAX).await.map_err(|e| e.to_string())? {
            return Ok(String::from_utf8_lossy(&line).trim_end().to_owned());
        }
        let mut said = String::new();
        if let Some(errors) = self.child.stderr.take() {
            let _ = errors.take(LINE_MAX as u64).read_to_string(&mut said).await;
        }
        Err(said.lines().next_back().unwrap_or("the connection was closed").to_owned())
    }

    /// Its group, because a child of the shell is what hangs.
    fn kill(&self) {
        let pid = self.child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
        let _ = pid.map(|pid| kill_process_group(pid, Signal::KILL));
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Reads the first line of an answer.
fn listing(line: &str) -> Result<Listing, String> {
    let Some(found) = line.strip_prefix("= ") else {
        return Err(
            if line == "twice" { TWICE } else { line.trim_start_matches("sh: ").trim_start_matches("1: ") }.to_owned()
        );
    };
    let mut words = found.splitn(3, ' ');
    // A pattern that matches nothing stands there as it is.
    let mut name = |front| words.next()?.strip_prefix(front).filter(|name| is_digits(name)).map(str::to_owned);
    let (mark, newest) = (name("mark.").unwrap_or_default(), name("").unwrap_or_default());
    Ok(Listing { mark, newest, inside: words.next().unwrap_or_default().to_owned() })
}
