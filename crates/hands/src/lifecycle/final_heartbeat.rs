//! Sends a goodbye on behalf of a crashed heart process once all resources are stopped, so that the
//! peers need not wait for `deadtime`.
//!
//! The goodbye is sent only if no heart process holds its lock. Replaying it later is harmless,
//! because it carries the generation and sequence numbers of the crashed incarnation.

use crate::peer_messages::PeerMessage;
use anyhow::{Context, bail, ensure};
use rustix::fs::{FlockOperation, flock};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, Instant};
use systole_config::LinkConfig;
use systole_host::config_files::keys;
use systole_host::links::LinkSet;
use systole_host::links::background::WakeEvent;
use systole_host::links::resolve::ResolverFallback;
use systole_host::links::serial_line::QueueClass;
use systole_protocol::bridge::StartupMessage;
use systole_sys::udp::OpenPort;
use systole_sys::wait;
use systole_types::Message;
use systole_wire::{MessageStamp, WireSession};

/// The time that the kernel may need to release the lock of a dead process.
const DEAD_WITHIN: Duration = Duration::from_secs(1);
/// The timeout for sending. Links that are slower are skipped.
const SEND_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for opening the links, including name resolution.
const OPEN_WITHIN: Duration = Duration::from_millis(500);
/// The step by which the links' clock is advanced to force a retry. It is longer than the retry
/// interval of a closed link.
const AGAIN_NS: u64 = 3_000_000_000;
/// The polling interval of all waits in this module.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Sends the goodbye on every link that can be opened.
///
/// # Errors
/// Fails if a new heart process is running, the keys cannot be read, or no link opens.
pub async fn send_goodbye(
    startup: StartupMessage,
    messages: Vec<Message>,
    session_id: u64,
) -> anyhow::Result<()> {
    let task = tokio::task::spawn_blocking(move || {
        ensure_heart_is_dead(&startup.run_dir)?;
        // Read the same authkeys file as the crashed heart process. If it has changed since, the
        // peer rejects the goodbye message, which does no harm.
        let keys = keys::of_file(&startup.configuration.directory.join("authkeys"))?;
        let core = &startup.configuration.core;
        send(
            &startup,
            WireSession::new(keys, &core.me, &core.nodes, session_id)
                .for_final_messages(std::process::id()),
            &messages,
        )
    });
    task.await?
}

/// Keeps the unicast ports open for the lifetime of this process. Peers take a closed port as proof
/// that this node runs nothing, so the ports must not close before all resources are stopped.
pub fn hold_ports(startup: &StartupMessage) -> Vec<OpenPort> {
    let port = |link: &LinkConfig| match link {
        LinkConfig::Ucast { port, .. } => Some((*port, false)),
        LinkConfig::Ucast6 { port, .. } => Some((*port, true)),
        _ => None,
    };
    if !startup.configuration.is_unicast_only() {
        return Vec::new();
    }
    let ports: BTreeSet<(u16, bool)> = startup
        .configuration
        .links
        .iter()
        .filter_map(port)
        .collect();
    ports
        .into_iter()
        .filter_map(|(port, ipv6)| OpenPort::hold(port, ipv6).ok())
        .collect()
}

/// Fails if a heart process holds the lock, because only it may then send for this node.
fn ensure_heart_is_dead(run_dir: &Path) -> anyhow::Result<()> {
    let path = run_dir.join("heart.lock");
    let file = std::fs::OpenOptions::new()
        .write(true)
        .open(&path)
        .with_context(|| format!("cannot open {}", path.display()))?;
    let end = Instant::now() + DEAD_WITHIN;
    // The lock is released on return, so a new heart process can take it.
    while flock(&file, FlockOperation::NonBlockingLockExclusive).is_err() {
        if Instant::now() >= end {
            bail!("a new daemon is already running on this node");
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Tries each link until it opens or fails, which includes resolving `ucast` host names.
fn open(links: &mut LinkSet, count: usize) -> anyhow::Result<()> {
    let (mut now, end) = (wait::monotonic_ns(), Instant::now() + OPEN_WITHIN);
    let mut opened = 0;
    let mut failed = BTreeMap::new();
    while opened + failed.len() < count && Instant::now() < end {
        for change in links.open_due(now) {
            match change.open {
                true => opened += 1,
                false => drop(failed.insert(change.link.0, change.why)),
            }
        }
        // Advance the links' clock to skip their retry delay.
        now += AGAIN_NS;
        std::thread::sleep(POLL_INTERVAL);
    }
    let whys: Vec<String> = failed
        .iter()
        .map(|(link, why)| format!("{link}: {why}"))
        .collect();
    ensure!(opened > 0, "cannot open any link ({})", whys.join("; "));
    Ok(())
}

fn send(
    startup: &StartupMessage,
    mut session: WireSession,
    messages: &[Message],
) -> anyhow::Result<()> {
    let wake_event = WakeEvent::new()?;
    let mut links = LinkSet::new(
        &startup.configuration,
        ResolverFallback::Stored(startup.state_dir.clone()),
        wake_event,
    );
    let end = Instant::now() + SEND_TIMEOUT;
    open(&mut links, startup.configuration.links.len())?;
    let now = wait::monotonic_ns();
    let ttl = u32::try_from(startup.configuration.core.nodes.len())
        .unwrap_or(u32::MAX)
        .saturating_add(1);
    let stamp = MessageStamp {
        sent_at_s: (wait::wall_ms() / 1000).max(1),
        load: "0.00 0.00 0.00 1/1 1".into(),
        ttl,
    };
    // Report the crash first, because the goodbye alone looks like a clean stop.
    let died = messages.first().map(|goodbye| Message {
        sequence: None,
        body: PeerMessage::Died.body(),
        ..goodbye.clone()
    });
    let others = startup
        .configuration
        .core
        .nodes
        .iter()
        .filter(|node| **node != startup.configuration.core.me);
    let to_each = died.iter().flat_map(|died| {
        others.clone().map(|to| Message {
            to: Some(to.clone()),
            ..died.clone()
        })
    });
    for message in &to_each.chain(messages.iter().cloned()).collect::<Vec<_>>() {
        let written = session.write(message, &stamp, None, links.has_serial_link())?;
        // Use the ordered queue, not the heartbeat queue, in which a serial link keeps only the
        // newest message.
        links.send(written, QueueClass::Ordered, now);
    }
    while !links.is_flushed() && Instant::now() < end {
        std::thread::sleep(POLL_INTERVAL);
        links.flush_all(wait::monotonic_ns());
    }
    Ok(())
}
