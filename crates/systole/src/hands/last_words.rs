//! Says heart's last words when it has died and everything is released, so that the other nodes need not wait for their
//! dead time. Not here: what they are (heart leaves them), whether everything is released (mod.rs).
//!
//! Nobody says them while any heart lives: the lock of heart is the proof. A recording of them is worth nothing later:
//! they bear the life and the numbers of the heart that died, and the next one begins a new life.

use crate::bridge::Begin;
use crate::files::keys;
use crate::hands::asides::Aside;
use crate::media::Media;
use crate::media::background::Bell;
use crate::media::resolve::Fallback;
use crate::media::serial_line::Weight;
use anyhow::{Context, bail, ensure};
use rustix::fs::{FlockOperation, flock};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, Instant};
use systole_config::Medium;
use systole_core::Message;
use systole_sys::udp::OpenPort;
use systole_sys::wait;
use systole_wire::{Session, Stamp};

/// The kernel may need a moment to let go of what a dead process held.
const DEAD_WITHIN: Duration = Duration::from_secs(1);
/// Media that do not open, and lines that do not take the bytes within this time, are left out.
const SAID_WITHIN: Duration = Duration::from_secs(2);
/// And the look-up of a name this.
const OPEN_WITHIN: Duration = Duration::from_millis(500);
/// Above the pause after which media try to open again.
const AGAIN_NS: u64 = 3_000_000_000;
/// Between two looks at any of them.
const LOOK: Duration = Duration::from_millis(5);

/// Says them on all media of ha.cf that open.
///
/// # Errors
/// Why nothing was said, for the log.
pub async fn say(begin: &Begin, messages: Vec<Message>, life: u64) -> anyhow::Result<()> {
    let begin = begin.clone();
    let said = tokio::task::spawn_blocking(move || {
        nobody_beats(&begin.run_dir)?;
        // The same file that heart read. If it has changed meanwhile, the peer refuses the goodbye, which
        // does no harm.
        let keys = keys::of_file(&begin.configuration.directory.join("authkeys"))?;
        let core = &begin.configuration.core;
        send(&begin, Session::new(keys, &core.me, &core.nodes, life).posthumous(std::process::id()), &messages)
    });
    said.await?
}

/// Keeps the ports of the unicast media open for as long as this hands lives. The other machines hear a closed one as the
/// word that nothing of this node is left, and it must not come before everything here is released.
pub fn hold_ports(begin: &Begin) -> Vec<OpenPort> {
    let port = |medium: &Medium| match medium {
        Medium::Ucast { port, .. } => Some((*port, false)),
        Medium::Ucast6 { port, .. } => Some((*port, true)),
        _ => None,
    };
    let media = begin.configuration.media.iter().filter(|_| begin.configuration.hears_refusals());
    let ports: BTreeSet<(u16, bool)> = media.filter_map(port).collect();
    ports.into_iter().filter_map(|(port, ipv6)| OpenPort::hold(port, ipv6).ok()).collect()
}

/// # Errors
/// A heart has the lock, so it speaks for this node.
fn nobody_beats(run_dir: &Path) -> anyhow::Result<()> {
    let path = run_dir.join("heart.lock");
    let file = std::fs::OpenOptions::new()
        .write(true)
        .open(&path)
        .with_context(|| format!("cannot open {}", path.display()))?;
    let end = Instant::now() + DEAD_WITHIN;
    // Only a look: closed at once, a new heart finds the lock free.
    while flock(&file, FlockOperation::NonBlockingLockExclusive).is_err() {
        if Instant::now() >= end {
            bail!("a new daemon is already running on this node");
        }
        std::thread::sleep(LOOK);
    }
    Ok(())
}

/// Each medium is tried until it opens or fails; the names in `ucast` are looked up meanwhile.
fn open(media: &mut Media, count: usize) -> anyhow::Result<()> {
    let (mut now, end) = (wait::monotonic_ns(), Instant::now() + OPEN_WITHIN);
    let (mut opened, mut failed) = (0, BTreeMap::new());
    while opened + failed.len() < count && Instant::now() < end {
        for change in media.open_due(now) {
            match change.open {
                true => opened += 1,
                false => drop(failed.insert(change.link.0, change.why)),
            }
        }
        // As if the pause of the media had passed: nobody here has time for it.
        now += AGAIN_NS;
        std::thread::sleep(LOOK);
    }
    let whys: Vec<String> = failed.iter().map(|(link, why)| format!("{link}: {why}")).collect();
    ensure!(opened > 0, "cannot open any link ({})", whys.join("; "));
    Ok(())
}

fn send(begin: &Begin, mut session: Session, messages: &[Message]) -> anyhow::Result<()> {
    let bell = Bell::new()?;
    let mut media = Media::new(&begin.configuration, Fallback::Stored(begin.state_dir.clone()), bell);
    let end = Instant::now() + SAID_WITHIN;
    open(&mut media, begin.configuration.media.len())?;
    let now = wait::monotonic_ns();
    let ttl = u32::try_from(begin.configuration.core.nodes.len()).unwrap_or(u32::MAX).saturating_add(1);
    let stamp = Stamp { sent_at_s: (wait::wall_ms() / 1000).max(1), load: "0.00 0.00 0.00 1/1 1".into(), ttl };
    // Before the goodbye, which would sound like that of a daemon that was stopped.
    let died = messages.first().map(|goodbye| Message { sequence: None, body: Aside::Died.body(), ..goodbye.clone() });
    let others = begin.configuration.core.nodes.iter().filter(|node| **node != begin.configuration.core.me);
    let to_each =
        died.iter().flat_map(|died| others.clone().map(|to| Message { to: Some(to.clone()), ..died.clone() }));
    for said in &to_each.chain(messages.iter().cloned()).collect::<Vec<_>>() {
        let written = session.write(said, &stamp, None, media.has_line())?;
        // Not as a beat: of those a serial line keeps only the newest.
        media.send(written, Weight::Word, now);
    }
    while !media.is_flushed() && Instant::now() < end {
        std::thread::sleep(LOOK);
        media.flush_all(wait::monotonic_ns());
    }
    Ok(())
}
