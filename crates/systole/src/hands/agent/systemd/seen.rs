//! One unit at one moment, as systemd and the kernel show it.
//! Not here: which other units count for it (whole.rs), what follows from a change (watch.rs).

use super::bus::{Bus, PROPERTIES, UNIT, proxy};
use super::processes;
use std::collections::{BTreeSet, HashMap};
use zbus::{OwnedObjectPath, OwnedVariant};

/// The units that its start starts.
const STARTS: &[&str] = &["Requires", "BindsTo", "Wants", "Upholds"];
/// The units whose start starts it.
const STARTED_BY: &[&str] = &["RequiredBy", "BoundBy", "WantedBy", "UpheldBy"];
/// The units that stop with it: PartOf, BindsTo and Requires, seen from the other end.
const STOPS: &[&str] = &["ConsistsOf", "BoundBy", "RequiredBy"];
/// What it starts when that is needed, and what starts it so: sockets, timers, paths.
const TRIGGERS: &[&str] = &["Triggers"];
const TRIGGERED_BY: &[&str] = &["TriggeredBy"];

/// What a unit does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Doing {
    /// It has a process, or systemd itself does its work: a socket listens, a timer waits.
    Runs,
    /// It has ended well, and is started when it is needed.
    Waits,
    /// Active without a process: others do its work, or nobody.
    Stays,
    /// On its way up or down.
    Moves,
    Rests,
}

/// One unit.
#[derive(Debug)]
pub struct Seen {
    /// Its own name, by whatever name it was asked for.
    pub name: String,
    pub path: String,
    pub doing: Doing,
    /// In a word of systemd: `active`, `deactivating`.
    pub state: String,
    /// In a closer one: `auto-restart`.
    pub sub: String,
    /// How it has ended: `success`, `signal`.
    pub result: String,
    /// Somebody has asked systemd for what it does.
    pub asked: bool,
    /// It does its work once, and is done.
    pub once: bool,
    /// It stays active without a process: a target, or a service with `RemainAfterExit=`.
    pub stays: bool,
    /// How often systemd has restarted it by itself.
    pub restarts: u32,
    /// The control group by which alone its processes are known.
    pub group: Option<String>,
    /// There is no such unit, or a condition kept it from being started.
    pub left_out: bool,
    /// It is started at each boot, by itself or with a target.
    pub enabled: bool,
    /// What will start it when it is needed.
    pub trigger: Option<String>,
    /// systemd lets it be on its way for ever.
    pub endless: bool,
    lists: HashMap<&'static str, Vec<String>>,
}

impl Seen {
    pub async fn of(bus: &Bus, name: &str) -> zbus::Result<Seen> {
        let manager = bus.manager().await?;
        let path: OwnedObjectPath = manager.call("LoadUnit", &name).await?;
        let properties = proxy(manager.connection(), path.as_str(), PROPERTIES).await?;
        let mut all: HashMap<String, OwnedVariant> = properties.call("GetAll", &UNIT).await?;
        let keys = BTreeSet::from_iter([STARTS, STARTED_BY, STOPS, TRIGGERS, TRIGGERED_BY].concat());
        let lists = keys.into_iter().map(|key| (key, take(&mut all, key).unwrap_or_default())).collect();
        let mut text = |key| take::<String>(&mut all, key).unwrap_or_default();
        let (name, state, sub) = (text("Id"), text("ActiveState"), text("SubState"));
        let (load, file) = (text("LoadState"), text("UnitFileState"));
        let job: Option<(u32, OwnedObjectPath)> = take(&mut all, "Job");
        // Without a time nobody has tried.
        let unmet = take(&mut all, "ConditionTimestamp").is_some_and(|at: u64| at > 0)
            && take(&mut all, "ConditionResult") == Some(false);
        let mut seen = Seen {
            doing: Doing::Rests,
            result: String::new(),
            asked: job.is_some_and(|(number, _)| number > 0),
            once: false,
            stays: name.ends_with(".target"),
            restarts: 0,
            group: None,
            left_out: load != "loaded" || state == "inactive" && unmet,
            endless: false,
            enabled: file.starts_with("enabled"),
            trigger: None,
            name,
            path: path.to_string(),
            state,
            sub,
            lists,
        };
        seen.look_closer(bus).await?;
        Ok(seen)
    }

    /// What only units of its type have is asked for where it matters.
    async fn look_closer(&mut self, bus: &Bus) -> zbus::Result<()> {
        let manager = bus.manager().await?;
        let own = proxy(manager.connection(), &self.path, interface(&self.name)).await?;
        let text = async |key| own.get_property::<String>(key).await.unwrap_or_default();
        let active = matches!(self.state.as_str(), "active" | "reloading" | "refreshing");
        let result = async { if active { String::new() } else { text("Result").await } };
        let restarts = async { own.get_property("NRestarts").await.unwrap_or_default() };
        (self.result, self.restarts) = tokio::join!(result, restarts);
        self.doing = match self.state.as_str() {
            _ if active && self.stays => Doing::Stays,
            _ if active && self.sub != "exited" => Doing::Runs,
            _ if active => {
                self.stays = true;
                // A daemon that a script has started may be in it, and systemd says no word of that.
                let group = text("ControlGroup").await;
                self.group = (!group.is_empty() && processes::any(bus.root(), &group)).then_some(group);
                if self.group.is_some() { Doing::Runs } else { Doing::Stays }
            }
            "inactive" | "failed" => {
                let remains = async { own.get_property::<bool>("RemainAfterExit").await.unwrap_or_default() };
                let (remains, kind) = tokio::join!(remains, text("Type"));
                (self.stays, self.once) = (self.stays || remains, !remains && kind == "oneshot");
                let well = self.state == "inactive" && self.result == "success";
                self.trigger = if well { self.find_trigger(bus).await? } else { None };
                if self.trigger.is_some() { Doing::Waits } else { Doing::Rests }
            }
            _ => Doing::Moves,
        };
        if self.is_on_its_way() {
            let limit = if self.state == "deactivating" { "TimeoutStopUSec" } else { "TimeoutStartUSec" };
            self.endless = own.get_property(limit).await.is_ok_and(|limit: u64| limit == u64::MAX);
        }
        Ok(())
    }

    async fn find_trigger(&self, bus: &Bus) -> zbus::Result<Option<String>> {
        for name in self.triggered_by() {
            let trigger = Box::pin(Seen::of(bus, name)).await?;
            // A timer that has elapsed comes back no more.
            if trigger.doing == Doing::Runs && trigger.sub != "elapsed" {
                return Ok(Some(trigger.path));
            }
        }
        Ok(None)
    }

    /// Also a reload, although it serves meanwhile.
    pub fn is_on_its_way(&self) -> bool {
        self.doing == Doing::Moves || matches!(self.state.as_str(), "reloading" | "refreshing")
    }

    /// How it has ended, in a sentence; `name`: by which people know it.
    pub fn end(&self, name: &str) -> String {
        let socket = self.triggered_by().find(|name| name.ends_with(".socket"));
        match (self.state.as_str(), self.result.as_str(), socket) {
            ("inactive", "success" | "", Some(socket)) => {
                format!("{name} has ended, and {socket} does not listen (see: systemctl status {socket})")
            }
            ("inactive", "success" | "", None) => format!("{name} was stopped, and not by this program"),
            (_, result, _) => format!("{name} has ended: {result} (see: systemctl status {name})"),
        }
    }

    /// By somebody else: that proves nothing against it.
    pub fn was_killed(&self) -> bool {
        matches!(self.result.as_str(), "signal" | "oom-kill")
    }

    /// systemd is about to start it again by itself.
    pub fn pauses(&self) -> bool {
        self.sub.starts_with("auto-restart")
    }

    fn names(&self, lists: &'static [&'static str]) -> impl Iterator<Item = &String> {
        lists.iter().filter_map(|list| self.lists.get(list)).flatten()
    }

    pub fn starts(&self) -> impl Iterator<Item = &String> {
        self.names(STARTS)
    }

    pub fn stops(&self) -> impl Iterator<Item = &String> {
        self.names(STOPS)
    }

    pub fn triggers(&self) -> impl Iterator<Item = &String> {
        self.names(TRIGGERS)
    }

    pub fn triggered_by(&self) -> impl Iterator<Item = &String> {
        self.names(TRIGGERED_BY)
    }

    /// Nobody but these starts it.
    pub fn is_only_for(&self, known: &BTreeSet<String>) -> bool {
        self.names(STARTED_BY).all(|by| known.contains(by))
    }
}

/// Where systemd keeps what only units of this type have.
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
