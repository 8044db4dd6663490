//! Calls a group's `hook=` programs after each change of this node's role. The changes of one group
//! are handled in order, and nothing waits for them.

mod memory;

use super::{DEADLINE, KILL_TIMEOUT, QUEUE};
use memory::LastCall;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;
use systole_config::service_options::hook::GroupHook;
use systole_config::{Configuration, ResourceGroup};
use systole_drivers::probe::health_check::{HealthCheckError, run_program};
use systole_drivers::process::{ProcessLock, ProgramCall};
use systole_drivers::reports::TaskReport;
use systole_drivers::task::Locked;
use systole_protocol::bridge::LogLevel;
use systole_protocol::text::clean;
use systole_protocol::{FindingKey, FindingKind};
use systole_types::api::role::GroupRole;
use systole_types::{GroupId, GroupSettings, NodeName};
use tokio::sync::broadcast::{self, error::RecvError};
use tokio::sync::mpsc::UnboundedSender;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// The time for the last calls at a shutdown. The heart process waits ten seconds for this process
/// to exit.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// The hooks of all groups.
#[derive(Debug)]
pub struct GroupHooks {
    groups: BTreeMap<GroupId, HookedGroup>,
    workers: JoinSet<()>,
    is_stopping: bool,
    run_dir: PathBuf,
    reports: UnboundedSender<TaskReport>,
}

/// A group with hooks on this node. Dropping it ends its worker after the queued calls.
#[derive(Debug)]
struct HookedGroup {
    /// A full broadcast channel drops its oldest entry, so a slow hook still ends with the current
    /// role.
    queue: broadcast::Sender<GroupRole>,
    /// The role that was queued last.
    role: Option<GroupRole>,
    state: Locked<WorkerState>,
}

/// What a group's worker shares with a reload.
#[derive(Debug)]
struct WorkerState {
    runner: GroupHookRunner,
    /// The role of the last call, which is not repeated.
    called_for: Option<GroupRole>,
    has_failed: bool,
}

impl HookedGroup {
    fn call(&mut self, role: GroupRole) {
        self.role = Some(role);
        // The worker lives as long as its queue.
        let _ = self.queue.send(role);
    }

    /// Continues with the programs of a reload. Those that have succeeded for the role are skipped.
    fn continue_with(&mut self, mut runner: GroupHookRunner, is_edited: bool) {
        let mut state = self.state.lock();
        for program in &mut runner.programs {
            let mut known = state.runner.programs.iter();
            if let Some(same) = known.find(|it| it.last_call == program.last_call) {
                program.lock = same.lock.clone();
            }
        }
        state.runner = runner;
        if !is_edited && !state.has_failed {
            return;
        }
        state.called_for = None;
        drop(state);

        // The core reports the role of an edited group again, and the edit may change it.
        if !is_edited && let Some(role) = self.role {
            self.call(role);
        }
    }
}

impl GroupHooks {
    /// Starts a worker for each group that has a hook and may run on this node.
    pub fn start(
        configuration: &Configuration,
        run_dir: &Path,
        reports: &UnboundedSender<TaskReport>,
    ) -> GroupHooks {
        let mut hooks = GroupHooks {
            groups: BTreeMap::new(),
            workers: JoinSet::new(),
            is_stopping: false,
            run_dir: run_dir.to_owned(),
            reports: reports.clone(),
        };
        hooks.configure_workers(configuration, &BTreeSet::new());
        hooks.forget_other_calls();
        hooks
    }

    /// Takes over the hooks of a reload, and repeats the calls that have failed.
    pub fn configure(&mut self, configuration: &Configuration, edited: &BTreeSet<GroupId>) {
        // A call that was running during its removal has been recorded since, and its hook may return.
        self.forget_other_calls();
        self.configure_workers(configuration, edited);
        self.forget_other_calls();
    }

    fn configure_workers(&mut self, configuration: &Configuration, edited: &BTreeSet<GroupId>) {
        let mut before = std::mem::take(&mut self.groups);
        for (group, settings) in configuration.groups.iter().zip(&configuration.core.groups) {
            let runner = self.runner(group, settings, &configuration.core.me);
            if runner.programs.is_empty() {
                continue;
            }
            let hooked = match before.remove(&group.id) {
                Some(mut hooked) => {
                    hooked.continue_with(runner, edited.contains(&group.id));
                    hooked
                }
                None => self.start_worker(runner),
            };
            self.groups.insert(group.id, hooked);
        }

        for removed in before.values() {
            removed.state.lock().runner.programs.clear();
        }
        while self.workers.try_join_next().is_some() {}
    }

    fn runner(
        &self,
        group: &ResourceGroup,
        settings: &GroupSettings,
        me: &NodeName,
    ) -> GroupHookRunner {
        let programs = group
            .all_hooks()
            .filter(|hook| settings.nodes.contains(me) && hook.run.is_on(me))
            .map(|hook| HookProgram {
                last_call: LastCall::of(&self.run_dir, settings, &hook),
                lock: ProcessLock::default(),
                hook,
            })
            .collect();
        GroupHookRunner {
            programs,
            group: settings.clone(),
            reports: self.reports.clone(),
        }
    }

    fn start_worker(&mut self, runner: GroupHookRunner) -> HookedGroup {
        let (queue, roles) = broadcast::channel(QUEUE);
        let state = Locked::new(WorkerState {
            runner,
            called_for: None,
            has_failed: false,
        });
        self.workers.spawn(call_in_order(state.clone(), roles));
        HookedGroup {
            queue,
            role: None,
            state,
        }
    }

    fn forget_other_calls(&self) {
        let programs = self.programs();
        let current = programs.iter().map(|program| &program.last_call);
        if let Err(error) = memory::keep_only(&self.run_dir, current) {
            self.warn(error.to_string());
        }
    }

    fn programs(&self) -> Vec<HookProgram> {
        let groups = self.groups.values();
        groups
            .flat_map(|group| group.state.lock().runner.programs.clone())
            .collect()
    }

    /// Returns the keys of the findings that the hooks can have.
    pub fn subjects(&self) -> impl Iterator<Item = FindingKey> {
        let groups = self.groups.values();
        groups.map(|group| group.state.lock().runner.finding_key())
    }

    /// Queues a call. Never blocks.
    pub fn call(&mut self, group: GroupId, role: GroupRole) {
        self.is_stopping |= role == GroupRole::Stop;
        if let Some(hooked) = self.groups.get_mut(&group) {
            hooked.call(role);
        }
    }

    /// Queues `stop` for all groups. The core cannot do so if the heart process has exited before
    /// they were stopped.
    pub fn call_stop(&mut self) {
        for group in Vec::from_iter(self.groups.keys().copied()) {
            self.call(group, GroupRole::Stop);
        }
    }

    /// Waits up to `within` for the queued calls, or longer for `stop`, then kills the running
    /// hooks.
    pub async fn close(&mut self, within: Duration) {
        let programs = self.programs();
        self.groups.clear();
        let within = if self.is_stopping {
            within.max(STOP_TIMEOUT)
        } else {
            within
        };
        if timeout(within, async {
            while self.workers.join_next().await.is_some() {}
        })
        .await
        .is_ok()
        {
            return;
        }
        self.workers.shutdown().await;
        let text =
            "Killed the `hook=` programs that were still running, because the daemon is exiting.";
        self.warn(text.to_owned());
        for program in programs {
            let _ = timeout(KILL_TIMEOUT, program.lock.wait()).await;
        }
    }

    fn warn(&self, text: String) {
        let level = LogLevel::Warn;
        let _ = self.reports.send(TaskReport::Log { level, text });
    }
}

/// Handles the roles of one group until its queue closes.
async fn call_in_order(state: Locked<WorkerState>, mut roles: broadcast::Receiver<GroupRole>) {
    loop {
        let next = roles.recv().await;
        let runner = state.lock().runner.clone();
        match next {
            Ok(role) if state.lock().called_for.replace(role) == Some(role) => {}
            Ok(role) => {
                let has_succeeded = runner.call(role).await;
                state.lock().has_failed = !has_succeeded;
            }
            Err(RecvError::Lagged(count)) => {
                runner.warn(format!(
                    "The hook of {} is too slow; skipped {count} old calls. Make its `hook=` program return \
                     sooner.",
                    runner.group.label()
                ));
            }
            Err(RecvError::Closed) => return,
        }
    }
}

#[derive(Debug, Clone)]
struct HookProgram {
    hook: GroupHook,
    last_call: LastCall,
    lock: ProcessLock,
}

#[derive(Debug, Clone)]
struct GroupHookRunner {
    programs: Vec<HookProgram>,
    group: GroupSettings,
    reports: UnboundedSender<TaskReport>,
}

impl GroupHookRunner {
    fn finding_key(&self) -> FindingKey {
        FindingKind::GroupHook.of(self.group.label())
    }

    /// Runs one program, unless it ignores the role or has already succeeded for it.
    async fn call_program(
        self,
        program: HookProgram,
        role: GroupRole,
    ) -> Result<(), HealthCheckError> {
        let HookProgram {
            hook,
            last_call,
            lock,
        } = program;
        if last_call.was(role) {
            let text = format!(
                "Skipped the hook {}, which has already run for `{}`.",
                hook.program.display(),
                role.as_str()
            );
            self.send(TaskReport::Log {
                level: LogLevel::Info,
                text,
            });
            return Ok(());
        }
        let warn = |error| self.warn(format!("Cannot record the call of a hook: {error}"));
        last_call.forget().unwrap_or_else(warn);
        let Some(arguments) = hook.arguments(self.group.label(), role) else {
            return Ok(());
        };

        let call = ProgramCall {
            user: hook.run.user.clone(),
            ..ProgramCall::plain(hook.program.clone(), arguments, DEADLINE)
        };
        run_program(call, &lock).await?;
        last_call.remember(role).unwrap_or_else(warn);
        Ok(())
    }

    /// Runs all programs at once, so that a slow one cannot use up the time of the others. Returns
    /// whether all have succeeded.
    async fn call(&self, role: GroupRole) -> bool {
        let mut calls = JoinSet::new();
        for program in &self.programs {
            calls.spawn(self.clone().call_program(program.clone(), role));
        }
        let label = self.group.label();
        let role = role.as_str();
        let key = self.finding_key();
        let error = calls.join_all().await.into_iter().find_map(Result::err);
        let text = error.as_ref().map(|error| {
            let error = clean(&error.to_string(), 500);
            format!(
                "{label}: the hook failed for `{role}`: {error}. Fix the `hook=` program, then call it again \
                 with: systole reload"
            )
        });
        self.send(TaskReport::group_problem(key, &self.group.key, text));
        error.is_none()
    }

    fn warn(&self, text: String) {
        self.send(TaskReport::Log {
            level: LogLevel::Warn,
            text,
        });
    }

    fn send(&self, report: TaskReport) {
        // The channel closes when the process exits.
        let _ = self.reports.send(report);
    }
}

#[cfg(test)]
mod tests {
    //! Tests of the order of hook calls, and of their failures.
    #![allow(clippy::unwrap_used)]
    use super::*;
    use GroupRole::{Active, Fault, Standby, Stop};
    use systole_drivers::testing::{LONG, ScriptedAgents, address, configuration, write_script};

    /// Queues all roles at once for a hook that fails on `fault`. Returns its calls and the
    /// reports.
    async fn run(roles: &[GroupRole]) -> (String, Vec<TaskReport>) {
        let files = ScriptedAgents::new();
        let script = format!(
            "#!/bin/sh\necho \"$1:$2\" >>{}\n[ $2 != fault ]\n",
            files.path("calls").display()
        );
        write_script(&files.path("hook"), &script);
        let mut configuration = configuration(vec![vec![address("10.9.0.5/24/left")]]);
        configuration.groups[0].hook = Some(files.path("hook"));
        configuration.core.groups[0].label = Some("a $b".into());
        let (reports, mut received) = tokio::sync::mpsc::unbounded_channel();
        let mut hooks = GroupHooks::start(&configuration, &files.path("run"), &reports);
        roles
            .iter()
            .for_each(|role| hooks.call(configuration.groups[0].id, *role));
        hooks.call_stop();
        hooks.close(Duration::from_secs(600)).await;
        (
            std::fs::read_to_string(files.path("calls")).unwrap(),
            std::iter::from_fn(|| received.try_recv().ok()).collect(),
        )
    }

    #[tokio::test]
    async fn calls_continue_in_order_after_a_failure() {
        let (calls, reports) = run(&[Fault, Active, Stop]).await;
        assert_eq!(calls, "a $b:fault\na $b:active\na $b:stop\n");
        assert!(
            matches!(
                &reports[..],
                [TaskReport::Findings(_, first), TaskReport::Findings(_, second), _]
                    if first.len() == 1 && second.is_empty()
            ),
            "{reports:?}"
        );
    }

    #[tokio::test]
    async fn a_reload_calls_only_the_failed_and_the_new_hooks() {
        let files = ScriptedAgents::new();
        let hook = |name: &str| {
            let (calls, broken) = (files.path("calls"), files.path("broken"));
            let (calls, broken) = (calls.display(), broken.display());
            let script = format!("#!/bin/sh\necho {name}:$2 >>{calls}\n[ ! -e {broken} ]\n");
            write_script(&files.path(name), &script);
            GroupHook::new(files.path(name))
        };
        let mut configuration = configuration(vec![vec![address("10.9.0.5/24/left")]]);
        configuration.groups[0].hooks.push(hook("old"));
        let id = configuration.groups[0].id;
        let (reports, mut received) = tokio::sync::mpsc::unbounded_channel();
        let mut hooks = GroupHooks::start(&configuration, &files.path("run"), &reports);
        let mut next_call_succeeds = async || loop {
            let report = timeout(LONG, received.recv()).await.unwrap().unwrap();
            if let TaskReport::Findings(_, all) = report {
                return all.is_empty();
            }
        };

        std::fs::write(files.path("broken"), "").unwrap();
        hooks.call(id, Active);
        assert!(!next_call_succeeds().await);
        std::fs::remove_file(files.path("broken")).unwrap();
        hooks.configure(&configuration, &BTreeSet::new());
        assert!(next_call_succeeds().await);

        configuration.groups[0].hooks.push(hook("new"));
        hooks.configure(&configuration, &BTreeSet::from([id]));
        hooks.call(id, Active);
        assert!(next_call_succeeds().await);

        configuration.groups[0].hooks.clear();
        hooks.configure(&configuration, &BTreeSet::from([id]));
        hooks.call_stop();
        hooks.close(LONG).await;
        let calls = std::fs::read_to_string(files.path("calls")).unwrap();
        assert_eq!(calls, "old:active\nold:active\nnew:active\n");
    }

    #[tokio::test]
    async fn full_queue_drops_the_oldest_calls() {
        let (calls, reports) = run(&[&[Fault][..], &[Standby; QUEUE], &[Active]].concat()).await;
        assert_eq!(calls, "a $b:standby\na $b:active\na $b:stop\n");
        assert!(matches!(reports[0], TaskReport::Log { .. }), "{reports:?}");
    }
}
