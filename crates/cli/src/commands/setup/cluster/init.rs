//! `systole init`: creates a cluster on its first node.

mod compose;
mod data;
mod network;
mod proxy;
mod route;
mod site;
mod template;
mod volume;

use super::distance;
use super::files::ClusterFiles;
use super::installation::{self, unchanged};
use super::invitation::Invitation;
use super::invite;
use super::record::request_hash;
use super::steps::{REPLICA_STEPS, SetupPlan};
use super::units;
use crate::commands::plan::attachments::Attachments;
use crate::commands::plan::consent::{ChangeOutcome, ConsentArgs, ask};
use crate::commands::plan::{ChangeKind, NodePlan, Overrides};
use crate::commands::setup::keys::KeyType;
use crate::commands::setup::replica;
use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use data::DataArgs;
use network::ServiceAddress;
use route::RoutedCluster;
use site::SiteFinder;
use std::io::{IsTerminal, stdin};
use std::net::IpAddr;
use std::path::Path;
use std::process::ExitCode;
use systole_config::{AddressSpec, Configuration, WitnessConfig, find_node};
use systole_host::links::resolve;
use systole_host::machine::host_facts::{self, interfaces};
use systole_host::machine::keepalived::{self, KeepalivedProblem};
use systole_host::machine::manager::ServiceManager;
use systole_host::paths::Paths;
use systole_types::NodeName;
use template::NewCluster;

const USAGE: &str =
    "name the peer and the service address, for example: systole init beta 192.168.1.236 apache2";

/// Arguments of `systole init`.
#[derive(Debug, Clone, Args)]
pub struct InitArgs {
    /// The host name of the other node; for three nodes, two names with a comma between them
    #[arg(value_name = "PEER")]
    peer: Option<String>,
    /// A free or additional IP address for the service; ADDRESS/PREFIX/INTERFACE overrides the detected subnet.
    /// With --route, a floating IP or DNS names
    #[arg(value_name = "ADDRESS")]
    address: Option<String>,
    /// The systemd units or other resources that move with the address, in start order
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    #[command(flatten)]
    data: DataArgs,
    /// A witness, as in ha.cf: "NAME ADDRESS" of a third machine, or a store such as
    /// ssh:USER@HOST/DIRECTORY
    #[arg(long, value_name = "WITNESS")]
    witness: Option<String>,
    /// Send heartbeats to this address instead of broadcasting them; repeat it for each link and
    /// peer
    #[arg(long, value_name = "IP")]
    peer_address: Vec<IpAddr>,
    /// How clients reach nodes without a shared network, as in `#@ route=`, such as "cloudflare
    /// token=@/FILE"; or "arp" if the address does move by ARP
    #[arg(long, value_name = "ROUTE")]
    route: Option<String>,
    /// The UDP port for heartbeats; each cluster in a network needs its own
    #[arg(long, value_name = "PORT", default_value_t = 694, value_parser = clap::value_parser!(u16).range(1..))]
    port: u16,
    /// Continue even if another machine answers for the address or a service fails its preflight
    /// check
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    consent: ConsentArgs,
}

impl InitArgs {
    /// Returns the arguments that decide the files. Later versions must return the same text for
    /// them, or they would not recognise a repeated command.
    fn request(&self) -> String {
        let mut words: Vec<String> = self.peer.iter().chain(&self.address).cloned().collect();
        words.extend_from_slice(&self.services);
        words.extend(self.data.options());
        words.extend(self.witness.clone());
        words.extend(self.peer_address.iter().map(IpAddr::to_string));
        words.push(self.port.to_string());
        words.extend(self.route.clone());
        words.join("\n")
    }

    fn client_route(&self) -> Option<&str> {
        self.route.as_deref().filter(|route| *route != route::ARP)
    }

    /// Turns all addresses of a list but the first into resources of the group.
    fn split_addresses(&mut self) {
        let words = self.address.iter().flat_map(|list| list.split(','));
        let words: Vec<String> = words.map(str::to_owned).collect();
        let is_address = |word: &String| AddressSpec::parse(std::slice::from_ref(word)).is_ok();
        if let [first, others @ ..] = &words[..]
            && words.iter().all(is_address)
        {
            self.address = Some(first.clone());
            self.services = [others, &self.services[..]].concat();
        }
    }

    /// Refuses an address of keepalived before the plan does, whose advice to stop that would take the site down.
    fn refer_to_import(&self) -> Result<()> {
        if self.force {
            return Ok(());
        }
        let mut addresses = Vec::new();
        for word in self.address.iter().chain(&self.services) {
            addresses.extend(AddressSpec::parse(std::slice::from_ref(word)).map(|spec| spec.ip));
        }

        for problem in keepalived::problems(&addresses) {
            if let KeepalivedProblem::SharedAddress(shared) = problem {
                bail!(
                    "keepalived is running and also manages {} ({}). Stopping it would interrupt the service, so \
                     convert the pair instead: systole import keepalived /etc/keepalived/keepalived.conf",
                    shared.address,
                    shared.location
                );
            }
        }
        Ok(())
    }

    /// Asks how clients reach the nodes, if the address cannot move by ARP. Warns if that only seems so.
    fn require_route(&mut self) -> Result<()> {
        let (Some(target), None, false) = (&self.address, &self.route, self.force) else {
            return Ok(());
        };
        let interfaces = interfaces::list_stable().context("cannot list the network interfaces")?;
        let Some(reason) = route::reason_for_route(target, &self.peer_address, &interfaces) else {
            return Ok(());
        };

        let problem = format!("{reason}, so clients cannot follow a failover by ARP");
        if ServiceAddress::locate(target, &interfaces).is_ok() {
            eprintln!(
                "warning: {problem}. If so, run `systole leave`, and repeat this command with --route \"ROUTE\":{}",
                route::CHOICES
            );
            return Ok(());
        }

        ensure!(
            stdin().is_terminal(),
            "{problem}. If that is no mistake, add --route \"ROUTE\" with one of:{}",
            route::CHOICES
        );
        eprintln!("{problem}. The choices are:{}", route::CHOICES);
        self.route = Some(ask("How do clients reach the active node")?);
        Ok(())
    }

    /// Offers to replicate the database and files of this machine, or names the options if there is
    /// nobody to ask.
    fn offer_replication(&mut self) -> Result<()> {
        self.data.plan_volumes(&self.services)?;

        // Replication needs exactly two nodes.
        if self.peer.as_ref().is_none_or(|peers| peers.contains(',')) {
            return Ok(());
        }
        let found = self
            .data
            .undecided(&self.services, &SiteFinder(Path::new("/")));
        if let Some(advice) = found.advice() {
            eprintln!("note: {advice}");
        }
        if stdin().is_terminal() {
            return self.data.offer(found, ask);
        }
        let options = found.options().join(" ");
        ensure!(
            options.is_empty(),
            "this machine has data that the other node would lack after a failover.\n  To replicate them, add: \
             {options}\n  To go without, add: --database none --mirror none\n  {}",
            volume::ADVICE
        );
        Ok(())
    }

    /// Makes sure that replication and routed heartbeats can connect to the peer. Broadcast heartbeats alone need no
    /// address.
    fn require_peer_address(&mut self) -> Result<()> {
        let Some(peer) = &self.peer else {
            return Ok(());
        };
        let (data, _) = self
            .data
            .arrange(&self.services, &SiteFinder(Path::new("/")))?;
        if data.is_empty() && self.client_route().is_none() || !self.peer_address.is_empty() {
            return Ok(());
        }
        let purpose = if data.is_empty() {
            "routing"
        } else {
            "replication"
        };
        // The addresses go into ha.cf even if the name resolves, because the peer may be unable to
        // resolve this node's.
        let mut known = resolve::addresses(peer)
            .into_iter()
            .find(|address| !address.is_loopback());
        while known.is_none() && stdin().is_terminal() {
            known = ask(&format!("IP address of {peer} itself, for the {purpose}"))?
                .parse()
                .ok();
        }
        let missing =
            || format!("{purpose} needs the IP address of {peer}; add: --peer-address IP");
        self.peer_address.push(known.with_context(missing)?);
        Ok(())
    }

    /// Asks for the peer, address, services and witness, unless the command line names the
    /// services.
    fn ask_for_missing(&mut self) -> Result<()> {
        if !self.services.is_empty() {
            return Ok(());
        }
        if self.peer.is_none() {
            self.peer = Some(ask("Host name of the other node (`uname -n` there)")?);
        }
        if self.address.is_none() {
            self.address = Some(ask("Service address (a free IP address in this network)")?);
        }
        let services =
            ask("Services that move with the address, such as apache2 (Enter for none)")?;
        self.services = services.split_whitespace().map(str::to_owned).collect();
        if self.witness.is_none() {
            let witness = ask(
                "Witness, as NAME ADDRESS, ssh:USER@HOST/DIRECTORY or dir:/NAS/DIRECTORY (Enter for none)",
            )?;
            self.witness = Some(witness).filter(|witness| !witness.is_empty());
        }
        Ok(())
    }
}

/// Runs `systole init`.
pub fn run(arguments: &InitArgs, paths: &Paths) -> ExitCode {
    arguments.consent.finish(init(arguments, paths))
}

fn init(arguments: &InitArgs, paths: &Paths) -> Result<ChangeOutcome> {
    let mut plan = SetupPlan::new(ChangeKind::Init, paths)?;
    let (node, invitation) = make_plan(&mut plan, arguments.clone()).map_err(unchanged)?;

    let state = if plan.has_run() {
        "This node is set up already."
    } else if invitation.attachments.awaits_replica {
        REPLICA_STEPS
    } else {
        "Running services keep running. The service address comes up at the latest when the peer joins."
    };
    let instructions = invite::instructions(&other_machines(&node.configuration));
    let mut outcome = installation::carry_out(&plan, arguments.consent, || {
        Ok(format!("{state}\n\n{instructions}"))
    })?;

    if !arguments.consent.dry_run {
        outcome.invitation = Some(invitation.encode());
    }
    Ok(outcome)
}

fn make_plan(plan: &mut SetupPlan<'_>, mut arguments: InitArgs) -> Result<(NodePlan, Invitation)> {
    let paths = plan.paths;
    if stdin().is_terminal() && paths.missing_configuration().is_some() {
        arguments.ask_for_missing()?;
    }
    plan.request = Some(request_hash(arguments.request().as_bytes()));

    let (files, force) = match plan.files_of_earlier_run() {
        // These files have passed the plan, and the peer may be serving their address.
        Some(files) => (files, true),
        None => (new_files(plan, &mut arguments)?, arguments.force),
    };
    let sources = files.sources(&paths.config());
    let node = NodePlan::make(plan.kind, paths, &sources, Overrides::of_force(force))?;
    let volumes = replica::plan::describe(&node.configuration, paths)?;
    node.print_warnings();
    plan.set_up_node(&node, &files)?;

    let attachments = Attachments {
        awaits_replica: plan.awaits_replica(&node.configuration),
        volumes,
        ..Attachments::collect(&node.configuration, &sources)?
    };
    let invitation = Invitation {
        sender: node.configuration.core.me.clone(),
        online_peers: Vec::new(),
        files,
        attachments,
    };
    Ok((node, invitation))
}

fn new_files(plan: &SetupPlan<'_>, arguments: &mut InitArgs) -> Result<ClusterFiles> {
    let directory = plan.paths.config();
    let was_interrupted = plan.record.request == plan.request;
    ensure!(
        was_interrupted || plan.paths.missing_configuration().is_some(),
        "a configuration already exists in {}, and did not come from this command line. To add a machine, run \
         `systole invite`. To change it, edit it and run `systole apply`. To start again, first run: systole leave",
        directory.display()
    );
    ensure!(
        !plan.daemon_runs(),
        "systoled is running with another configuration; stop it first"
    );

    arguments.address = arguments.address.as_deref().map(route::ascii_target);
    if plan.manager == ServiceManager::Systemd {
        for service in &mut arguments.services {
            units::replace_alias(service)?;
        }
    }
    arguments.split_addresses();
    arguments.refer_to_import()?;
    arguments.require_route()?;
    arguments.offer_replication()?;
    arguments.require_peer_address()?;
    let cluster = describe(arguments, plan.paths)?;
    let files = cluster.files(KeyType::Sealed.new_file()?)?;
    files.refuse_different_in(&directory)?;

    eprintln!(
        "Group: {}\nLinks: {}",
        cluster.group(),
        cluster.links.join(", ")
    );
    if let Some(reason) = cluster.long_timers {
        eprintln!("Timers: deadtime 10 s, because {reason}");
    }
    Ok(files)
}

fn describe(arguments: &InitArgs, paths: &Paths) -> Result<NewCluster> {
    let host = host_facts::host_name_facts(&paths.config());
    let home = node_name(host.nodeinfo.as_ref().unwrap_or(&host.uname))?;
    let peers = parse_peers(arguments.peer.as_ref().context(USAGE)?, &home)?;
    let interfaces = interfaces::list_stable().context("cannot list the network interfaces")?;
    let target = arguments.address.as_ref().context(USAGE)?;
    ensure!(
        !target.contains('*'),
        "a wildcard cannot be moved; make it a CNAME of a plain name, and give that name"
    );
    let (address, settings, public) = match arguments.client_route() {
        Some(route) => {
            ensure!(
                arguments.witness.is_some() || peers.len() > 1,
                "a route needs a witness, or both nodes would take it during a partition; add --witness"
            );
            let routed = RoutedCluster {
                route,
                target,
                home: &home,
                peers: &peers,
                peer_addresses: &arguments.peer_address,
                interfaces: &interfaces,
            };
            let public = routed.own_public_addresses();
            (routed.address()?, routed.settings()?, public?)
        }
        None => (
            Some(ServiceAddress::locate(target, &interfaces)?),
            Vec::new(),
            Vec::new(),
        ),
    };
    if let Some(address) = &address {
        address.require_static()?;
    }
    ensure!(
        arguments.peer_address.is_empty() || arguments.peer_address.len() >= peers.len(),
        "give a --peer-address for each peer"
    );
    let (data, mut services) = arguments
        .data
        .arrange(&arguments.services, &SiteFinder(Path::new("/")))?;
    for service in &mut services {
        let has_route = arguments.client_route().is_some();
        if let Some(further) = ServiceAddress::further(service, has_route, &interfaces) {
            *service = format!("IPaddr2::{further}");
        }
    }
    Ok(NewCluster {
        links: network::link_lines(
            address.as_ref(),
            &arguments.peer_address,
            &public,
            &interfaces,
        )?,
        long_timers: distance::survey(&arguments.peer_address, &interfaces),
        home,
        peers,
        address,
        port: arguments.port,
        data,
        services,
        settings: [settings, arguments.data.settings.clone()].concat(),
        witness: arguments.witness.clone(),
    })
}

fn node_name(name: &str) -> Result<NodeName> {
    NodeName::new(name.trim()).with_context(|| format!("{name:?} is not a valid node name"))
}

fn parse_peers(names: &str, local: &NodeName) -> Result<Vec<NodeName>> {
    let mut nodes = vec![local.clone()];
    for name in names.split(',').map(str::trim) {
        ensure!(
            name.parse::<IpAddr>().is_err(),
            "{name} is an address, but the first argument is the peer's host name, as `uname -n` prints it there"
        );
        ensure!(
            find_node(&nodes, name).is_none(),
            "two nodes cannot have the same host name, {name}; rename one with: hostnamectl set-hostname NAME"
        );
        nodes.push(node_name(name)?);
    }
    Ok(nodes.split_off(1))
}

fn other_machines(configuration: &Configuration) -> String {
    let core = &configuration.core;
    let peers = core.nodes.iter().filter(|node| **node != core.me);
    let mut names: Vec<&str> = peers.map(NodeName::as_str).collect();
    if let Some(WitnessConfig::Machine { name, .. }) = &configuration.witness {
        names.push(name.as_str());
    }
    names.join(" and ")
}

#[cfg(test)]
mod tests;
