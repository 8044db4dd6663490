//! `systole join`: makes this machine a node or the witness of the cluster in an invitation.

use super::installation::{self, unchanged};
use super::invitation::Invitation;
use super::record::request_hash;
use super::steps::{REPLICA_STEPS, SetupPlan};
use super::{contact, distance, input};
use crate::commands::check::render;
use crate::commands::output;
use crate::commands::plan::consent::{ChangeOutcome, ConsentArgs};
use crate::commands::plan::{ChangeKind, NodePlan, Overrides, scripts};
use crate::commands::setup::replica;
use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::Args;
use std::process::ExitCode;
use std::time::Duration;
use systole_config::{ConfigSources, HostFacts, WitnessedCluster, find_node, read};
use systole_host::machine::host_facts;
use systole_host::paths::Paths;
use systole_types::NodeName;

/// Arguments of `systole join`.
#[derive(Debug, Args)]
pub struct JoinArgs {
    /// How long to wait for heartbeats; a node waits at most two thirds of initdead
    #[arg(long, value_name = "SECONDS", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    wait: u32,
    /// Continue even if an interface is missing or a service fails its preflight check
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    consent: ConsentArgs,
    /// Taken only to be refused, because the usual error would print the key
    #[arg(hide = true)]
    line: Vec<String>,
}

impl JoinArgs {
    fn timeout(&self) -> Duration {
        Duration::from_secs(self.wait.into())
    }
}

/// What this machine becomes.
enum Member {
    Node(Box<NodePlan>),
    /// A node whose daemon starts after the replica setup.
    Replica,
    Witness(Box<WitnessedCluster>),
}

/// Runs `systole join`.
pub fn run(arguments: &JoinArgs, paths: &Paths) -> ExitCode {
    if !arguments.line.is_empty() {
        const USAGE_ERROR: u8 = 2;
        let why = "the invitation is not an argument, because other users could see its key. Run `systole join` \
                   alone, and then paste it. Delete it from your shell's history too.";
        return output::fail(USAGE_ERROR, why);
    }
    arguments.consent.finish(join(arguments, paths))
}

fn join(arguments: &JoinArgs, paths: &Paths) -> Result<ChangeOutcome> {
    let mut plan = SetupPlan::new(ChangeKind::Join, paths)?;
    let invitation = read_invitation().map_err(unchanged)?;
    let member = make_plan(&mut plan, &invitation, arguments).map_err(unchanged)?;

    installation::carry_out(&plan, arguments.consent, || match &member {
        Member::Node(node) => {
            let local = &node.configuration.core.me;
            let peers: Vec<_> = invitation
                .running_nodes()
                .filter(|it| *it != local)
                .collect();
            contact::wait_as_node(&node.configuration, &peers, paths, arguments.timeout())
        }
        Member::Replica => Ok(REPLICA_STEPS.to_owned()),
        Member::Witness(cluster) if invitation.attachments.awaits_replica => Ok(format!(
            "{} has joined as the witness. The nodes test it in `systole replica setup --start`.",
            cluster.name
        )),
        Member::Witness(cluster) => {
            contact::wait_as_witness(cluster, &invitation, paths, arguments.timeout())
        }
    })
}

fn read_invitation() -> Result<Invitation> {
    let text = input::read_invitation().context("cannot read the invitation")?;
    Invitation::parse(&text).map_err(|error| {
        anyhow!("{error}. Copy the whole line; `systole invite` on a node prints it again.")
    })
}

fn make_plan(
    plan: &mut SetupPlan<'_>,
    invitation: &Invitation,
    arguments: &JoinArgs,
) -> Result<Member> {
    let paths = plan.paths;
    let directory = paths.config();
    let sources = invitation.files.sources(&directory);
    let host = host_facts::host_name_facts(&directory);
    let is_repeated = paths.missing_configuration().is_none();
    ensure!(
        is_repeated || !plan.daemon_runs(),
        "systoled is running with another configuration; stop it first"
    );

    if WitnessedCluster::names_this_host(&sources, &host) {
        let cluster = WitnessedCluster::read(&sources, 0)
            .map_err(|errors| anyhow!(errors.iter().map(render).collect::<Vec<_>>().join("\n")))?;
        let installed = WitnessedCluster::read(&host_facts::sources(paths), 0);
        // `systole apply` does not update a witness, which needs only a part of ha.cf.
        if !installed.is_ok_and(|installed| installed == cluster) {
            invitation.files.refuse_different_in(&directory)?;
        }
        let [ha_cf, _, authkeys] = invitation.files.named();
        plan.write(&[ha_cf, authkeys])?;
        plan.start_daemon()?;
        return Ok(Member::Witness(Box::new(cluster)));
    }

    let attachments = &invitation.attachments;
    let mut files = invitation.files.clone();
    files.ha_cf.text = attachments.localise(&files.ha_cf.text)?;
    // The hash is not secret, so it leaves the key out.
    plan.request = Some(request_hash(
        &[&files.ha_cf.text[..], &files.haresources.text].concat(),
    ));
    if let Some(installed) = plan
        .files_of_earlier_run()
        .filter(|it| it.authkeys == files.authkeys)
    {
        files = installed;
    }
    files.refuse_different_in(&directory)?;
    check_host_name(invitation, &sources, &host, is_repeated)?;

    plan.write_scripts(&attachments.scripts)?;
    let node = scripts::with_missing(&attachments.scripts, &directory, || {
        let node = NodePlan::make(
            plan.kind,
            paths,
            &files.sources(&directory),
            Overrides::of_force(arguments.force),
        )?;
        replica::plan::require(&node.configuration, &attachments.volumes)?;
        plan.set_up_node(&node, &files)?;
        Ok(node)
    })?;
    node.print_warnings();

    let interfaces =
        host_facts::interfaces::list_stable().context("cannot list the network interfaces")?;
    if plan.awaits_replica(&node.configuration) {
        distance::check_timers(&node.configuration, None, &interfaces);
        return Ok(Member::Replica);
    }
    if !plan.daemon_runs() {
        let peer = contact::expect_heartbeats(&node, &invitation.sender, arguments.timeout())?;
        distance::check_timers(&node.configuration, peer.address, &interfaces);
    }
    Ok(Member::Node(Box::new(node)))
}

/// Checks that the cluster expects this host, and that no running node has its name.
fn check_host_name(
    invitation: &Invitation,
    sources: &ConfigSources,
    host: &HostFacts,
    is_repeated: bool,
) -> Result<()> {
    let name = host.nodeinfo.as_ref().unwrap_or(&host.uname).trim();
    let running: Vec<NodeName> = invitation.running_nodes().cloned().collect();
    if find_node(&running, name).is_some_and(|node| *node == invitation.sender || !is_repeated) {
        bail!(
            "this machine has the same host name as the node {name}, which was running when the line was printed.\n  \
             If this is another machine, rename it: hostnamectl set-hostname NAME\n  \
             If you have reinstalled {name}, get a new line on its peer: systole invite"
        );
    }
    ensure!(
        !read(sources, host)
            .diagnostics
            .iter()
            .any(|diagnostic| diagnostic.code == "own-node-missing"),
        "the cluster has no node or witness called {name}, which is this machine's host name.\n  \
         Either use a name from ha.cf on {}: hostnamectl set-hostname NAME\n  \
         or, if the name there is mistyped, replace it with {name} in ha.cf, run `systole reload`, and get a new \
         line with `systole invite`.",
        invitation.sender
    );
    Ok(())
}
