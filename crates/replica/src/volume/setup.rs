//! The actions `setup` and `grow`. Neither stops the site, and both can be interrupted and repeated.

use super::comparison::{self, Comparison};
use super::directory::PinnedDirectory;
use super::drbd::status::DeviceStatus;
use super::error::{Result, VolumeError};
use super::file_system::{self, FileSystem};
use super::manifest::Manifest;
use super::owners;
use super::resync::Contact;
use super::settings::VolumeSettings;
use super::state::{NodeRecord, Stage, Volume, VolumeName};
use super::{disk, drbd, move_in, plan, resync, role, tunnel};
use crate::error::IoContext;
use crate::protocol::{Bytes, VerbEnvironment, print};
use crate::random::random;
use crate::wait::Deadline;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use systole_replication::rejoin::SafeToDiscard;
use systole_replication::volume::disks::DiskState;
use systole_replication::volume::{DiskPlan, FirstContact, may_format, plan_disk};

const UNSURE: &str = "The group runs nowhere, so the peer may have newer files. The volume will get those of this node.";
const POLL: Duration = Duration::from_secs(1);

/// Creates the volume, joins the peer's, or applies changed settings.
pub fn run(name: &VolumeName, request: &VerbEnvironment) -> Result<()> {
    if request.secret.is_empty() {
        return Err(VolumeError::NoSecret);
    }
    let settings = VolumeSettings::from_environment(&request.node)?;
    let lock = name.lock()?;
    if name.recall::<Manifest>()?.is_some() {
        return change_mounted(Volume::open(name)?, settings);
    }

    let mut volume = prepare_disk(name, settings, request)?;
    tunnel::maintain(&volume, request, false)?;
    drbd::bring_up(&volume)?;
    if matches!(volume.record.stage, Stage::Joining | Stage::Formatting) {
        meet_peer(&mut volume, request)?;
    }
    if volume.record.stage == Stage::Member {
        // A failover must not wait for this command.
        drop(lock);
        return follow(&volume, request);
    }

    as_primary(&mut volume, |volume, file_system| {
        file_system.mount(&drbd::device(volume))?;
        move_in::prepare(volume, file_system).map(drop)
    })?;
    reconnect(&volume, request)?;
    print(
        "The volume is ready. The services stop once for the last copy, when the group starts with it.",
    );
    Ok(())
}

/// Admits the peer again if the connection has dropped during the copy. No daemon may run yet to do so.
fn reconnect(volume: &Volume, request: &VerbEnvironment) -> Result<()> {
    match resync::connect(volume, request) {
        Ok(Contact::Connected(_)) => {}
        Ok(Contact::Refused(_))
        | Err(VolumeError::Unreachable { .. } | VolumeError::AwaitsPrimary) => print(format_args!(
            "{} is not connected. If its setup has failed, repeat this command on both nodes.",
            request.peer
        )),
        Err(error) => return Err(error),
    }
    Ok(())
}

/// Creates the file system if the pair is new, and this node has the site.
fn meet_peer(volume: &mut Volume, request: &VerbEnvironment) -> Result<()> {
    let is_new = drbd::is_new(volume)?;
    let was_formatting = volume.record.stage == Stage::Formatting;
    if !is_new && !was_formatting {
        return volume.enter(Stage::Member);
    }

    let peer_disk = wait_for_peer(volume, request)?.peer_disk;
    let peer_has_data = peer_disk != DiskState::Inconsistent;
    let contact = FirstContact {
        has_originals: request.is_current,
        is_new,
        peer_has_data,
        was_formatting,
    };
    match may_format(contact) {
        Some(_) if request.is_unsure && !ask(UNSURE)? => Err(VolumeError::Cancelled),
        Some(proof) => create(volume, proof),
        None => volume.enter(Stage::Member),
    }
}

fn change_mounted(mut volume: Volume, settings: VolumeSettings) -> Result<()> {
    let before = &volume.record.settings;
    if (&before.device, before.port) != (&settings.device, settings.port) {
        return Err(VolumeError::ChangeOnPrimary);
    }
    volume.record.settings = settings;
    let file_system = FileSystem::of(&volume.name);
    let _user = file_system.hold()?;
    let manifest = move_in::prepare(&mut volume, &file_system)?;
    volume.name.remember(&manifest)?;
    if !manifest.arriving.is_empty() {
        print("To finish the move in one short stop, run: systole group restart volume");
    }
    Ok(())
}

/// Gives the device DRBD's metadata unless it has them, and records the settings.
fn prepare_disk(
    name: &VolumeName,
    settings: VolumeSettings,
    request: &VerbEnvironment,
) -> Result<Volume> {
    let existing = Volume::find(name)?;
    let device = settings.device.clone();
    let content = plan::content(name, &settings)?;
    let is_confirmed = match plan_disk(&content, false) {
        DiskPlan::AskToErase => ask(&format!(
            "{} holds data of an unknown kind. They will be erased.",
            device.display()
        ))?,
        DiskPlan::AskToKeep => ask(&format!(
            "{} holds a volume from an earlier setup. Its files, or the peer's if those are newer, will be served \
             instead of those in this node's directories.",
            device.display()
        ))?,
        _ => false,
    };
    let proof = match plan_disk(&content, is_confirmed) {
        DiskPlan::Erase(proof) => Some(proof),
        DiskPlan::Keep => None,
        DiskPlan::AskToErase | DiskPlan::AskToKeep => return Err(VolumeError::Cancelled),
        DiskPlan::Refuse(kind) => return Err(VolumeError::NotEmpty { device, kind }),
    };

    let mut record = NodeRecord {
        settings,
        disk_id: u64::from_be_bytes(random()?),
        is_first: request.node < request.peer,
        stage: Stage::Joining,
        is_removed: false,
        arriving: BTreeMap::new(),
        leaving: BTreeMap::new(),
    };
    let is_same_disk = proof.is_none() && !is_confirmed;
    if let Some(old) = existing {
        let is_same_tunnel =
            (old.port(), old.record.is_first) == (record.settings.port, record.is_first);
        let has_failed = drbd::find(&old)?.is_some_and(|it| it.disk == DiskState::Absent);
        if !is_same_disk || !is_same_tunnel || has_failed {
            role::stop(&old)?;
            drbd::take_down(&old)?;
            disk::detach(&old.record.settings.device)?;
            tunnel::remove(&old)?;
        }
        if is_same_disk {
            record = NodeRecord {
                settings: record.settings,
                is_first: record.is_first,
                ..old.record
            };
        }
    }
    if proof.is_none() && !is_same_disk {
        record.disk_id = disk::id(&device)?.ok_or(VolumeError::DiskMissing(device))?;
    }

    let volume = Volume {
        name: name.clone(),
        record,
    };
    volume.save()?;
    if let Some(proof) = proof {
        disk::initialise(&volume.record, proof)?;
    }
    Ok(volume)
}

fn ask(warning: &str) -> Result<bool> {
    print(format_args!("{warning} Type yes to continue:"));
    let mut answer = String::new();
    std::io::stdin()
        .read_line(&mut answer)
        .context("read", "the answer")?;
    Ok(answer.trim() == "yes")
}

/// Only the peer's disk shows whether this is a new pair, or a new disk in an existing one.
fn wait_for_peer(volume: &Volume, request: &VerbEnvironment) -> Result<DeviceStatus> {
    print(format_args!(
        "Waiting for {}. Unless it has the volume already, run the same command there.",
        request.peer
    ));
    let mut has_advised = false;
    loop {
        match resync::connect(volume, request) {
            Ok(Contact::Connected(status)) => return Ok(status),
            Ok(Contact::Refused(_)) => return Err(VolumeError::Refused),
            Err(VolumeError::Unreachable { .. }) if has_advised => {}
            Err(error @ VolumeError::Unreachable { .. }) => {
                print(format_args!("If it is waiting too, {error}"));
                has_advised = true;
            }
            Err(error) => return Err(error),
        }
    }
}

fn create(volume: &mut Volume, proof: SafeToDiscard) -> Result<()> {
    volume.enter(Stage::Formatting)?;
    if drbd::is_new(volume)? {
        // Both disks hold only zeros. DRBD skips the resync only if the peer's has never held data either.
        drbd::adm(volume, &["new-current-uuid", "--clear-bitmap"])?;
    }
    let deadline = Deadline::new("the peer's disk", resync::CONNECT_TIMEOUT);
    while !drbd::status(volume)?.is_in_sync() {
        deadline.pause()?;
    }

    // The unmount writes the manifest's inode to its final place, where a standby finds it.
    as_primary(volume, |volume, file_system| {
        let device = drbd::device(volume);
        file_system::format(&device, proof)?;
        file_system.mount(&device)?;
        file_system.describe()?.write(&file_system.root)
    })?;
    volume.enter(Stage::Origin)
}

/// Promotes a volume whose group runs nowhere, for the time of `work`.
fn as_primary(
    volume: &mut Volume,
    work: impl FnOnce(&mut Volume, &FileSystem) -> Result<()>,
) -> Result<()> {
    role::stop(volume)?;
    drbd::set_fencing(volume, volume.record.stage == Stage::Member)?;
    drbd::adm(volume, &["primary"])?;
    let file_system = FileSystem::of(&volume.name);
    let result = work(volume, &file_system);
    result
        .and(role::stop(volume))
        .and(drbd::set_fencing(volume, true))
}

/// Waits until this node has the peer's data, and checks that it could serve them.
fn follow(volume: &Volume, request: &VerbEnvironment) -> Result<()> {
    print(format_args!("Receiving the volume from {}.", request.peer));
    let disk = disk::locate(&volume.record)?;
    let mut last_connected = Instant::now();
    let manifest = loop {
        let status = drbd::status(volume)?;
        tunnel::maintain(volume, request, status.is_connected())?;
        if let Comparison::Differs(_) = comparison::admit_peer(volume)? {
            print(
                "This disk and the peer's have different histories. The daemon chooses one, and saves any writes \
                 that only the other has. See: systole status",
            );
            return Ok(());
        }
        if status.progress().is_some() {
            resync::wait_for_copy(volume, Duration::MAX)?;
        }
        if status.disk == DiskState::Absent {
            return Err(VolumeError::DiskFailed);
        }
        // Only the peer learns why it has refused a disk, and it keeps trying.
        if status.is_connected() {
            last_connected = Instant::now();
        }
        if last_connected.elapsed() > resync::CONNECT_TIMEOUT {
            return Err(tunnel::unreachable(volume));
        }
        if matches!(status.disk, DiskState::UpToDate | DiskState::Consistent)
            && let Ok(manifest) = Manifest::read_below(&disk)
            && !manifest.directories().is_empty()
        {
            break manifest;
        }
        std::thread::sleep(POLL);
    };

    owners::require_same_owners(&manifest.owners)?;
    for directory in volume.record.settings.directories.keys() {
        PinnedDirectory::create(directory)?;
    }
    print("This node has a copy of the volume.");
    Ok(())
}

/// Makes the volume use all of the two devices.
pub fn grow(mut volume: Volume) -> Result<()> {
    let status = drbd::status(&volume)?;
    disk::attach(&disk::locate(&volume.record)?)?;
    if status.is_peer_primary {
        print("This node is ready. Run the same command on the active node.");
        return Ok(());
    }
    if !status.is_in_sync() {
        return Err(VolumeError::NotInSync);
    }

    let _lock = volume.name.lock()?;
    if role::is_mounted(&volume.name)? {
        return resize(&volume);
    }
    // A database may be unable to start on a full volume.
    as_primary(&mut volume, |volume, file_system| {
        file_system.mount(&drbd::device(volume))?;
        resize(volume)
    })
}

fn resize(volume: &Volume) -> Result<()> {
    let root = FileSystem::of(&volume.name).root;
    let measure = || {
        rustix::fs::statvfs(&root)
            .map(|it| Bytes(it.f_blocks * it.f_frsize))
            .context("measure", &root)
    };
    let (before, device_before) = (measure()?, drbd::size(volume)?);
    drbd::adm(volume, &["resize"])?;
    // The peer answers with its own size a moment later.
    crate::wait::within(POLL * 5, || {
        drbd::size(volume).is_ok_and(|size| size > device_before)
    });
    file_system::grow(&drbd::device(volume))?;

    let after = measure()?;
    if after == before {
        return Err(VolumeError::NotLarger(after));
    }
    print(format_args!(
        "The volume has grown from {before} to {after}. The standby copies the new part; see: systole status"
    ));
    Ok(())
}
