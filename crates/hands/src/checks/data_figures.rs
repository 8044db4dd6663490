//! The lag of each mirror and the free space of each volume, for the status. These figures change
//! constantly and decide nothing, so they bypass the core.

use std::collections::BTreeMap;
use std::time::Duration;
use systole_config::{Resource, ResourceGroup};
use systole_drivers::task::Locked;
use systole_protocol::time::ms;
use systole_types::status::{MirrorStatus, VolumeSpace, VolumeStatus};
use systole_types::{ClusterStatus, GroupId};
use tokio::time::Instant;

/// The latest figures of each group. Clones share their state.
#[derive(Debug, Clone, Default)]
pub struct DataFigures {
    /// Each report comes with the time of its arrival.
    mirrors: Locked<BTreeMap<GroupId, (MirrorStatus, Instant)>>,
    volumes: Locked<BTreeMap<GroupId, VolumeStatus>>,
}

impl DataFigures {
    /// Lists the configured mirrors and volumes, with unknown figures.
    pub fn of(groups: &[ResourceGroup]) -> DataFigures {
        let figures = DataFigures::default();
        for group in groups {
            if let Some(mirror) = group.resources.iter().find(|it| it.is_mirror) {
                let status = MirrorStatus {
                    directories: mirror.arguments.clone(),
                    beside_replica: group.resources.iter().any(Resource::is_synchronous_replica),
                    lag_ms: None,
                };
                let report = (status, Instant::now());
                figures.mirrors.lock().insert(group.id, report);
            }

            if let Some(volume) = group.resources.iter().find(|it| it.is_volume()) {
                let options = volume.options.volume.clone();
                let status = VolumeStatus {
                    sync: options.sync.unwrap_or_default(),
                    buffered: options.buffered.unwrap_or_default(),
                    space: None,
                };
                figures.volumes.lock().insert(group.id, status);
            }
        }
        figures
    }

    /// Records the lag that a mirror has just reported.
    pub fn record_lag(&self, group: GroupId, lag: Option<Duration>) {
        if let Some((mirror, reported)) = self.mirrors.lock().get_mut(&group) {
            mirror.lag_ms = lag.map(ms);
            *reported = Instant::now();
        }
    }

    /// Records the space that a mounted volume has just reported.
    pub fn record_space(&self, group: GroupId, space: VolumeSpace) {
        if let Some(volume) = self.volumes.lock().get_mut(&group) {
            volume.space = Some(space);
        }
    }

    /// Adds the figures to a status. A lag grows until the next report, so that a hung mirror never
    /// looks current.
    pub fn add_to(&self, status: &mut ClusterStatus) {
        for group in &mut status.groups {
            let Some(replication) = &mut group.replica else {
                continue;
            };
            if let Some((mirror, reported)) = self.mirrors.lock().get(&group.group) {
                let age = ms(reported.elapsed());
                replication.mirror = Some(MirrorStatus {
                    lag_ms: mirror.lag_ms.map(|lag| lag.saturating_add(age)),
                    ..mirror.clone()
                });
            }
            if let Some(volume) = self.volumes.lock().get(&group.group) {
                replication.volume = Some(VolumeStatus {
                    space: volume.space.filter(|_| group.here.is_held()),
                    ..volume.clone()
                });
            }
        }
    }
}
