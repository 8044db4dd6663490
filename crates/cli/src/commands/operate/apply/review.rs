//! The first half of `systole apply`: reserves all nodes, and collects their plans.

use super::files::ConfigFile;
use super::nodes::Participants;
use crate::commands::plan::attachments::Attachments;
use crate::commands::plan::consent::ConsentArgs;
use anyhow::{Result, bail};
use systole_config::Configuration;
use systole_hands::runner::state_file;
use systole_host::machine::host_facts;
use systole_host::paths::Paths;
use systole_host::state::revisions::Revisions;
use systole_protocol::apply::{ApplyOptions, ApplyPhase, ApplyStep, UploadedFile};
use systole_protocol::text::clean;
use systole_types::{ClusterStatus, GroupId, NodeName, NodeState};

/// A change that every node has accepted.
#[derive(Debug, Default)]
pub struct ClusterPlan {
    /// The nodes that change, in the order of installation.
    pub nodes: Vec<NodeName>,
    /// The nodes' reports.
    pub lines: Vec<String>,
    pub new_groups: Vec<GroupId>,
}

impl ClusterPlan {
    /// Sends this node's files to all nodes, and prints what each would change.
    pub fn collect(
        participants: &mut Participants<'_>,
        options: ApplyOptions,
        consent: ConsentArgs,
        paths: &Paths,
        status: &ClusterStatus,
    ) -> Result<ClusterPlan> {
        // Read the files first: reserving a node may roll back an interrupted change.
        let ha_cf = ConfigFile::read(paths, "ha.cf")?;
        let haresources = ConfigFile::read(paths, "haresources")?;
        let (sources, facts) = host_facts::gather(paths);
        // The local participant reports any errors.
        let configuration = systole_config::read(&sources, &facts).configuration;
        let attachments = match &configuration {
            Some(configuration) => Attachments::collect(configuration, &sources)?,
            None => Attachments::default(),
        };

        let nodes = members(status, configuration.as_ref())?;
        nodes.iter().try_for_each(|node| participants.begin(node))?;
        let base = ConfigFile::read(paths, "ha.cf")?.running;
        let revisions = Revisions::read(&paths.state_dir)?;
        let options = ApplyOptions {
            ha_cf_mode: ha_cf.effective_mode(),
            haresources_mode: haresources.effective_mode(),
            ..options
        };

        let mut plan = ClusterPlan::default();
        for node in nodes {
            participants.upload(node, UploadedFile::BaseHaCf, &base)?;
            participants.upload(node, UploadedFile::HaCf, &ha_cf.on_disk)?;
            participants.upload(node, UploadedFile::Haresources, &haresources.on_disk)?;
            participants.offer(node, UploadedFile::Revisions, &revisions)?;
            if !participants.offer(node, UploadedFile::Attachments, &attachments)? {
                for script in &attachments.scripts {
                    let path = script.path(&paths.config());
                    eprintln!(
                        "note: copy {} to {node} yourself; a daemon of version 0.4 carries no scripts.",
                        path.display()
                    );
                }
            }

            let phase = participants.run(node, &ApplyStep::Check(options))?;
            let lines = report_lines(node, &participants.report(node)?);
            consent.print(&lines.join("\n"));
            plan.lines.extend(lines);
            match phase {
                ApplyPhase::Checked => plan.nodes.push(node.clone()),
                ApplyPhase::UpToDate => {}
                _ => bail!(
                    "the check failed on {node}. Fix the problems above, then run `systole apply` again"
                ),
            }
        }

        // Standbys go first, so that a bad configuration fails where no service runs.
        let groups = &status.groups;
        plan.nodes.sort_by_key(|node| {
            groups
                .iter()
                .filter(|it| it.active_nodes.contains(node))
                .count()
        });
        if let (Some(after), Some(before)) =
            (configuration, state_file::saved_groups(&paths.run_dir)?)
        {
            let new = after
                .groups
                .iter()
                .filter(|group| group.earlier(&before, &after.groups).is_none());
            plan.new_groups = new.map(|group| group.id).collect();
        }
        Ok(plan)
    }
}

/// Returns the nodes that get the files. This node goes first, because it can explain a missing
/// encrypted key, whereas a peer would just not answer.
fn members<'a>(
    status: &'a ClusterStatus,
    after: Option<&Configuration>,
) -> Result<Vec<&'a NodeName>> {
    let mut nodes = vec![&status.node];
    let Some(after) = after else {
        return Ok(nodes);
    };

    for peer in status.nodes.iter().filter(|node| !node.me) {
        let name = &peer.name;
        let is_up = peer.state != NodeState::Dead && peer.systole.is_some();
        match (after.core.nodes.contains(name), is_up) {
            (true, true) => nodes.push(name),
            (false, false) => {}
            (true, false) => bail!(
                "{name} is dead or unreachable. Run `systole apply` again when it is back. To change only this \
                 node now, run `systole reload`"
            ),
            (false, true) => bail!(
                "the new ha.cf removes {name}, which is still running. First run there: systole leave"
            ),
        }
    }
    Ok(nodes)
}

/// Formats a node's report for the terminal.
pub fn report_lines(node: &NodeName, report: &str) -> Vec<String> {
    let lines = report
        .lines()
        .map(|line| format!("  {}", clean(line, 4000)));
    std::iter::once(format!("{node}:")).chain(lines).collect()
}
