//! The actions `fit` and `check`. The daemon calls `fit` regularly on both nodes, so it also keeps the tunnel
//! and the device up.

use super::comparison::{self, Comparison};
use super::directory::PinnedDirectory;
use super::drbd::status::{DeviceStatus, Link};
use super::error::{Result, VolumeError};
use super::file_system::{self, FileSystem};
use super::finding::VolumeFinding;
use super::history_service::{self, PeerAnswer};
use super::machine::MachineAudit;
use super::manifest::Manifest;
use super::owners;
use super::settings::{VolumeSettings, is_docker_volume};
use super::state::{RunFile, Stage, Volume, VolumeName, uptime};
use super::survey::{self, LeavingLink};
use super::{disk, drbd, exports, outdated, plan, role, tunnel};
use crate::error::IoContext;
use crate::protocol::{self, Bytes, DriverReport, DriverSyncState, VerbEnvironment};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use systole_replication::history::Relation;
use systole_replication::volume::VOLUME_FREE_PERCENT_MIN;
use systole_replication::volume::disks::DiskState;

/// How long `fit` waits for a change of a volume that is in sync, and how often it looks.
const WAIT: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(250);
/// How often a node checks that it can use the volume's files.
const AUDIT_PERIOD: Duration = Duration::from_secs(30);
const DISK_HUNG_AFTER: Duration = Duration::from_secs(15);
/// A standby that is dropped this often within `BACKOFF` stays disconnected for that long. Each attempt
/// would pause the site's writes again.
const DROPS_MAX: usize = 3;
const BACKOFF: Duration = Duration::from_secs(60);

/// What `fit` remembers between calls. The times are seconds since the boot.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct FitMemory {
    was_replicating: bool,
    drops: Vec<u64>,
    backoff_until: u64,
    /// The last [`DeviceStatus::busy_at_kb`], and since when it is unchanged.
    busy: Option<(u64, u64)>,
    audit_due: u64,
    survey_due: u64,
    /// The last audit has found a directory that only the peer can move in.
    lacks_directory: bool,
    /// The peer has not described its copy in the last audit.
    is_peer_silent: bool,
    /// The disk was attached with the options of drbd.conf.
    has_foreign_options: bool,
    machine: MachineAudit,
}

impl RunFile for FitMemory {
    const NAME: &str = "history";
}

impl FitMemory {
    fn record(&mut self, status: &DeviceStatus, now: u64) {
        self.drops.retain(|at| at + BACKOFF.as_secs() > now);
        if self.was_replicating && status.is_primary && !status.is_connected() {
            self.drops.push(now);
        }
        self.was_replicating = status.is_primary && status.is_connected();
        if self.drops.len() >= DROPS_MAX {
            self.drops.clear();
            self.backoff_until = now + BACKOFF.as_secs();
        }

        if self.busy.map(|(kb, _)| kb) != status.busy_at_kb || status.is_suspended {
            self.busy = status.busy_at_kb.map(|kb| (kb, now));
        }
    }
}

/// Returns the state of the replication, and fills in the report.
pub fn fit(
    volume: &Volume,
    request: &VerbEnvironment,
    report: &mut DriverReport,
) -> Result<DriverSyncState> {
    report.is_origin = volume.record.stage == Stage::Origin;
    if request.was_in_sync {
        wait_for_change(volume)?;
    }

    // A failure makes the daemon call `status` at once.
    if let Some(status) = drbd::find(volume)? {
        role::require_own_disk(volume, &status)?;
    }

    let before = volume.name.recall::<FitMemory>()?.unwrap_or_default();
    let mut memory = before.clone();
    let repair = keep_up(volume, request, &mut memory);
    let machine_audit = memory.machine.refresh(volume);
    let comparison = compare_disks(volume);
    let Some(status) = drbd::find(volume)? else {
        return repair.and(Err(VolumeError::Down));
    };
    report.is_primary = status.is_primary;
    report.position = position(&status, comparison.as_ref().ok());
    if let (Link::Resyncing, false, Some(progress)) =
        (status.link, status.is_primary, status.progress())
    {
        protocol::step(format_args!("copying the volume, {progress}"));
    }

    // No problem of these checks may hide the state of the replication.
    let mut findings = Vec::from_iter(repair.err().map(VolumeFinding::from));
    findings.extend(device_findings(&status, &memory));
    match comparison {
        Ok(Comparison::PeerStalled) => findings.push(VolumeFinding::PeerDiskHangs),
        Ok(_) => {}
        Err(error) => findings.push(error.into()),
    }
    let currency = outdated::clear_if_repaired(volume, &status)
        .and_then(|()| outdated::require_current(volume));
    let is_outdated = matches!(currency, Err(VolumeError::Outdated(_)));
    findings.extend(currency.err().map(VolumeFinding::from));
    let audited = audit(volume, request, &status, &mut memory);
    findings.extend(audited.unwrap_or_else(|error| vec![error.into()]));
    findings.extend(machine_audit.err().map(VolumeFinding::from));
    findings.extend(memory.machine.findings());
    findings.extend(measure(volume, report).unwrap_or_else(|error| Some(error.into())));
    if memory != before {
        findings.extend(volume.name.remember(&memory).err().map(VolumeFinding::from));
    }
    report.is_incomplete =
        is_outdated || memory.lacks_directory && status.disk != DiskState::Inconsistent;
    report.add(findings);
    Ok(status.sync_state())
}

/// Reports a primary whose writes do not reach the peer, whatever the state of its device.
pub fn fit_on_originals(
    volume: &Volume,
    request: &VerbEnvironment,
    reason: VolumeError,
    report: &mut DriverReport,
) -> DriverSyncState {
    report.add([VolumeFinding::from(reason)]);
    if let Err(error) = fit(volume, request, report) {
        report.add([VolumeFinding::from(error)]);
    }
    report.is_primary = true;
    report.position = None;
    DriverSyncState::Disconnected
}

fn wait_for_change(volume: &Volume) -> Result<()> {
    let begun = Instant::now();
    while begun.elapsed() < WAIT && drbd::find(volume)?.is_some_and(|it| it.is_in_sync()) {
        std::thread::sleep(POLL);
    }
    Ok(())
}

fn keep_up(volume: &Volume, request: &VerbEnvironment, memory: &mut FitMemory) -> Result<()> {
    let is_connected = drbd::find(volume)?.is_some_and(|status| status.is_connected());
    let Some(_lock) = volume.name.try_lock()? else {
        return tunnel::protect(volume);
    };
    let tunnel = tunnel::maintain(volume, request, is_connected);
    drbd::bring_up(volume)?;

    let (status, now) = (drbd::status(volume)?, uptime());
    memory.record(&status, now);

    memory.has_foreign_options |= drbd::configuration::register(volume)?;
    if memory.has_foreign_options && status.is_in_sync() {
        drbd::restore_durability(volume)?;
        memory.has_foreign_options = false;
    }

    if status.is_connected() && !status.is_suspended {
        drbd::limit_queue(volume)?;
    }

    // DRBD stops connecting after it has refused the peer. A standby leaves that to `rejoin`.
    let backs_off = now < memory.backoff_until;
    match status.link {
        _ if !status.is_primary || status.is_suspended => {}
        Link::StandAlone if !backs_off => _ = drbd::adm(volume, &["connect"])?,
        Link::Connecting if backs_off => _ = drbd::adm(volume, &["disconnect", "--force"])?,
        _ => {}
    }
    tunnel
}

fn compare_disks(volume: &Volume) -> Result<Comparison> {
    drbd::status(volume)?;
    history_service::ensure_running(volume)?;
    comparison::admit_peer(volume)
}

/// The disks have been compared already, so a position only has to tell current data from others.
fn position(status: &DeviceStatus, comparison: Option<&Comparison>) -> Option<(u32, u64)> {
    if let Some(Comparison::Differs(difference)) = comparison {
        return match difference.relation {
            Relation::RolledBack => Some((1, 0)),
            Relation::PeerRolledBack => Some((1, 1)),
            Relation::Continuous | Relation::Forked => None,
        };
    }
    match status.disk {
        _ if status.is_primary || !status.is_connected() => None,
        DiskState::UpToDate => Some((1, 1)),
        DiskState::Absent | DiskState::Inconsistent | DiskState::Outdated => Some((1, 0)),
        DiskState::Consistent | DiskState::Unknown => None,
    }
}

fn device_findings(status: &DeviceStatus, memory: &FitMemory) -> Vec<VolumeFinding> {
    let mut findings = Vec::new();
    if status.disk == DiskState::Absent {
        findings.push(VolumeError::DiskFailed.into());
    }
    if status.is_in_sync() && status.link == Link::Established && status.out_of_sync_kb > 0 {
        findings.push(VolumeError::Differs(status.out_of_sync_kb).into());
    }

    let (now, limit) = (uptime(), DISK_HUNG_AFTER.as_secs());
    if memory.busy.is_some_and(|(_, since)| now >= since + limit) {
        findings.push(VolumeFinding::DiskHangs(limit));
    }
    if now < memory.backoff_until && !status.is_connected() {
        findings.push(VolumeFinding::SlowStandby(BACKOFF.as_secs()));
    }
    findings
}

/// Compares haresources and this node with what the volume holds.
fn audit(
    volume: &Volume,
    request: &VerbEnvironment,
    status: &DeviceStatus,
    memory: &mut FitMemory,
) -> Result<Vec<VolumeFinding>> {
    let settings = VolumeSettings::from_environment(&request.node)?;
    let mounted = volume.name.recall::<Manifest>()?;
    let mut findings = setup_findings(volume, &settings, mounted.as_ref())?;

    if let Some(manifest) = &mounted
        && let Some(directory) = manifest.arriving.keys().next().cloned()
    {
        findings.push(match manifest.failure.clone() {
            Some(cause) => VolumeFinding::MoveFailed(directory, cause),
            None => VolumeFinding::AwaitsRestart(directory),
        });
    }
    if let Some(manifest) = &mounted {
        role::is_mounted(&volume.name)?;
        if !status.is_suspended && history_service::write_delay(&volume.name)? >= DISK_HUNG_AFTER {
            findings.push(VolumeFinding::WritesBlocked(
                FileSystem::of(&volume.name).root,
            ));
        }
        findings.extend(foreign_mount(volume, manifest)?.map(VolumeFinding::ForeignMount));
        findings
            .extend(exports::first_exported(manifest.present.keys())?.map(VolumeFinding::Exported));
        if let Some(LeavingLink(link)) = volume.name.recall()? {
            findings.push(VolumeFinding::LeavingLink(link));
        }
        audit_owners(volume, manifest, status, memory)?;
    }

    let is_due = status.is_peer_primary && status.is_in_sync() && uptime() >= memory.audit_due;
    if is_due || memory.lacks_directory {
        let result = require_usable_files(volume);
        memory.lacks_directory = matches!(result, Err(VolumeError::NotMovedIn(_)));
        result?;
        require_history_service(volume, memory)?;
        memory.audit_due = uptime() + AUDIT_PERIOD.as_secs();
    }
    Ok(findings)
}

/// Checks on a standby that the disks could be compared after the next interruption.
fn require_history_service(volume: &Volume, memory: &mut FitMemory) -> Result<()> {
    let is_silent = matches!(
        history_service::ask_peer(volume)?,
        PeerAnswer::Silent | PeerAnswer::Stalled
    );
    let was_silent = std::mem::replace(&mut memory.is_peer_silent, is_silent);
    if is_silent && was_silent {
        return Err(tunnel::unreachable(volume));
    }
    Ok(())
}

fn audit_owners(
    volume: &Volume,
    manifest: &Manifest,
    status: &DeviceStatus,
    memory: &mut FitMemory,
) -> Result<()> {
    let now = uptime();
    if now >= memory.survey_due && !status.is_suspended && !volume.record.settings.numeric_ids {
        memory.survey_due = now + AUDIT_PERIOD.as_secs();
        survey::begin(volume)?;
    }
    if now >= memory.audit_due {
        owners::require_same_owners(&manifest.owners)?;
        memory.audit_due = now + AUDIT_PERIOD.as_secs();
    }
    Ok(())
}

/// Returns a mount that depends on the volume, but that no start of it would make.
fn foreign_mount(volume: &Volume, manifest: &Manifest) -> Result<Option<PathBuf>> {
    let root = FileSystem::of(&volume.name).root;
    let mounts = file_system::dependent_mounts(&drbd::device(volume))?.into_iter();
    // Docker mounts its own volumes whenever a container needs them.
    let is_foreign = |point: &PathBuf| {
        *point != root && !manifest.present.contains_key(point) && !is_docker_volume(point)
    };
    Ok(mounts.map(|mount| mount.point).find(is_foreign))
}

fn setup_findings(
    volume: &Volume,
    settings: &VolumeSettings,
    mounted: Option<&Manifest>,
) -> Result<Vec<VolumeFinding>> {
    let mut findings = Vec::new();
    let holds_others = mounted.is_some_and(|it| it.directories() != settings.directories);
    if holds_others || *settings != volume.record.settings {
        findings.push(VolumeFinding::NotApplied);
    }
    if disk::is_sparse(&settings.device)? {
        findings.push(VolumeFinding::SparseFile(settings.device.clone()));
    }
    Ok(findings)
}

/// Checks on a standby that a start would give its services their files.
pub fn require_usable_files(volume: &Volume) -> Result<()> {
    plan::require_programs()?;
    let manifest = Manifest::read_below(&disk::locate(&volume.record)?)?;
    if let Some(directory) = manifest.first_missing(&volume.record.settings)
        && manifest.arriving.contains_key(directory)
        && !volume.record.arriving.contains_key(directory)
    {
        return Err(VolumeError::NotMovedIn(directory.clone()));
    }
    for directory in manifest.present.keys() {
        PinnedDirectory::create(directory)?;
    }
    owners::require_same_owners(&manifest.owners)
}

/// ext4 answers this from memory, even while writes are blocked.
fn measure(volume: &Volume, report: &mut DriverReport) -> Result<Option<VolumeFinding>> {
    let file_system = FileSystem::of(&volume.name);
    if file_system.mounts()?.is_empty() {
        return Ok(None);
    }
    let root = &file_system.root;
    let space = rustix::fs::statvfs(root).context("measure the free space of", root)?;
    let free = space.f_bavail * space.f_frsize;
    report.space = Some((free, space.f_blocks * space.f_frsize));

    let is_low = |free: u64, total: u64| free < total / 100 * VOLUME_FREE_PERCENT_MIN;
    if is_low(space.f_bavail, space.f_blocks) {
        return Ok(Some(VolumeFinding::NearlyFull(Bytes(free))));
    }
    Ok(is_low(space.f_ffree, space.f_files).then_some(VolumeFinding::FewInodes))
}

/// Returns the findings of `systole check`. Only root can read the volume's state.
pub fn check(name: &VolumeName, request: &VerbEnvironment) -> Result<Vec<VolumeFinding>> {
    plan::require_programs()?;
    if !rustix::process::geteuid().is_root() {
        return Ok(Vec::new());
    }
    let settings = VolumeSettings::from_environment(&request.node)?;
    setup_findings(
        &Volume::open(name)?,
        &settings,
        name.recall::<Manifest>()?.as_ref(),
    )
}

#[cfg(test)]
#[test]
fn only_repeated_drops_within_a_minute_keep_a_standby_disconnected() {
    let backoff_after = |drops: &[u64]| {
        let mut memory = FitMemory::default();
        for now in drops {
            for link in ["SyncSource", "WFConnection", "WFConnection"] {
                let table =
                    format!("1: cs:{link} ro:Primary/- ds:UpToDate/- C r\ndw:0 dr:0 lo:0 oos:0");
                memory.record(&DeviceStatus::parse(&table, 1)?, *now);
            }
        }
        Some(memory.backoff_until)
    };
    assert_eq!(backoff_after(&[10, 20]), Some(0));
    assert_eq!(backoff_after(&[10, 50, 90, 130]), Some(0));
    assert_eq!(backoff_after(&[10, 20, 30]), Some(90));
}
