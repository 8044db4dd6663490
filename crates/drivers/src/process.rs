//! Runs a program in its own process group, with a clean environment, a timeout and bounded output.
//!
//! A separate task supervises each process, because a newer job may cancel the caller at any time.
//! The task then kills the process and its descendants, and holds the group's lock until they have
//! exited. So the next job never overlaps with the previous one. A program that belongs to no
//! group runs in the caller's task instead: see [`ProgramCall::run_attached`].

pub mod async_fd;
pub mod capture;
pub mod environment;
pub mod lasting;
pub mod orphans;

use crate::task::Locked;
use capture::OutputCapture;
use environment::PATH;
use lasting::LastingCall;
use rustix::io::Errno;
use rustix::process::{Pid, Signal};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;
use systole_host::machine::processes;
use systole_host::machine::processes::LeftoverGroup;
use systole_io::account::Account;
use systole_io::executable::trusted;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::unix::pipe::Receiver;
use tokio::process::{Child, ChildStdin, Command};
use tokio::sync::{Mutex, OwnedMutexGuard, oneshot};
use tokio::time::timeout;

/// How long to wait for an exit after SIGKILL. Only a process stuck in the kernel takes longer.
pub const KILL_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay before retrying a spawn that failed for lack of resources.
const SPAWN_RETRY: Duration = Duration::from_millis(200);

/// A lock that lets only one process of an agent run at a time.
#[derive(Debug, Clone, Default)]
pub struct ProcessLock(Arc<Mutex<()>>);

impl ProcessLock {
    /// Waits until no process of the agent is running.
    pub async fn wait(&self) {
        drop(self.0.lock().await);
    }
}

/// The locks of a group's agents. Each has its own, so that a slow start holds up no other service.
#[derive(Debug, Clone, Default)]
pub struct ProcessLocks(Locked<BTreeMap<String, ProcessLock>>);

impl ProcessLocks {
    /// Returns the lock of a resource, named as in haresources.
    pub fn of(&self, resource: &str) -> ProcessLock {
        self.0
            .lock()
            .entry(resource.to_owned())
            .or_default()
            .clone()
    }

    /// Waits for the processes that are running.
    pub async fn wait(&self) {
        let locks: Vec<_> = self.0.lock().values().cloned().collect();
        for lock in locks {
            lock.wait().await;
        }
    }
}

/// Receives the output of a process in pieces, while it runs.
pub type OutputTap = Box<dyn FnMut(&[u8]) + Send>;

/// A program to run, with its arguments, environment and timeout.
#[derive(Debug, Clone)]
pub struct ProgramCall {
    pub program: PathBuf,
    pub arguments: Vec<OsString>,
    /// The whole environment; nothing is inherited.
    pub environment: Vec<(String, String)>,
    /// The timeout after which the whole process group is killed.
    pub deadline: Duration,
    /// `USER` or `USER:GROUP`, if the program does not run as the daemon's user.
    pub user: Option<String>,
}

/// A process that ended by itself.
#[derive(Debug)]
pub struct FinishedProcess {
    pub status: ExitStatus,
    pub output: OutputCapture,
    /// Surviving members of the process group, such as a daemon that the program started.
    pub leftover: Option<LeftoverGroup>,
}

/// The reason why a program did not run to completion.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    #[error("cannot run {program}: {error}")]
    Spawn {
        program: String,
        error: std::io::Error,
    },
    #[error("{program} timed out after {after:?} and was killed{}", .output.error_suffix())]
    Deadline {
        program: String,
        after: Duration,
        output: OutputCapture,
    },
    #[error("{program} exited during start-up with {}{}", describe_exit(*status), .output.error_suffix())]
    Ended {
        program: String,
        status: ExitStatus,
        output: OutputCapture,
    },
    #[error("waiting for {program} failed: {error}")]
    Wait {
        program: String,
        error: std::io::Error,
    },
}

/// A program that ran and reported failure.
#[derive(Debug, thiserror::Error)]
#[error("{program} failed with {}{output}", describe_exit(*status))]
pub struct ExitFailure {
    program: String,
    status: ExitStatus,
    output: String,
}

impl ExitFailure {
    /// Returns the exit status, unless a signal ended the program.
    pub fn code(&self) -> Option<i32> {
        self.status.code()
    }
}

impl FinishedProcess {
    /// Describes this run of `program` as a failure, with its last lines of output.
    pub fn failure(&self, program: impl std::fmt::Display) -> ExitFailure {
        ExitFailure {
            program: program.to_string(),
            status: self.status,
            output: self.output.error_suffix(),
        }
    }
}

impl CallError {
    /// Whether the program is missing or may not be run, and so cannot have had any effect.
    pub fn is_absent(&self) -> bool {
        use std::io::ErrorKind::{NotFound, PermissionDenied};
        matches!(self, CallError::Spawn { error, .. } if matches!(error.kind(), NotFound | PermissionDenied))
    }
}

impl ProgramCall {
    /// Creates a call whose environment has only `PATH` and `LANG`.
    pub fn plain(
        program: PathBuf,
        arguments: impl IntoIterator<Item: Into<OsString>>,
        deadline: Duration,
    ) -> ProgramCall {
        let environment = vec![
            ("PATH".to_owned(), PATH.to_owned()),
            ("LANG".to_owned(), "C".to_owned()),
        ];
        ProgramCall {
            program,
            arguments: arguments.into_iter().map(Into::into).collect(),
            environment,
            deadline,
            user: None,
        }
    }

    /// Runs the program to completion. A non-zero exit code is not an error. Dropping the future
    /// kills the process and all its descendants.
    pub async fn run(self, process_lock: &ProcessLock) -> Result<FinishedProcess, CallError> {
        self.run_tapped(process_lock, None).await
    }

    /// Like [`ProgramCall::run`], but also passes the output to the callback `tap` as it arrives.
    /// The callback may miss what the process prints just before it ends.
    pub async fn run_tapped(
        self,
        process_lock: &ProcessLock,
        tap: Option<OutputTap>,
    ) -> Result<FinishedProcess, CallError> {
        self.run_lasting(process_lock, tap, LastingCall::default())
            .await
    }

    /// Like [`ProgramCall::run_tapped`], but `lasting` can leave the process to the next daemon.
    pub async fn run_lasting(
        self,
        process_lock: &ProcessLock,
        tap: Option<OutputTap>,
        lasting: LastingCall,
    ) -> Result<FinishedProcess, CallError> {
        let supervise = |mut process: SupervisedProcess, mut sender| async move {
            lasting.begin(process.group);
            process.tap = tap;
            process.lasting = lasting;
            let ended = process
                .wait(std::future::pending::<Infallible>(), &mut sender)
                .await;
            process.lasting.end();
            let finished = ended.map(|WaitOutcome::Exit(status, output)| {
                let leftover = process.group.and_then(LeftoverGroup::find);
                keep_open(process.pipe);
                FinishedProcess {
                    status,
                    output,
                    leftover,
                }
            });
            drop(process.lock_guard);
            let _ = sender.send(finished);
        };
        self.in_task(process_lock, supervise).await
    }

    /// Runs the program with `input` on its standard input. The caller decides whether to trust it.
    ///
    /// Dropping the future kills the process tree immediately, even while Systole exits.
    ///
    /// # Errors
    /// The program cannot be started, or exceeds the deadline.
    pub async fn run_attached(self, input: &str) -> std::io::Result<FinishedProcess> {
        let (mut child, mut pipe) = self.spawn(Stdio::piped(), self.account()?)?;
        let stdin = child.stdin.take();
        let mut tree = ProcessTree { child };

        let mut output = OutputCapture::default();
        let exit = watch(&mut tree.child, &mut pipe, |bytes| output.push(bytes));
        let status = tokio::select! {
            status = timeout(self.deadline, exit) => status??,
            never = feed(stdin, input) => match never {},
        };

        drain_now(&pipe, &mut output);
        keep_open(pipe);
        Ok(FinishedProcess {
            status,
            output,
            leftover: None,
        })
    }

    /// Starts a service that stays in the foreground, calls `ready` with its pid, and returns when
    /// `ready` completes. Dropping the future earlier kills the service. A ready service is left
    /// running, and is reaped when it exits.
    pub async fn run_until<R>(
        self,
        process_lock: &ProcessLock,
        ready: impl FnOnce(i32) -> R + Send + 'static,
    ) -> Result<(), CallError>
    where
        R: Future<Output = ()> + Send + 'static,
    {
        let supervise = |mut process: SupervisedProcess, mut sender| async move {
            let result = process
                .wait(ready(Pid::as_raw(process.group)), &mut sender)
                .await
                .and_then(|end| match end {
                    WaitOutcome::Ready(()) => Ok(()),
                    WaitOutcome::Exit(status, output) => Err(CallError::Ended {
                        program: process.program,
                        status,
                        output,
                    }),
                });
            drop(process.lock_guard);
            // The caller was cancelled just as the service became ready, so kill the service.
            if let Err(Ok(())) = sender.send(result) {
                kill_and_reap(&mut process.child).await;
            }
            keep_open(process.pipe);
            let _ = process.child.wait().await;
        };
        self.in_task(process_lock, supervise).await
    }

    async fn in_task<T: Send + 'static, F: Future<Output = ()> + Send>(
        self,
        process_lock: &ProcessLock,
        supervise: impl FnOnce(SupervisedProcess, ResultSender<T>) -> F + Send + 'static,
    ) -> Result<T, CallError> {
        let process_lock = Arc::clone(&process_lock.0).lock_owned().await;
        let program = self.program.display().to_string();
        let (sender, receiver) = oneshot::channel();
        tokio::spawn(async move {
            if let Some((process, sender)) = self.begin(process_lock, sender).await {
                supervise(process, sender).await;
            }
        });
        receiver.await.map_err(|_| CallError::Wait {
            program,
            error: std::io::Error::other("the Systole task that supervised it ended unexpectedly"),
        })?
    }

    /// Spawns the process on a blocking thread, because the program's file system may hang. A
    /// process that appears after the timeout is killed; the group's lock is held for up to
    /// `KILL_TIMEOUT` to wait for it.
    async fn begin<T>(
        self,
        process_lock: OwnedMutexGuard<()>,
        mut sender: ResultSender<T>,
    ) -> Option<(SupervisedProcess, ResultSender<T>)> {
        let program = self.program.display().to_string();
        let deadline = self.deadline;
        let mut starting = tokio::task::spawn_blocking(move || self.spawn_in_time());
        let error = tokio::select! {
                    started = &mut starting => match started.unwrap_or_else(|error| Err(error.into())) {
                        Ok((child, pipe)) => {
                            let process = SupervisedProcess {
                                group: group_of(&child),
                                child,
                                pipe,
                                program,
                                deadline,
                                lock_guard: process_lock,
        tap: None,
        lasting: LastingCall::default(),
                            };
                            return Some((process, sender));
                        }
                        Err(error) => {
                            drop(process_lock);
                            let _ = sender.send(Err(CallError::Spawn { program, error }));
                            return None;
                        }
                    },
                    () = tokio::time::sleep(deadline) => "its file system is not responding",
                    () = sender.closed() => "cancelled",
                };
        let error = std::io::Error::new(std::io::ErrorKind::TimedOut, error);
        let _ = sender.send(Err(CallError::Spawn { program, error }));
        let mut late = Box::pin(async move {
            if let Ok(Ok((mut child, _))) = starting.await {
                kill_and_reap(&mut child).await;
            }
        });
        // The spawn may hang for ever on a dead file system. Limit the wait, so that the group's
        // next job can run.
        if timeout(KILL_TIMEOUT, &mut late).await.is_err() {
            tokio::spawn(late);
        }
        drop(process_lock);
        None
    }

    /// Spawns the process, retrying until the timeout while processes, memory or descriptors are
    /// exhausted.
    fn spawn_in_time(&self) -> std::io::Result<(Child, Receiver)> {
        let begun = std::time::Instant::now();
        let full = [Errno::AGAIN, Errno::NOMEM, Errno::MFILE, Errno::NFILE];
        loop {
            match self.spawn_trusted() {
                Err(error)
                    if full
                        .map(Errno::raw_os_error)
                        .contains(&error.raw_os_error().unwrap_or_default())
                        && begun.elapsed() + SPAWN_RETRY < self.deadline =>
                {
                    std::thread::sleep(SPAWN_RETRY);
                }
                started => return started,
            }
        }
    }

    fn account(&self) -> std::io::Result<Option<Account>> {
        self.user.as_deref().map(Account::named).transpose()
    }

    fn spawn_trusted(&self) -> std::io::Result<(Child, Receiver)> {
        let account = self.account()?;
        // A program that runs without privileges may belong to its user.
        if account.is_none_or(|account| account.uid == 0) {
            trusted(&self.program)?;
        }
        self.spawn(Stdio::null(), account)
    }

    fn spawn(&self, stdin: Stdio, account: Option<Account>) -> std::io::Result<(Child, Receiver)> {
        let (read, write) = rustix::pipe::pipe_with(rustix::pipe::PipeFlags::CLOEXEC)?;
        // Only the read end is non-blocking: the agent must never get EAGAIN.
        rustix::io::ioctl_fionbio(&read, true)?;
        let pipe = Receiver::from_owned_fd(read)?;

        // `command` owns both write ends. It must be dropped on return, or the pipe would never
        // close.
        let mut command = isolated_command(&self.program);
        command
            .args(&self.arguments)
            .envs(self.environment.iter().map(|(name, value)| (name, value)))
            .stdin(stdin)
            .stdout(write.try_clone()?)
            .stderr(write);
        if let Some(account) = account {
            // Setting the user also drops the supplementary groups.
            command.uid(account.uid).gid(account.gid);
        }
        Ok((command.spawn()?, pipe))
    }
}

/// Creates a command that inherits neither environment, directory nor process group.
pub(crate) fn isolated_command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    command.env_clear().current_dir("/").process_group(0);
    command
}

/// A process from [`isolated_command`] and its descendants. They are killed on drop, unless the
/// process has been reaped.
#[derive(Debug)]
pub(crate) struct ProcessTree {
    pub child: Child,
}

impl ProcessTree {
    /// Kills the process and its descendants, without waiting for them.
    pub fn kill(&self) {
        kill_tree(&self.child);
    }
}

impl Drop for ProcessTree {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Writes and closes a program's input. Never returns, so that only the exit ends the wait.
async fn feed(stdin: Option<ChildStdin>, input: &str) -> Infallible {
    if let Some(mut stdin) = stdin {
        // If the program exits without reading, its own message explains why.
        let _ = stdin.write_all(input.as_bytes()).await;
    }
    std::future::pending().await
}

type ResultSender<T> = oneshot::Sender<Result<T, CallError>>;

/// A running process and the group lock that it holds.
struct SupervisedProcess {
    child: Child,
    group: Option<Pid>,
    pipe: Receiver,
    program: String,
    deadline: Duration,
    lock_guard: OwnedMutexGuard<()>,
    tap: Option<OutputTap>,
    lasting: LastingCall,
}

enum WaitOutcome<R> {
    Ready(R),
    Exit(ExitStatus, OutputCapture),
}

impl SupervisedProcess {
    /// Waits for the process to exit or for `ready`. Kills it on timeout, or if the caller is
    /// cancelled.
    async fn wait<R, T>(
        &mut self,
        ready: impl Future<Output = R>,
        sender: &mut ResultSender<T>,
    ) -> Result<WaitOutcome<R>, CallError> {
        let program = self.program.clone();
        let mut output = OutputCapture::default();
        let take = |bytes: &[u8]| {
            output.push(bytes);
            if let Some(tap) = &mut self.tap {
                tap(bytes);
            }
        };
        let exit = tokio::select! {
            biased;
            () = sender.closed() => None,
            // An agent that floods its pipe exhausts the task's cooperative budget, but `timeout`
            // still fires.
            exit = timeout(self.deadline, watch(&mut self.child, &mut self.pipe, take)) => exit.ok(),
            ready = ready => return Ok(WaitOutcome::Ready(ready)),
        };
        if exit.is_none() && !self.lasting.is_left() {
            kill_and_reap(&mut self.child).await;
        }
        drain_now(&self.pipe, &mut output);
        match exit {
            Some(Ok(status)) => Ok(WaitOutcome::Exit(status, output)),
            Some(Err(error)) => Err(CallError::Wait { program, error }),
            None => Err(CallError::Deadline {
                program,
                after: self.deadline,
                output,
            }),
        }
    }
}

fn group_of(child: &Child) -> Option<Pid> {
    child
        .id()
        .and_then(|id| i32::try_from(id).ok())
        .and_then(Pid::from_raw)
}

/// Reads output until the process exits. Does not wait for EOF, because a daemon may have inherited
/// the pipe.
async fn watch(
    child: &mut Child,
    pipe: &mut Receiver,
    mut take: impl FnMut(&[u8]),
) -> std::io::Result<ExitStatus> {
    let mut buffer = vec![0u8; 16 * 1024];
    let mut open = true;
    loop {
        tokio::select! {
            status = child.wait() => return status,
            read = pipe.read(&mut buffer), if open => match read {
                Ok(0) | Err(_) => open = false,
                Ok(count) => take(buffer.get(..count).unwrap_or_default()),
            },
        }
    }
}

/// Reads buffered output without waiting. The amount is bounded because a daemon may keep writing.
fn drain_now(pipe: &Receiver, output: &mut OutputCapture) {
    let mut buffer = [0u8; 16 * 1024];
    for _ in 0..8 {
        // `try_read` would miss output that the runtime has not noticed yet.
        match rustix::io::read(pipe, &mut buffer[..]) {
            Ok(count) if count > 0 => output.push(buffer.get(..count).unwrap_or_default()),
            _ => break,
        }
    }
}

/// Keeps draining a pipe that a started daemon has inherited, so that the daemon neither blocks nor
/// gets SIGPIPE. A separate `cat` does this, because the daemon may outlive Systole.
fn keep_open(pipe: Receiver) {
    // Usually no process has the pipe open for writing any more, so there is nothing to drain.
    if rustix::io::read(&pipe, &mut [0]).is_ok_and(|count| count == 0) {
        return;
    }
    let Ok(pipe) = pipe.into_blocking_fd() else {
        return;
    };
    let _ = isolated_command("/bin/cat")
        .stdin(pipe)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn();
}

fn kill_tree(child: &Child) {
    if let Some(group) = group_of(child) {
        processes::signal(group, Signal::KILL);
    }
}

async fn kill_and_reap(child: &mut Child) {
    kill_tree(child);
    let _ = child.start_kill();
    let _ = timeout(KILL_TIMEOUT, child.wait()).await;
}

/// Whether the process was killed by a signal from outside, as opposed to a crash such as SIGSEGV.
pub fn was_killed(status: ExitStatus) -> bool {
    use std::os::unix::process::ExitStatusExt;
    let from_outside = [
        Signal::KILL,
        Signal::TERM,
        Signal::INT,
        Signal::HUP,
        Signal::QUIT,
    ]
    .map(Signal::as_raw);
    status
        .signal()
        .is_some_and(|signal| from_outside.contains(&signal))
}

/// Formats an exit status to follow "failed with": `exit code 1` or `signal 9`.
pub fn describe_exit(status: ExitStatus) -> String {
    use std::os::unix::process::ExitStatusExt;
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("exit code {code}"),
        (None, Some(signal)) => format!("signal {signal}"),
        (None, None) => "an unknown exit status".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    //! Tests of process supervision, with real processes.
    #![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
    use super::*;
    use crate::testing::{
        LONG, UNTIL_TIMEOUT_IS_ARMED, hanging_disk, in_private_network, skip_time, until,
    };
    use rustix::mount::UnmountFlags;
    use systole_host::machine::processes::ProcessStat;

    fn shell(script: &str, deadline: Duration) -> ProgramCall {
        ProgramCall {
            program: "/bin/sh".into(),
            arguments: vec!["-c".into(), script.into()],
            environment: vec![
                ("PATH".into(), "/usr/bin:/bin".into()),
                ("HA_CURHOST".into(), "alpha".into()),
            ],
            deadline,
            user: None,
        }
    }

    fn lives(pid: &str) -> bool {
        ProcessStat::of(pid.trim().parse().unwrap()).is_some()
    }

    #[tokio::test]
    async fn nothing_of_our_own_environment_input_or_directory_is_inherited() {
        let call = shell("env; pwd; read x || echo no input", LONG);
        let text = call
            .run(&ProcessLock::default())
            .await
            .unwrap()
            .output
            .text();
        let mut lines: Vec<&str> = text.lines().collect();
        lines.sort_unstable();
        assert_eq!(
            lines,
            [
                "/",
                "HA_CURHOST=alpha",
                "PATH=/usr/bin:/bin",
                "PWD=/",
                "no input"
            ]
        );
    }

    /// A script on a dead file server must not block the process that runs all resources (the hands
    /// process), which would then be killed repeatedly.
    #[test]
    fn a_program_on_a_disk_that_does_not_answer_keeps_nobody_else_waiting() {
        in_private_network(|| async {
            let place = tempfile::tempdir().unwrap();
            let disk = hanging_disk(place.path());
            let call = ProgramCall {
                program: place.path().join("shop"),
                ..shell("", LONG)
            };
            let process_lock = ProcessLock::default();
            let (hangs, ()) = tokio::join!(biased; call.run(&process_lock), async {
                let runs = shell("echo well", LONG).run(&ProcessLock::default()).await;
                assert_eq!(runs.unwrap().output.text(), "well\n");
                skip_time(LONG).await;
            });
            let why = hangs.unwrap_err().to_string();
            assert!(why.ends_with("its file system is not responding"), "{why}");
            // The hung spawn may still create its process, so the lock must stay held to keep the
            // group's next job waiting.
            assert!(process_lock.0.try_lock().is_err());
            drop(disk);
            process_lock.wait().await;
            rustix::mount::unmount(place.path(), UnmountFlags::DETACH).unwrap();
        });
    }

    #[tokio::test]
    async fn a_process_that_ignores_term_is_killed_at_its_deadline_with_all_it_started() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("pids");
        let script = format!(
            "trap '' TERM; echo before; {UNTIL_TIMEOUT_IS_ARMED}; (trap '' TERM; sleep 1000) & echo $! > {0}.new; \
             setsid sleep 1000 & echo $! $$ >> {0}.new; mv {0}.new {0}; wait",
            file.display()
        );
        let process_lock = ProcessLock::default();
        let (ended, ()) = tokio::join!(shell(&script, LONG).run(&process_lock), async {
            until("it hangs", || file.exists()).await;
            skip_time(LONG).await;
        });
        let error = ended.unwrap_err();
        assert!(
            error
                .to_string()
                .contains("timed out after 60s and was killed: before"),
            "{error}"
        );
        let pids = std::fs::read_to_string(&file).unwrap();
        assert_eq!(pids.split_whitespace().count(), 3, "{pids}");
        for pid in pids.split_whitespace() {
            until("killed process gone", || !lives(pid)).await;
        }
    }

    #[tokio::test]
    async fn a_daemon_that_holds_the_pipe_neither_delays_the_answer_nor_loses_its_pipe() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("pid");
        // The daemon writes far more than a pipe holds, after its parent has ended, then says that
        // it survived.
        let script = format!(
            "(until [ -e {0}.go ]; do sleep 0.01; done; head -c 1000000 /dev/zero && echo survived > {0}.ok; exec sleep 1000) & \
             echo started",
            file.display()
        );
        let finished = shell(&script, LONG)
            .run(&ProcessLock::default())
            .await
            .unwrap();
        assert!(finished.status.success());
        assert_eq!(finished.output.text(), "started\n");
        let left = finished.leftover.expect("the daemon was seen");
        assert!(left.is_alive());
        std::fs::write(file.with_extension("go"), "").unwrap();
        until("daemon wrote all", || file.with_extension("ok").exists()).await;
        left.signal(Signal::KILL);
        until("daemon gone", || !left.is_alive()).await;
    }

    /// If a started daemon's output pipe closed when Systole exits, as in an upgrade, its next
    /// write would get SIGPIPE.
    #[test]
    fn a_daemon_keeps_its_pipe_when_this_program_ends() {
        let dir = tempfile::tempdir().unwrap();
        let go = dir.path().join("go");
        let said = dir.path().join("said");
        let go = go.display();
        let said = said.display();
        let script = format!(
            "(until [ -e {go} ]; do sleep 0.01; done; head -c 200000 /dev/zero && touch {said}) & :"
        );
        let runtime = || {
            tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .unwrap()
        };
        let finished = runtime()
            .block_on(shell(&script, LONG).run(&ProcessLock::default()))
            .unwrap();
        assert!(finished.leftover.is_some());
        std::fs::write(dir.path().join("go"), "").unwrap();
        runtime().block_on(until("it has said all", || {
            dir.path().join("said").exists()
        }));
    }

    #[tokio::test]
    async fn a_hundred_megabytes_are_drained_and_only_the_ends_kept() {
        let script = "echo head; head -c 100000000 /dev/zero; echo; echo tail; exit 3";
        let finished = shell(script, 10 * LONG)
            .run(&ProcessLock::default())
            .await
            .unwrap();
        assert_eq!(describe_exit(finished.status), "exit code 3");
        let text = finished.output.text();
        assert!(text.starts_with("head\n") && text.ends_with("\ntail\n") && text.len() < 70_000);
    }

    #[tokio::test]
    async fn cancellation_kills_descendants_before_releasing_the_lock() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("pid");
        let process_lock = ProcessLock::default();
        let script = format!(
            "trap '' TERM; echo $$ > {0}.new; mv {0}.new {0}; while :; do sleep 1000; done",
            file.display()
        );
        let call = shell(&script, LONG);
        let other = process_lock.clone();
        let task = tokio::spawn(async move { call.run(&other).await });
        until("running", || file.exists()).await;
        task.abort();
        assert!(task.await.unwrap_err().is_cancelled());
        process_lock.wait().await;
        assert!(
            !lives(&std::fs::read_to_string(&file).unwrap()),
            "the turn was given away too early"
        );
    }

    #[tokio::test]
    async fn input_larger_than_a_pipe_does_not_block_the_output() {
        let input = "x".repeat(1_000_000) + "end";
        let finished = shell("cat", LONG).run_attached(&input).await.unwrap();
        assert!(finished.output.text().ends_with("xend"));
    }

    #[tokio::test]
    async fn a_missing_program_is_named() {
        let call = ProgramCall {
            program: "/nonexistent/agent".into(),
            arguments: vec![],
            environment: vec![],
            deadline: LONG,
            user: None,
        };
        let text = call
            .run(&ProcessLock::default())
            .await
            .unwrap_err()
            .to_string();
        assert!(
            text.starts_with("cannot run /nonexistent/agent: No such file"),
            "{text}"
        );
    }
}
