//! A snapshot of one unit's state, from systemd and the kernel.

use super::bus::{PROPERTIES, SystemdBus, UNIT, or_default, proxy};
use super::processes;
use std::collections::{BTreeSet, HashMap};
pub use systole_supervisor::monitoring::UnitActivity;
use systole_types::Moment;
use zbus::{OwnedObjectPath, OwnedVariant, Proxy};

/// The properties that list the units which a unit pulls in.
const STARTS: &[&str] = &["Requires", "BindsTo", "Wants", "Upholds"];
/// The properties that list the units which pull a unit in.
const STARTED_BY: &[&str] = &["RequiredBy", "BoundBy", "WantedBy", "UpheldBy"];
/// The properties that list the units which stop with a unit: the inverses of PartOf, BindsTo and
/// Requires.
const STOPS: &[&str] = &["ConsistsOf", "BoundBy", "RequiredBy"];
/// The properties for activation by sockets, timers and paths.
const TRIGGERS: &[&str] = &["Triggers"];
const TRIGGERED_BY: &[&str] = &["TriggeredBy"];

/// The state of one unit at one moment.
#[derive(Debug)]
pub struct UnitSnapshot {
    /// The canonical name, even if the unit was queried by an alias.
    pub name: String,
    pub path: String,
    pub activity: UnitActivity,
    /// `ActiveState`, such as `active` or `deactivating`.
    pub state: String,
    /// `SubState`, such as `auto-restart`.
    pub sub: String,
    /// The result of the last run, such as `success` or `signal`.
    pub result: String,
    /// Whether the unit has a job, which means that its transition was requested.
    pub has_job: bool,
    /// Whether the unit is a oneshot service without `RemainAfterExit=`.
    pub oneshot: bool,
    /// Whether the unit stays active without a process: a target, or a service with
    /// `RemainAfterExit=`.
    pub stays: bool,
    /// When the unit has last become active, on the monotonic clock.
    pub active_since: Option<Moment>,
    /// The number of automatic restarts.
    pub restarts: u32,
    /// The control group, if it has processes that systemd does not track.
    pub cgroup: Option<String>,
    /// Whether the unit does not exist, or was skipped because of a condition.
    pub skipped: bool,
    /// Whether the unit starts at boot, by itself or with a target.
    pub enabled: bool,
    /// The object path of the unit that will activate this one on demand.
    pub trigger: Option<String>,
    /// Whether the current transition has an infinite timeout.
    pub endless: bool,
    lists: HashMap<&'static str, Vec<String>>,
}

impl UnitSnapshot {
    /// Loads a unit and reads its state.
    pub async fn of(bus: &SystemdBus, name: &str) -> zbus::Result<UnitSnapshot> {
        let manager = bus.manager().await?;
        let path: OwnedObjectPath = manager.call("LoadUnit", &name).await?;
        let properties = proxy(manager.connection(), path.as_str(), PROPERTIES).await?;
        let mut all: HashMap<String, OwnedVariant> = properties.call("GetAll", &UNIT).await?;
        let keys =
            BTreeSet::from_iter([STARTS, STARTED_BY, STOPS, TRIGGERS, TRIGGERED_BY].concat());
        let lists = keys
            .into_iter()
            .map(|key| (key, take(&mut all, key).unwrap_or_default()))
            .collect();
        let mut text = |key| take::<String>(&mut all, key).unwrap_or_default();
        let name = text("Id");
        let state = text("ActiveState");
        let sub = text("SubState");
        let load = text("LoadState");
        let file = text("UnitFileState");
        let job: Option<(u32, OwnedObjectPath)> = take(&mut all, "Job");
        // A zero timestamp means that the conditions were never evaluated.
        let unmet = take(&mut all, "ConditionTimestamp").is_some_and(|at: u64| at > 0)
            && take(&mut all, "ConditionResult") == Some(false);
        let active_since = match take::<u64>(&mut all, "ActiveEnterTimestampMonotonic") {
            Some(microseconds @ 1..) => Some(Moment(microseconds.saturating_mul(1000))),
            _ => None,
        };
        let mut seen = UnitSnapshot {
            active_since,
            activity: UnitActivity::Inactive,
            result: String::new(),
            has_job: job.is_some_and(|(number, _)| number > 0),
            oneshot: false,
            stays: name.ends_with(".target"),
            restarts: 0,
            cgroup: None,
            skipped: load != "loaded" || state == "inactive" && unmet,
            endless: false,
            enabled: file.starts_with("enabled"),
            trigger: None,
            name,
            path: path.to_string(),
            state,
            sub,
            lists,
        };
        seen.read_type_properties(bus).await?;
        Ok(seen)
    }

    /// Reads the type-specific properties that matter in the current state.
    async fn read_type_properties(&mut self, bus: &SystemdBus) -> zbus::Result<()> {
        let manager = bus.manager().await?;
        let own = proxy(manager.connection(), &self.path, interface(&self.name)).await?;
        let active = matches!(self.state.as_str(), "active" | "reloading" | "refreshing");

        let result = async {
            if active {
                return Ok(String::new());
            }
            own.get_property("Result").await
        };
        let (result, restarts) = tokio::join!(result, own.get_property("NRestarts"));
        self.result = or_default(&own, result)?;
        self.restarts = or_default(&own, restarts)?;

        self.activity = match self.state.as_str() {
            _ if active => self.read_active(bus, &own).await?,
            "inactive" | "failed" => self.read_inactive(bus, &own).await?,
            _ => UnitActivity::InTransition,
        };

        if self.is_in_transition() {
            let limit = if self.state == "deactivating" {
                "TimeoutStopUSec"
            } else {
                "TimeoutStartUSec"
            };
            self.endless = own
                .get_property(limit)
                .await
                .is_ok_and(|limit: u64| limit == u64::MAX);
        }
        Ok(())
    }

    async fn read_active(
        &mut self,
        bus: &SystemdBus,
        own: &Proxy<'_>,
    ) -> zbus::Result<UnitActivity> {
        if self.stays {
            return Ok(UnitActivity::ActiveWithoutProcess);
        }
        if self.sub != "exited" {
            return Ok(UnitActivity::Runs);
        }
        self.stays = true;

        // The control group may hold a daemon that a script started, which systemd does not report.
        let group: String = or_default(own, own.get_property("ControlGroup").await)?;
        self.cgroup = (!group.is_empty() && processes::any(bus.root(), &group)).then_some(group);

        Ok(match self.cgroup {
            Some(_) => UnitActivity::Runs,
            None => UnitActivity::ActiveWithoutProcess,
        })
    }

    async fn read_inactive(
        &mut self,
        bus: &SystemdBus,
        own: &Proxy<'_>,
    ) -> zbus::Result<UnitActivity> {
        let (remains, kind) = tokio::join!(
            own.get_property("RemainAfterExit"),
            own.get_property("Type")
        );
        let remains: bool = or_default(own, remains)?;
        let kind: String = or_default(own, kind)?;
        self.stays |= remains;
        self.oneshot = !remains && kind == "oneshot";

        let exited_cleanly = self.state == "inactive" && self.result == "success";
        self.trigger = if exited_cleanly {
            self.find_trigger(bus).await?
        } else {
            None
        };

        Ok(match self.trigger {
            Some(_) => UnitActivity::OnDemand,
            None => UnitActivity::Inactive,
        })
    }

    async fn find_trigger(&self, bus: &SystemdBus) -> zbus::Result<Option<String>> {
        for name in self.triggered_by() {
            let trigger = Box::pin(UnitSnapshot::of(bus, name)).await?;
            // An elapsed timer does not fire again.
            if trigger.activity == UnitActivity::Runs && trigger.sub != "elapsed" {
                return Ok(Some(trigger.path));
            }
        }
        Ok(None)
    }

    /// Whether the unit is starting, stopping or reloading.
    pub fn is_in_transition(&self) -> bool {
        self.activity == UnitActivity::InTransition
            || matches!(self.state.as_str(), "reloading" | "refreshing")
    }

    /// Describes how the unit exited, calling it `name`.
    pub fn describe_exit(&self, name: &str) -> String {
        let socket = self.triggered_by().find(|name| name.ends_with(".socket"));
        match (self.state.as_str(), self.result.as_str(), socket) {
            ("inactive", "success" | "", Some(socket)) => {
                format!(
                    "{name} exited, and {socket} is not listening (see: systemctl status {socket})"
                )
            }
            ("inactive", "success" | "", None) => format!("{name} was stopped outside Systole"),
            (_, result, _) => {
                format!("{name} exited with result '{result}' (see: systemctl status {name})")
            }
        }
    }

    /// Whether a signal or the OOM killer ended the unit, which need not be its own fault.
    pub fn was_killed(&self) -> bool {
        matches!(self.result.as_str(), "signal" | "oom-kill")
    }

    /// Whether the unit is waiting for an automatic restart.
    pub fn awaits_restart(&self) -> bool {
        self.sub.starts_with("auto-restart")
    }

    fn names(&self, lists: &'static [&'static str]) -> impl Iterator<Item = &String> {
        lists
            .iter()
            .filter_map(|list| self.lists.get(list))
            .flatten()
    }

    /// Returns the units that this one pulls in.
    pub fn starts(&self) -> impl Iterator<Item = &String> {
        self.names(STARTS)
    }

    /// Returns the units that stop with this one.
    pub fn stops(&self) -> impl Iterator<Item = &String> {
        self.names(STOPS)
    }

    /// Returns the units that this one activates on demand.
    pub fn triggers(&self) -> impl Iterator<Item = &String> {
        self.names(TRIGGERS)
    }

    /// Returns the sockets, timers and paths that activate this unit.
    pub fn triggered_by(&self) -> impl Iterator<Item = &String> {
        self.names(TRIGGERED_BY)
    }

    /// Whether every unit that wants or requires this unit is in `known`.
    pub fn is_only_for(&self, known: &BTreeSet<String>) -> bool {
        self.names(STARTED_BY).all(|by| known.contains(by))
    }
}

/// Returns the D-Bus interface with the type-specific properties of a unit.
fn interface(name: &str) -> &'static str {
    match name.rsplit('.').next() {
        Some("socket") => "org.freedesktop.systemd1.Socket",
        Some("timer") => "org.freedesktop.systemd1.Timer",
        Some("path") => "org.freedesktop.systemd1.Path",
        Some("mount") => "org.freedesktop.systemd1.Mount",
        _ => "org.freedesktop.systemd1.Service",
    }
}

fn take<T: TryFrom<OwnedVariant>>(all: &mut HashMap<String, OwnedVariant>, key: &str) -> Option<T> {
    all.remove(key).and_then(|value| T::try_from(value).ok())
}
