//! Carries out a setup plan, and undoes it if a step fails or the operator interrupts it.

use super::steps::{SetupPlan, SetupStep};
use super::units::systemctl;
use crate::commands::plan::consent::{ChangeOutcome, ConsentArgs};
use crate::commands::plan::interrupt;
use crate::commands::plan::scripts::InstalledScripts;
use crate::commands::setup::witness;
use anyhow::{Context, Result, anyhow};
use std::fs::{self, DirBuilder, Permissions};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;
use systole_host::machine::{running, units};
use systole_host::state::adoption::{self, PendingAdoption};
use systole_host::state::change::{self, ChangeState};
use systole_host::state::{WriterProcess, accepted};
use systole_io::files;

/// Adds to an error that came before the first change.
pub fn unchanged(error: anyhow::Error) -> anyhow::Error {
    anyhow!("{error:#}\nNothing was changed.")
}

/// Shows the plan, performs its steps, and then calls `verify`, which returns the closing message.
pub fn carry_out(
    plan: &SetupPlan<'_>,
    consent: ConsentArgs,
    verify: impl FnOnce() -> Result<String>,
) -> Result<ChangeOutcome> {
    let lines: Vec<String> = plan.steps.iter().map(SetupStep::to_string).collect();
    let asks = plan.kind.may_ask() && plan.steps.iter().any(SetupStep::stops);
    if let Some(dry_run) = consent.review(&lines, asks).map_err(unchanged)? {
        return Ok(dry_run);
    }

    let run_dir = &plan.paths.run_dir;
    if plan.steps.is_empty() {
        let message = verify().map_err(unchanged)?;
        if change::read(run_dir)?.is_some_and(|open| open.command == plan.kind.command()) {
            change::close(run_dir)?;
        }
        return Ok(ChangeOutcome::of(lines, message));
    }

    let mut installation = Installation {
        plan,
        adoptions: adoption::read(&plan.paths.state_dir)?,
        created: Vec::new(),
        scripts: InstalledScripts::default(),
        started_daemon: false,
    };
    let result = installation
        .perform()
        .and_then(|()| verify())
        .map_err(|error| installation.fail(&error));
    change::close(run_dir)?;
    Ok(ChangeOutcome::of(lines, result?))
}

fn create_directory(path: &Path) -> Result<()> {
    let created = DirBuilder::new().recursive(true).mode(0o755).create(path);
    created.with_context(|| format!("cannot create {}", path.display()))
}

/// The changes made so far.
struct Installation<'a> {
    plan: &'a SetupPlan<'a>,
    /// The pending adoptions before the first step.
    adoptions: Vec<PendingAdoption>,
    created: Vec<&'a Path>,
    scripts: InstalledScripts,
    started_daemon: bool,
}

impl<'a> Installation<'a> {
    fn perform(&mut self) -> Result<()> {
        let SetupPlan {
            kind, paths, steps, ..
        } = self.plan;
        let mut record = self.plan.record.clone();
        record.request = self.plan.request.clone().or(record.request);
        for (unit, state) in &self.plan.units {
            record.units.entry(unit.clone()).or_insert(*state);
        }
        record.write(paths)?;
        if paths.missing_configuration().is_some() {
            // The daemon must not fall back to the files of an earlier cluster.
            files::remove_tree(accepted::directory(&paths.state_dir))?;
        }
        create_directory(&paths.run_dir)?;
        change::open(
            &paths.run_dir,
            kind.command(),
            &running::node(paths),
            ChangeState::InProgress,
        )
        .with_context(|| format!("cannot write to {}", paths.run_dir.display()))?;

        // The witness may ask for a password, and Ctrl-C must be able to end that question.
        let last_question = steps
            .iter()
            .position(|step| matches!(step, SetupStep::SetUpWitness));
        for (index, step) in steps.iter().enumerate() {
            if Some(index) > last_question {
                interrupt::defer()?;
            }
            self.step(step)?;
            if !self.plan.is_final {
                interrupt::check()?;
            }
        }
        Ok(())
    }

    fn step(&mut self, step: &'a SetupStep) -> Result<()> {
        let paths = self.plan.paths;
        match step {
            SetupStep::Adopt { entry, .. } => {
                let mut pending = adoption::read(&paths.state_dir)?;
                pending.push(entry.clone());
                adoption::write(&paths.state_dir, WriterProcess::Command, &pending)?;
            }
            SetupStep::Interrupt { .. } => {}
            SetupStep::WriteFile(path, file) => {
                let cannot_write = || format!("cannot write {}", path.display());
                create_directory(&paths.config())?;
                self.created.push(path);
                files::replace(path, &file.text, file.mode())?;
                fs::set_permissions(path, Permissions::from_mode(file.mode()))
                    .with_context(cannot_write)?;
            }
            SetupStep::WriteScript(_, script) => self.scripts.install(script, &paths.config())?,
            SetupStep::SetUpWitness => eprintln!("{}", witness::set_up(paths)?),
            SetupStep::Enable(unit) => units::set_enabled(unit, true)?,
            SetupStep::Disable(unit) => units::set_enabled(unit, false)?,
            SetupStep::Stop(unit) => systemctl("stop", unit)?,
            SetupStep::ReplaceKeepalived(addresses) => super::keepalived::end_and_keep(addresses)?,
            SetupStep::RemovePacketFilter(table) => super::keepalived::remove_filter(table)?,
            SetupStep::StartDaemon => {
                // A failed start has an effect too: systemd keeps restarting the daemon.
                self.started_daemon = true;
                self.control_daemon("start")?;
            }
        }
        Ok(())
    }

    fn control_daemon(&self, verb: &str) -> Result<()> {
        let [program, arguments @ ..] = self.plan.manager.command(verb);
        Ok(units::run(program, &arguments)?)
    }

    /// Undoes the steps, and adds the outcome to the error.
    fn fail(&mut self, error: &anyhow::Error) -> anyhow::Error {
        if self.plan.is_final {
            return anyhow!(
                "{error:#}\nThe changes stay. Fix any cause above, then run this command again."
            );
        }
        match self.undo() {
            Ok(()) => {
                anyhow!("{error:#}\nThe changes were undone, so you can run this command again.")
            }
            Err(failure) => anyhow!("{error:#}\nNot all changes could be undone: {failure:#}"),
        }
    }

    /// Tries every part, and returns the first error.
    fn undo(&mut self) -> Result<()> {
        let mut result = Ok(());
        if self.started_daemon {
            result = self.control_daemon("stop");
        }
        for (unit, state) in &self.plan.units {
            result = result.and(state.restore(unit));
        }
        result.and(self.remove_files()).and(self.scripts.undo())?;

        // After a failure above, `systole leave` still needs the record.
        let paths = self.plan.paths;
        adoption::write(&paths.state_dir, WriterProcess::Command, &self.adoptions)?;
        self.plan.record.write(paths)
    }

    fn remove_files(&self) -> Result<()> {
        for path in &self.created {
            files::remove(path)?;
        }
        if self.started_daemon && !self.created.is_empty() {
            // The daemon has saved a copy of the key.
            files::remove_tree(accepted::directory(&self.plan.paths.state_dir))?;
        }
        Ok(())
    }
}
