//! The part of `systole init` that gives each volume of a Compose project a treatment.

use super::proxy;
use super::template::list_option;
use super::volume::{self, VolumeLayout, WriteMode};
use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use std::path::{Path, PathBuf};
use systole_drivers::services::kinds::compose::volumes::{
    ProjectVolume, Treatment, Untreated, VolumeKind, VolumePolicy,
};
use systole_drivers::services::kinds::compose::{ComposeError, ComposeProject};
use systole_io::files;
use systole_protocol::text::clean;

/// The answer, or value of `--mirror`, that declines a mirror.
pub const NONE: &str = "none";

/// The volumes that are not to be mirrored.
#[derive(Debug, Clone, Default, Args)]
pub struct TreatmentArgs {
    /// A volume or bind mount of a Compose project that has the same data on all nodes
    #[arg(long, value_name = "VOLUME", value_delimiter = ',')]
    shared: Vec<String>,
    /// A volume or bind mount of a Compose project whose data a failover may leave behind
    #[arg(long, value_name = "VOLUME", value_delimiter = ',')]
    disposable: Vec<String>,
}

impl TreatmentArgs {
    /// Returns these choices as command-line options.
    pub fn options(&self) -> impl Iterator<Item = String> {
        let shared = self.shared.iter().map(|name| format!("--shared {name}"));
        shared.chain(
            self.disposable
                .iter()
                .map(|name| format!("--disposable {name}")),
        )
    }

    /// Prints the volumes of the projects among `services`, and adds their directories to `layout` or `mirror`.
    /// Returns the settings for haresources.
    pub fn plan(
        &self,
        services: &[String],
        mirror: &mut Vec<String>,
        layout: Option<&mut VolumeLayout>,
    ) -> Result<Vec<String>> {
        let mut projects = Vec::new();
        let mut definitions = Vec::new();
        for directory in services
            .iter()
            .filter_map(|service| service.strip_prefix("compose::"))
        {
            let context = || format!("cannot adopt {directory}");
            projects.push(examine(Path::new(directory), services).with_context(context)?);
            definitions.push(Path::new(directory).canonicalize().with_context(context)?);
        }
        let mut volumes: Vec<_> = projects.iter().flatten().collect();
        volumes.sort_by_key(|volume| &volume.path);

        for word in self.shared.iter().chain(&self.disposable) {
            let names: Vec<_> = volumes.iter().map(|volume| &volume.name).collect();
            ensure!(
                volumes.iter().any(|volume| volume.is_named(word)),
                "{word:?} is not among the volumes of the Compose projects: {names:?}"
            );
        }
        if projects.is_empty() {
            return Ok(Vec::new());
        }

        let mut policy = self.chosen(mirror);
        if let Some(layout) = layout {
            put_on_volume(&policy, &volumes, &definitions, layout);
            policy.on_volume = layout.directories();
        }
        if !mirror.iter().any(|word| word == NONE) {
            mirror_the_rest(&mut policy, &volumes);
        }
        review(&policy, &volumes)?;
        *mirror = policy
            .mirrored
            .iter()
            .map(|path| path.display().to_string())
            .collect();
        if mirror.is_empty() {
            mirror.push(NONE.to_owned());
        }
        settings(&policy, &projects)
    }

    /// Returns the treatments that the command line names.
    fn chosen(&self, mirror: &[String]) -> VolumePolicy {
        let named = mirror.iter().filter(|word| *word != NONE);
        VolumePolicy {
            mirrored: named.map(PathBuf::from).collect(),
            has_numeric_ids: true,
            on_volume: Vec::new(),
            shared: self.shared.clone(),
            disposable: self.disposable.clone(),
        }
    }
}

/// Adds every directory without another treatment, except those with the `definitions` of the projects. The
/// standby needs these to prepare its containers.
fn put_on_volume(
    policy: &VolumePolicy,
    volumes: &[&ProjectVolume],
    definitions: &[PathBuf],
    layout: &mut VolumeLayout,
) {
    for volume in volumes {
        let is_directory = matches!(volume.kind, VolumeKind::Directory | VolumeKind::Database);
        let is_undecided = match policy.treatment(volume) {
            Ok(Treatment::Mirrored) => !policy.mirrored.contains(&volume.path),
            treatment => treatment.is_err(),
        };
        let has_definition = definitions.iter().any(|it| it.starts_with(&volume.path));
        if is_directory && is_undecided && !has_definition {
            let mode = if volume.is_only_database() {
                WriteMode::Buffered
            } else {
                WriteMode::Sync
            };
            layout.add_of_container(&volume.path, mode);
        }
    }
}

/// Mirrors every plain directory without another treatment.
fn mirror_the_rest(policy: &mut VolumePolicy, volumes: &[&ProjectVolume]) {
    for volume in volumes {
        if let Err(Untreated::NotMirrored(path)) = policy.treatment(volume) {
            policy.mirrored.retain(|inner| !inner.starts_with(&path));
            policy.mirrored.push(path);
        }
    }
}

/// Tests a project, and returns its volumes.
fn examine(directory: &Path, services: &[String]) -> Result<Vec<ProjectVolume>> {
    ensure!(
        directory.is_absolute() && !directory.is_file(),
        "name the project's directory by its absolute path, as in compose::/srv/shop"
    );
    let project = ComposeProject::new(directory);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    if let Err(error) = runtime.block_on(project.preflight()) {
        if let Some(advice) = advice_for_missing_file(&error)? {
            bail!("{error}\n{advice}");
        }
        return Err(error.into());
    }
    runtime.block_on(project.require_same_name())?;
    proxy::warn_if_missing(&project.published(), services)?;
    if let Some(service) = runtime.block_on(project.service_with_socket())? {
        eprintln!(
            "warning: {} mounts docker.sock. Any container that it starts stays on its node in a failover, and \
             its data are not mirrored.",
            clean(&service, 100)
        );
    }
    Ok(runtime.block_on(project.volumes())?)
}

/// Explains how to replace `docker compose -f`, if Compose has found no file.
fn advice_for_missing_file(error: &ComposeError) -> Result<Option<String>> {
    let ComposeError::InvalidProject { directory, output } = error else {
        return Ok(None);
    };
    if !output.contains("no configuration file") {
        return Ok(None);
    }

    let mut candidates = Vec::new();
    for path in files::list(directory)?.unwrap_or_default() {
        if path
            .extension()
            .is_some_and(|it| it == "yml" || it == "yaml")
        {
            let name = path.file_name().unwrap_or_default();
            candidates.push(clean(&name.to_string_lossy(), 100));
        }
    }
    let file = match &candidates[..] {
        [only] => only,
        _ => "FILE",
    };
    Ok(Some(format!(
        "If you start the project with `-f`, add this line to {}, with `:` between several files: COMPOSE_FILE={file}",
        directory.join(".env").display()
    )))
}

/// Prints the treatments, and fails if a volume has none.
fn review(policy: &VolumePolicy, volumes: &[&ProjectVolume]) -> Result<()> {
    let mut problems = String::new();
    eprintln!("Data of the containers (to change a line, add --shared NAME or --disposable NAME):");

    for volume in volumes {
        let name = clean(&volume.name, 300);
        match policy.treatment(volume) {
            Ok(treatment) => eprintln!("  {treatment:10}  {name}"),
            Err(why) => {
                eprintln!("  {:10}  {name}", "NOT COPIED");
                problems += &format!(
                    "\n  {name} {why}.\n    If you can do without its data, add: --disposable {name}"
                );
            }
        }
    }
    let has_database = volumes.iter().any(|it| {
        policy.treatment(it).is_err()
            && (it.kind == VolumeKind::Database || it.database_file.is_some())
    });
    if has_database && policy.on_volume.is_empty() {
        problems += &format!("\n  {}", volume::ADVICE);
    }
    ensure!(problems.is_empty(), "a failover would lose data:{problems}");
    Ok(())
}

fn settings(policy: &VolumePolicy, projects: &[Vec<ProjectVolume>]) -> Result<Vec<String>> {
    let mut lines = Vec::new();
    if !policy.mirrored.is_empty() {
        let excluded = projects
            .iter()
            .flatten()
            .filter(|volume| {
                policy.mirrors(&volume.path)
                    && matches!(
                        policy.treatment(volume),
                        Ok(Treatment::Shared | Treatment::Disposable)
                    )
            })
            // The standby still needs the directory itself, with its owner.
            .map(|volume| format!("{}/*", volume.path.display()));
        lines.push(format!(
            "mirror: numeric-ids=yes{}",
            list_option("exclude", excluded)?
        ));
    }

    for (index, volumes) in projects.iter().enumerate() {
        let is_used = |word: &&String| volumes.iter().any(|volume| volume.is_named(word));
        let options = list_option("shared", policy.shared.iter().filter(is_used).cloned())?
            + &list_option(
                "disposable",
                policy.disposable.iter().filter(is_used).cloned(),
            )?;
        match index {
            _ if options.is_empty() => {}
            0 => lines.push(format!("compose:{options}")),
            _ => lines.push(format!("compose#{}:{options}", index + 1)),
        }
    }
    Ok(lines)
}

#[cfg(test)]
#[test]
fn file_with_another_name_is_proposed_for_compose_file() -> Result<()> {
    let directory = tempfile::tempdir()?;
    std::fs::write(directory.path().join("production.yml"), "")?;
    let advice_for = |output: &str| {
        advice_for_missing_file(&ComposeError::InvalidProject {
            directory: directory.path().to_owned(),
            output: output.to_owned(),
        })
    };

    let advice = advice_for("no configuration file provided: not found")?;
    assert!(advice.is_some_and(|text| text.ends_with("COMPOSE_FILE=production.yml")));
    assert_eq!(advice_for("yaml: line 3: found a tab")?, None);
    Ok(())
}
