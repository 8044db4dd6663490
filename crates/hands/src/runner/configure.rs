//! Creates the runners of the groups when the daemon starts, and replaces those that a reload changes.

use super::adoption::UnmanagedServices;
use super::group::GroupRunner;
use super::{Executor, member};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use systole_config::Configuration;
use systole_drivers::network::GroupStanding;
use systole_drivers::process::environment::ScriptEnvironment;
use systole_drivers::task::now;
use systole_protocol::bridge::LogLevel;
use systole_supervisor::groups::{GroupHandle, NodeConfiguration};
use systole_types::GroupId;

/// Returns the part of the configuration that the supervisor reads.
pub(super) fn of_node(configuration: &Configuration) -> NodeConfiguration<'_> {
    NodeConfiguration {
        me: &configuration.core.me,
        groups: &configuration.groups,
        service_defaults: &configuration.service_defaults,
    }
}

/// Creates the runners of one configuration.
struct RunnerFactory<'a> {
    executor: &'a Executor,
    configuration: &'a Configuration,
    environment: Arc<ScriptEnvironment>,
    /// The runners that a reload has retired.
    previous: &'a BTreeMap<GroupId, Arc<GroupRunner>>,
}

impl RunnerFactory<'_> {
    /// Creates the runner of a group, including the resources that an edit has removed from it.
    fn configured(&self, handle: GroupHandle) -> Arc<GroupRunner> {
        let mut runner = self.runner(handle);
        let removed_part = self.executor.shared.supervisor.lock().removed_part(handle);
        if let Some(removed_part) = removed_part {
            let mut earlier = self.runner(removed_part);
            earlier.process_locks = runner.process_locks.clone();
            runner.earlier = Some(self.register_outdated(earlier));
        }
        Arc::new(runner)
    }

    fn register_outdated(&self, runner: GroupRunner) -> Arc<GroupRunner> {
        let runner = Arc::new(runner);
        let mut outdated = self.executor.shared.outdated.lock();
        outdated.insert(runner.handle, Arc::downgrade(&runner));
        runner
    }

    fn runner(&self, handle: GroupHandle) -> GroupRunner {
        let Executor {
            shared,
            bus,
            options,
            replicas,
            ..
        } = self.executor;
        let group = shared.supervisor.lock().definition(handle).clone();
        let members = member::of_group(
            &group,
            self.configuration,
            &self.environment,
            bus,
            options,
            replicas.get(&group.id),
        );

        let is_pair = self.configuration.core.nodes.len() == 2;
        let mut runner = GroupRunner::new(handle, &group, members, Arc::clone(shared), is_pair);
        if let Some(previous) = self.previous.get(&group.id) {
            runner.inherit_from(previous);
        }
        runner
    }
}

impl Executor {
    /// Takes over a configuration that the core has accepted. Only the groups that are new, `edited` or
    /// removed are touched.
    pub(super) fn reconfigure(
        &mut self,
        configuration: &Configuration,
        edited: &BTreeSet<GroupId>,
    ) {
        // The events wait until the runners exist.
        let mut supervisor = self.shared.supervisor.lock();
        let replaced = supervisor.configure(of_node(configuration), edited, now());
        drop(supervisor);

        let previous = self.retire(&replaced.retired);
        self.add_runners(
            configuration,
            &replaced.configured,
            &replaced.removed,
            &previous,
        );

        for (id, old) in &previous {
            match self.groups.get(id) {
                Some(new) => new.resume_from(old),
                // At once, because the core's next request may restore addresses that are disabled.
                None if old.is_held() => old.drop_addresses(),
                None => {}
            }
            old.retire();
        }
        for handle in replaced.configured {
            let id = self.shared.supervisor.lock().definition(handle).id;
            if let Some(runner) = self.groups.get(&id).cloned() {
                tokio::spawn(async move { runner.prepare().await });
            }
        }

        for replicas in self.replicas.values() {
            replicas.accept(&configuration.accepted);
        }
        self.watch(configuration);
        self.shared.supervise(|_| ());
    }

    /// Takes the runners of retired definitions out of use. Returns those that were configured.
    fn retire(&mut self, handles: &[GroupHandle]) -> BTreeMap<GroupId, Arc<GroupRunner>> {
        let handles: BTreeSet<_> = handles.iter().collect();
        for handle in &handles {
            self.shared.forget(**handle);
        }

        let outdated = self.shared.supervisor.lock().removed_groups();
        self.removed
            .retain(|runner| outdated.contains(&runner.handle));

        let (retired, kept) = std::mem::take(&mut self.groups)
            .into_iter()
            .partition(|(_, runner)| handles.contains(&runner.handle));
        self.groups = kept;
        retired
    }

    pub(super) fn add_runners(
        &mut self,
        configuration: &Configuration,
        configured: &[GroupHandle],
        removed: &[GroupHandle],
        previous: &BTreeMap<GroupId, Arc<GroupRunner>>,
    ) {
        let factory = RunnerFactory {
            executor: self,
            configuration,
            environment: Arc::new(ScriptEnvironment::new(configuration)),
            previous,
        };
        let mut runners = Vec::new();
        for handle in configured {
            runners.push(factory.configured(*handle));
        }
        let mut outdated = Vec::new();
        for handle in removed {
            outdated.push(factory.register_outdated(factory.runner(*handle)));
        }

        self.removed.append(&mut outdated);
        for runner in runners {
            // Services that Systole has taken over stay its own, although their entry may remain.
            if previous
                .get(&runner.id)
                .is_none_or(|old| !old.manages_services())
            {
                self.find_unmanaged_services(runner.handle);
            }
            self.groups.insert(runner.id, runner);
        }
    }

    fn find_unmanaged_services(&self, handle: GroupHandle) {
        let Some(state_dir) = &self.options.state_dir else {
            return;
        };

        let mut supervisor = self.shared.supervisor.lock();
        match UnmanagedServices::of(supervisor.definition(handle), state_dir) {
            Ok(Some(services)) => {
                supervisor.set_unmanaged(handle, services.has_address());
                self.shared.unmanaged.lock().insert(handle, services);
            }
            Ok(None) => {}
            Err(error) => self.shared.log(LogLevel::Warn, error.to_string()),
        }
    }

    /// Starts or adapts the tasks that watch the addresses, and run the checks of the groups.
    pub(super) fn watch(&mut self, configuration: &Configuration) {
        let Some(watchers) = &mut self.watchers else {
            return;
        };

        let mut specs = Vec::new();
        for runner in self.groups.values() {
            specs.push((runner.id, runner.specs()));
        }
        let runners = self.groups.clone();
        let standing = move |group| {
            let runner = runners.get(&group)?;
            if runner.supervisor().spares_addresses(runner.handle) {
                return None;
            }
            Some(GroupStanding {
                is_here: runner.is_here()?,
                may_act: runner.may_act(),
            })
        };
        let network = &self.shared.network;
        network.regroup(&mut watchers.network, specs, standing);
        watchers.checks.configure(configuration);
    }
}
