//! Adapts the received files to this node, and makes its plan for them.

use super::files::{ConfigFile, FileChange};
use super::install::Installation;
use super::transaction::Upload;
use crate::commands::operate::restart;
use crate::commands::plan::attachments::Attachments;
use crate::commands::plan::scripts::{self, Script, ScriptState};
use crate::commands::plan::{ChangeKind, NodePlan, Overrides};
use anyhow::{Context, anyhow, ensure};
use serde::de::DeserializeOwned;
use similar::{ChangeTag, TextDiff};
use std::time::Duration;
use systole_config::{ConfigSources, adapt_ha_cf, plain_text, redact_line, shared_fingerprint};
use systole_host::machine::manager::ServiceManager;
use systole_host::machine::{host_facts, running};
use systole_host::paths::Paths;
use systole_host::state::revisions::Revisions;
use systole_host::state::{DiskDirectory, StateDisk, accepted};
use systole_protocol::apply::ApplyOptions;

/// After this time, a longer difference than the shortest one is good enough.
const DIFF_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns what to install, or `None` if the node is up to date.
pub fn prepare(
    paths: &Paths,
    upload: Upload,
    options: ApplyOptions,
    report: &mut Vec<String>,
) -> anyhow::Result<Option<Installation>> {
    let attachments: Attachments = decode(&upload.attachments)?;
    let sender_revisions: Revisions = decode(&upload.revisions)?;
    let files = file_changes(paths, upload, &attachments, options, report)?;
    let scripts = script_changes(paths, attachments.scripts, options, report)?;
    if !files.iter().any(FileChange::is_needed) && scripts.is_empty() {
        report.push("no changes".into());
        return Ok(None);
    }
    for change in &files {
        let name = change.file.name;
        report.extend(difference(name, &change.file.running, &change.text));
        if change.replaces_edit() {
            ensure!(
                options.overwrite,
                "{name} has an unapplied edit on this node; to replace it, add --overwrite"
            );
            report.push(format!(
                "the unapplied edit of {name} will be saved as {name}.edited-NUMBER"
            ));
        }
    }
    if !options.allow_outdated {
        ensure_base_is_current(paths, &files, &sender_revisions)?;
    }

    let plan = scripts::with_missing(&scripts, &paths.config(), || {
        NodePlan::make(
            ChangeKind::Apply,
            paths,
            &sources(paths, &files),
            Overrides {
                force: options.force,
                allow_empty: options.allow_empty,
            },
        )
    })?;
    let work = &plan.changes;
    report.extend_from_slice(&plan.warnings);
    report.extend_from_slice(&work.lines);
    if !options.restart
        && !work.interrupts.is_empty()
        && !restart::is_standby_for(&work.interrupts, paths)
    {
        let advice = "a running service would be restarted; to allow it, add --restart";
        ensure!(options.dry_run, advice);
        report.push(format!("warning: {advice}"));
    }
    ensure_node_can_reload(paths)?;
    let files = files.into_iter().filter(FileChange::is_needed).collect();
    let installation = Installation::new(paths.clone(), files, scripts, options, plan)?;
    for unit in &installation.running_units {
        report.push(format!(
            "{unit} already runs here, and will be stopped unless its group is active here"
        ));
    }
    Ok(Some(installation))
}

/// Decodes an upload that version 0.4 omits.
fn decode<T: DeserializeOwned + Default>(json: &[u8]) -> anyhow::Result<T> {
    if json.is_empty() {
        return Ok(T::default());
    }
    serde_json::from_slice(json)
        .context("cannot decode the request; check that all nodes run the same version")
}

fn ensure_base_is_current(
    paths: &Paths,
    [ha_cf, haresources]: &[FileChange; 2],
    sender: &Revisions,
) -> anyhow::Result<()> {
    let running = shared_fingerprint(&ha_cf.file.running, &haresources.file.running);
    let loses_nothing = running == shared_fingerprint(&ha_cf.text, &haresources.text);
    ensure!(
        loses_nothing || !sender.lacks_changes_of(&Revisions::read(&paths.state_dir)?),
        "your files are based on an outdated configuration, and would undo a change that was made on this node. \
         To keep that change, run `systole apply` on this node first. To discard it, add --allow-outdated"
    );
    Ok(())
}

/// Returns the scripts to install. One that differs may have been adapted to this node on purpose.
fn script_changes(
    paths: &Paths,
    received: Vec<Script>,
    options: ApplyOptions,
    report: &mut Vec<String>,
) -> anyhow::Result<Vec<Script>> {
    let directory = paths.config();
    let mut scripts = Vec::new();
    for script in received {
        let path = script.path(&directory).display().to_string();
        match script.state(&directory)? {
            ScriptState::Same => continue,
            ScriptState::Missing => report.push(format!("{path} will be created")),
            ScriptState::Different if options.replace_scripts => {
                report.push(format!("{path} will be replaced"))
            }
            ScriptState::Different => {
                report.push(format!(
                    "warning: keeps its own, different {path}; to replace it, add --replace-scripts"
                ));
                continue;
            }
        }
        scripts.push(script);
    }
    Ok(scripts)
}

fn file_changes(
    paths: &Paths,
    upload: Upload,
    attachments: &Attachments,
    options: ApplyOptions,
    report: &mut Vec<String>,
) -> anyhow::Result<[FileChange; 2]> {
    let ha_cf = ConfigFile::read(paths, "ha.cf")?;
    let haresources = ConfigFile::read(paths, "haresources")?;
    let mut text = attachments.localise(&upload.ha_cf)?;
    if !options.overwrite {
        let base = attachments.localise(&upload.base_ha_cf)?;
        let adapted = adapt_ha_cf(&base, &text, &ha_cf.running).map_err(|conflict| {
            anyhow!(
                "{conflict}. Edit ha.cf and run `systole reload` on each node, or add --overwrite if the new \
                 lines suit all nodes"
            )
        })?;
        report.extend(
            adapted
                .kept
                .iter()
                .map(|directive| format!("keeps its own `{directive}` lines")),
        );
        text = adapted.text;
    }
    Ok([
        FileChange {
            file: ha_cf,
            text,
            sender_mode: options.ha_cf_mode,
        },
        FileChange {
            file: haresources,
            text: upload.haresources,
            sender_mode: options.haresources_mode,
        },
    ])
}

/// Returns the new files as if they were installed, beside this node's keys.
fn sources(paths: &Paths, files: &[FileChange; 2]) -> ConfigSources {
    let mut sources = host_facts::sources(paths);
    for (source, change) in [&mut sources.ha_cf, &mut sources.haresources]
        .into_iter()
        .zip(files)
    {
        if let Ok(source) = source {
            source.text = change.text.clone().into();
            source.mode = change.mode();
        }
    }
    sources
}

fn ensure_node_can_reload(paths: &Paths) -> anyhow::Result<()> {
    let pid = running::pid(&paths.run_dir).context("systoled is not running")?;
    ensure!(
        ServiceManager::of(pid).is_some(),
        "no service manager runs systoled, so it would not restart after a reload. Start it with systemd or \
         OpenRC first"
    );
    ensure!(
        !running::changed_files(paths, pid).contains(&"authkeys"),
        "authkeys has an unapplied edit, and `systole apply` does not handle keys. Undo the edit, or first run \
         on that node: systole reload"
    );
    for directory in [paths.config(), accepted::directory(&paths.state_dir)] {
        DiskDirectory::new(&directory)
            .has_room()
            .with_context(|| format!("cannot write to {}", directory.display()))?;
    }
    Ok(())
}

/// Lists the removed and added lines, without secrets.
fn difference(name: &str, old: &[u8], new: &[u8]) -> Vec<String> {
    let [old, new] = [old, new].map(|text| plain_text(text).unwrap_or_default());
    let diff = TextDiff::configure()
        .timeout(DIFF_TIMEOUT)
        .diff_lines(old.as_str(), new.as_str());
    let changed = diff
        .iter_all_changes()
        .filter(|change| change.tag() != ChangeTag::Equal);
    changed
        .map(|change| {
            format!(
                "{} {name}: {}",
                change.tag(),
                redact_line(change.value().trim_end())
            )
        })
        .collect()
}

#[cfg(test)]
#[test]
fn difference_shows_changed_lines_without_secrets() {
    let new = "node a b\ndeadtime 9\n#@ fence a http password=hush\n#@ notify root https://chat/hush\na db::token=hush\n";
    let lines = difference("ha.cf", b"node a b\ndeadtime 5\n", new.as_bytes());
    assert_eq!(
        lines[..3],
        [
            "- ha.cf: deadtime 5",
            "+ ha.cf: deadtime 9",
            "+ ha.cf: #@ fence a http ***"
        ]
    );
    assert!(
        lines.len() == 5 && !lines.concat().contains("hush"),
        "{lines:?}"
    );
}
