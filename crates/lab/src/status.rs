//! What `systole status --json` prints, read as a user's script reads it. It shares no type with the daemon, so a renamed
//! field fails here. Fields that the first released version lacks are optional.
//! Not here: fields that neither demo, benches nor tests look at.

use crate::Node;
use anyhow::{Context, Result};
use serde::Deserialize;
use serde_json::Value;

/// Empty while no daemon answers.
#[derive(Debug, Clone, Default, Deserialize)]
pub struct Status {
    pub node: String,
    pub generation: u64,
    pub hands: bool,
    pub nodes: Vec<Peer>,
    pub media: Vec<Medium>,
    pub pings: Vec<Ping>,
    pub groups: Vec<Group>,
    #[serde(default)]
    pub rivals: Vec<Rival>,
}

#[derive(Debug, Clone, Default, Deserialize)]
pub struct Peer {
    pub name: String,
    pub me: bool,
    pub state: String,
    pub systole: Option<bool>,
    /// Each is a word, or an object with that word as its key.
    pub named: Vec<Value>,
    pub last_beat_ms: Option<u64>,
    pub links: Vec<Link>,
    pub silence: Option<Silence>,
}

#[derive(Debug, Clone, Default, Deserialize)]
pub struct Link {
    pub link: String,
    pub up: bool,
    pub last_beat_ms: Option<u64>,
}

#[derive(Debug, Clone, Deserialize)]
pub struct Silence {
    pub verdict: String,
}

#[derive(Debug, Clone, Deserialize)]
pub struct Medium {
    pub link: String,
    pub open: bool,
    pub detail: String,
    pub power: Option<String>,
}

#[derive(Debug, Clone, Deserialize)]
pub struct Ping {
    pub name: String,
    pub alive: bool,
}

#[derive(Debug, Clone, Default, Deserialize)]
pub struct Group {
    pub key: String,
    pub owners: Vec<String>,
    pub here: String,
    pub fitness: String,
    pub why: String,
    pub warm: Option<Warm>,
}

#[derive(Debug, Clone, Deserialize)]
pub struct Warm {
    pub here: String,
    pub others: Vec<(String, bool)>,
}

#[derive(Debug, Clone, Deserialize)]
pub struct Rival {
    pub address: Option<String>,
    pub by: String,
    #[serde(default)]
    pub unanswered: bool,
}

impl Status {
    /// Runs the command on a machine.
    ///
    /// # Errors
    /// The machine is off, or as [`Status::read`].
    pub fn of(node: &Node) -> Result<Status> {
        // Without the files a released version simulates no protection level, which would load the machine that is being measured.
        let done = node.run(&["systole", "--config-dir", "/nowhere", "status", "--json"])?;
        Status::read(&serde_json::from_str(&done.out).unwrap_or_default())
    }

    /// # Errors
    /// A field is missing or has another type.
    pub fn read(json: &Value) -> Result<Status> {
        if json.get("nodes").is_none() {
            return Ok(Status::default());
        }
        Status::deserialize(json).with_context(|| format!("this status cannot be read: {json}"))
    }

    /// The node of that name, or an empty one.
    pub fn node(&self, name: &str) -> Peer {
        self.nodes.iter().find(|node| node.name == name).cloned().unwrap_or_default()
    }

    /// The first group, or an empty one.
    pub fn group(&self) -> Group {
        self.groups.first().cloned().unwrap_or_default()
    }

    /// What a cable reports of the other machine's power.
    pub fn power(&self) -> Option<&str> {
        self.media.iter().find_map(|medium| medium.power.as_deref())
    }

    /// All nodes are active on all links, no group is moving, and warm services are ready.
    pub fn is_settled(&self) -> bool {
        !self.groups.is_empty()
            && self.groups.iter().all(|group| group.is_still() && (group.warm.is_none() || group.is_warm()))
            && self.nodes.iter().all(|node| node.state == "active" && node.links.iter().all(|link| link.up))
    }
}

impl Peer {
    /// The link of that name, or one that is down.
    pub fn link(&self, name: &str) -> Link {
        self.links.iter().find(|link| link.link == name).cloned().unwrap_or_default()
    }
}

impl Group {
    pub fn is_still(&self) -> bool {
        self.here == "running" || self.here == "idle"
    }

    pub fn is_warm(&self) -> bool {
        self.warm.as_ref().is_some_and(|warm| warm.here == "warm")
    }
}
