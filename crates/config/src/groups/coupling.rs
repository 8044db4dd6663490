//! Decides which resources of a group must restart when an earlier one fails, is added or is removed.
//!
//! Servers reach each other through sockets, and on a single machine one restarts without the others.
//! Where that is not enough, their units say so, and systemd acts on it. Nothing like that is known of a
//! script or a disk.

use crate::configuration::{Resource, ResourceKind};

/// How closely a service is tied to the others in its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Coupling {
    /// A unit, Apache, a Compose project or a replicated database.
    Server,
    /// It needs no server, but later services must not run without it: a mirror or a kernel route.
    Foundation,
    /// It may need all earlier services, and all later ones may need it: a disk, a script or an agent.
    Tight,
}

impl Coupling {
    /// Returns whether a service must restart when an `earlier` one of its group starts or stops.
    pub fn restarts_with(self, earlier: Coupling) -> bool {
        self == Coupling::Tight || earlier != Coupling::Server
    }
}

impl Resource {
    /// Returns how closely the resource is tied to the others in its group.
    pub fn coupling(&self) -> Coupling {
        if self.is_mirror {
            return Coupling::Foundation;
        }
        if self.is_replicated_database() {
            return Coupling::Server;
        }
        if self.is_disk() || self.replica_script.is_some() {
            return Coupling::Tight;
        }

        match &self.kind {
            ResourceKind::Systemd { unit } if unit.ends_with("mount") => Coupling::Tight,
            ResourceKind::Systemd { .. } | ResourceKind::Apache | ResourceKind::Compose => {
                Coupling::Server
            }
            ResourceKind::Route(_) => Coupling::Foundation,
            _ => Coupling::Tight,
        }
    }
}
