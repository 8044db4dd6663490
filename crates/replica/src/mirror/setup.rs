//! The administrator's commands: `setup`, `rebuild` and `remove`.

use super::error::{MirrorError, Result};
use super::follow::may_follow;
use super::position::{ORIGIN, Provenance};
use super::pull::apply::{discard_incoming, finish_swaps};
use super::pull::backups::{BACKUPS, BackupKind};
use super::pull::{PassKind, PullSession};
use super::ssh::sshd::{PAIR, SERVE, SshdSettings};
use super::ssh::{client, pairing};
use super::state::{DURABLE, Fact, Mirror, MirrorLock, Share};
use super::tree::marker;
use super::wire::Standing;
use super::{preflight, rsync};
use crate::error::IoContext;
use crate::protocol::{VerbEnvironment, print};
use crate::random::random;
use crate::{files, wait};
use std::fs::File;
use std::path::Path;
use std::time::Duration;

/// A pass can fail because the site changes files under it.
const ATTEMPTS: u32 = 3;

/// What `setup` does on a node.
#[derive(Debug, PartialEq, Eq)]
pub enum SetupRole {
    Offer,
    Copy,
    /// The peer has the files, and must be set up first.
    Wait,
    /// The active peer has other files than this node.
    Conflict,
}

impl SetupRole {
    /// Decides which way the files go. A peer that cannot be asked has the default standing.
    pub fn choose(own: &Standing, peer: &Standing, is_home: bool) -> SetupRole {
        // A reinstalled home node looks like an origin, and must never replace a real copy.
        let is_replaceable = own.position.is_none_or(|position| position == ORIGIN);
        let is_peer_newer = peer.is_source || peer.position > own.position;
        if own.is_source {
            SetupRole::Offer
        } else if own.identity != peer.identity && !is_replaceable {
            if peer.is_source {
                SetupRole::Conflict
            } else {
                SetupRole::Offer
            }
        } else if may_follow(own, peer) {
            SetupRole::Copy
        } else if is_peer_newer || (own.position.is_none() && (!is_home || own.identity.is_some()))
        {
            SetupRole::Wait
        } else {
            SetupRole::Offer
        }
    }
}

/// Makes a running `run` pause until the locks are dropped.
fn take_over(mirror: &Mirror) -> Result<[Vec<File>; 2]> {
    let take = |lock, seconds| {
        let mut taken = None;
        wait::within(Duration::from_secs(seconds), || {
            taken = mirror.lock(lock).ok();
            taken.is_some()
        });
        taken.map_or_else(|| mirror.lock(lock), Ok)
    };
    Ok([take(MirrorLock::Command, 2)?, take(MirrorLock::Pull, 120)?])
}

/// Offers this node's files to the peer, or copies the peer's.
pub fn setup(mirror: &Mirror, environment: &VerbEnvironment) -> Result<()> {
    preflight::names(mirror)?;
    rsync::require()?;
    let sshd = preflight::sshd(environment)?;
    sshd.host_keys()?;
    if environment.secret.is_empty() {
        return Err(MirrorError::NoSecret);
    }
    for share in &mirror.shares {
        share.require_readable()?;
        preflight::content(share)?;
        if let Err(error @ MirrorError::Unmounted(_)) = marker::open(share) {
            return Err(error);
        }
    }
    let _locks = take_over(mirror)?;
    files::create_directory(Path::new(DURABLE))?;
    rsync::configure()?;
    pairing::restore(&sshd)?;
    let own = mirror.standing();
    let contact = if own.is_source {
        Err(MirrorError::IsSource)
    } else {
        pairing::request(&sshd, environment).and_then(|()| ask(mirror, environment))
    };
    let peer = contact
        .as_ref()
        .map(|(_, peer)| peer.clone())
        .unwrap_or_default();
    match SetupRole::choose(&own, &peer, environment.is_home) {
        SetupRole::Offer => {
            if let Err(error) = &contact
                && own
                    .position
                    .is_some_and(|position| position.provenance == Provenance::Copied)
            {
                print(format_args!(
                    "warning: this node was the standby, and cannot ask whether its files are current: {error}"
                ));
            }
            offer(mirror, &own, &peer)?;
            pairing::invite(&sshd, &environment.secret)?;
            print(format_args!(
                "This node offers {}. Run the same command on {} within a day, to copy the files there.",
                list(mirror),
                environment.peer
            ));
        }
        SetupRole::Copy => copy(mirror, contact?.0, &peer, PassKind::Setup)?,
        SetupRole::Wait => {
            return contact.and(Err(MirrorError::NotOffered(environment.peer.clone())));
        }
        SetupRole::Conflict => return Err(MirrorError::Unrelated),
    }
    // A dropped directory keeps its state, because the daemon may still run the old line.
    dropped(mirror)?.iter().try_for_each(|share| {
        share
            .clear(Fact::Offered)
            .and(share.set(Fact::Dropped, "yes"))
    })?;
    mirror.set(
        Fact::Family,
        family(mirror).unwrap_or(u64::from_be_bytes(random()?)),
    )?;
    mirror.clear(&[Fact::Dropped])
}

fn ask(mirror: &Mirror, environment: &VerbEnvironment) -> Result<(PullSession, Standing)> {
    let mut session = PullSession::open(mirror, environment)?;
    session.wait(0).map(|peer| (session, peer))
}

fn list(mirror: &Mirror) -> String {
    mirror
        .shares
        .iter()
        .map(|share| share.path.to_string_lossy())
        .collect::<Vec<_>>()
        .join(", ")
}

/// A directory that comes from another group's mirror does not bring its family along.
fn family(mirror: &Mirror) -> Option<u64> {
    mirror
        .shares
        .iter()
        .filter(|share| !share.has(Fact::Dropped))
        .find_map(|share| share.get(Fact::Family))
}

/// Returns the directories that were once set up with the mirror's, and are no longer among them.
fn dropped(mirror: &Mirror) -> Result<Vec<Share>> {
    let Some(family) = family(mirror) else {
        return Ok(Vec::new());
    };
    let is_dropped = |share: &Share| {
        share.get(Fact::Family) == Some(family)
            && mirror.shares.iter().all(|kept| kept.key != share.key)
    };
    Ok(Share::all()?.into_iter().filter(is_dropped).collect())
}

fn offer(mirror: &Mirror, own: &Standing, peer: &Standing) -> Result<()> {
    for share in &mirror.shares {
        marker::open_unchecked(share)?.ok_or_else(|| MirrorError::Missing(share.path.clone()))?;
        if share.has(Fact::Identity) {
            super::role::require_promotable(&Mirror {
                shares: vec![share.clone()],
            })?;
        }
    }
    let identity = own
        .identity
        .clone()
        .unwrap_or(format!("{:032x}", u128::from_be_bytes(random()?)));
    let position = match own.position {
        // A copy that was never started still outranks a reinstalled origin.
        Some(own) if own == ORIGIN.copied() && peer.position == Some(ORIGIN) => {
            ORIGIN.promoted().copied()
        }
        position => position.unwrap_or(ORIGIN),
    };
    mirror.set(Fact::Position, position)?;
    for share in &mirror.shares {
        marker::adopt(share, &identity).map_err(|error| error.on_disk_of(&share.path))?;
        if !share.has(Fact::Source) {
            share.set(Fact::Offered, "yes")?;
        }
    }
    Ok(())
}

fn copy(mirror: &Mirror, mut session: PullSession, peer: &Standing, kind: PassKind) -> Result<()> {
    let identity = peer
        .identity
        .as_ref()
        .filter(|word| word.bytes().all(|byte| byte.is_ascii_hexdigit()))
        .ok_or(MirrorError::Garbled)?;
    for share in &mirror.shares {
        if share.get::<String>(Fact::Identity).as_ref() != Some(identity)
            || marker::open(share).is_err()
        {
            let is_returning = marker::has_identity(share, identity)?;
            share.clear(Fact::Position)?;
            files::remove(&share.durable())?;
            if is_returning {
                share.set(Fact::Returning, "yes")?;
            }
            marker::adopt(share, identity).map_err(|error| error.on_disk_of(&share.path))?;
        }
    }
    print(format_args!("Copying {} to this node.", list(mirror)));
    for attempt in 1..=ATTEMPTS {
        match session.pass(peer, kind, &mut |text| print(format_args!("  {text}"))) {
            Ok(()) => break,
            Err(error) if error.may_be_transient() && attempt < ATTEMPTS => {}
            Err(error) => return Err(error),
        }
    }
    // The reply shows that the peer has recorded the acknowledgement.
    session.wait(0)?;
    print("The copy is complete.");
    for risk in session.entry_risks() {
        print(format_args!("warning: {risk}"));
    }
    for (name, theirs, ours) in session.renumbered_owners() {
        print(format_args!(
            "The files of {name} have the ID {theirs} on the other node and {ours} here. For a container's volume, set `#@ mirror: numeric-ids=yes`."
        ));
    }
    for path in BackupKind::BeforeSetup.of(mirror)? {
        print(format_args!(
            "The files that this node had before are in {}.",
            path.display()
        ));
    }
    Ok(())
}

/// Copies every file from the peer again, also onto a new disk or over files from another setup.
pub fn rebuild(mirror: &Mirror, environment: &VerbEnvironment) -> Result<()> {
    preflight::names(mirror)?;
    if mirror.has(Fact::Source) {
        return Err(MirrorError::IsSource);
    }
    mirror.shares.iter().try_for_each(preflight::content)?;
    let _locks = take_over(mirror)?;
    let (session, peer) = ask(mirror, environment)?;
    if !may_follow(&mirror.standing(), &peer) {
        return Err(MirrorError::NotOffered(environment.peer.clone()));
    }
    copy(mirror, session, &peer, PassKind::Rebuild)
}

/// Removes the markers and the state, and with the last mirror the keys. Files and backups stay.
pub fn remove(mirror: &Mirror, environment: &VerbEnvironment) -> Result<()> {
    let _locks = take_over(mirror)?;
    for share in dropped(mirror)?.iter().chain(&mirror.shares) {
        if let Ok(root) = marker::open(share) {
            finish_swaps(&root)
                .and_then(|()| discard_incoming(&root))
                .context("clean", &share.path)?;
            files::remove(&root.at(marker::MARKER))?;
        }
        files::remove(&share.volatile())?;
        files::remove(&share.durable())?;
    }
    if Share::all()?.is_empty() && files::exists(DURABLE)? {
        let sshd = SshdSettings::read(client::peer_addresses(environment).next())
            .unwrap_or(SshdSettings(String::new()));
        [SERVE, PAIR]
            .into_iter()
            .try_for_each(|command| sshd.authorize(command, None))?;
        files::remove(Path::new(DURABLE))?;
    }
    print(format_args!(
        "No longer mirrored: {}. The files stay, and so do old versions in {BACKUPS}.",
        list(mirror)
    ));
    Ok(())
}
