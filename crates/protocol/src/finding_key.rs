//! The key that identifies a finding (an ongoing problem). A later finding with the same key replaces the earlier one.

use serde::{Deserialize, Serialize};
use std::fmt;

/// Defines [`FindingKind`] from rows of variant, identifier and title. `{}` stands for the subject.
macro_rules! finding_kinds {
    ($($kind:ident => $identifier:literal, $title:literal;)+) => {
        /// The part of a node that a finding concerns.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum FindingKind {
            $($kind,)+
        }

        impl FindingKind {
            const ALL: &[FindingKind] = &[$(FindingKind::$kind,)+];

            fn identifier(self) -> &'static str {
                match self {
                    $(FindingKind::$kind => $identifier,)+
                }
            }

            fn title(self) -> &'static str {
                match self {
                    $(FindingKind::$kind => $title,)+
                }
            }
        }
    };
}

// Identifiers must never change: they are the `about` field in JSON and a label of the `systole_finding` metric. Titles are for
// people and may be reworded. Parsing takes the first identifier that matches, so specific rows come before general ones.
finding_kinds! {
    Configuration => "the files of this node", "configuration of this node";
    NodeCount => "the number of nodes", "number of nodes";
    NodeName => "the node name {}", "duplicate node name {}";
    LockedMemory => "locked memory", "memory locking";
    Realtime => "the real-time class", "real-time scheduling";
    Watchdog => "the watchdog", "watchdog";
    Recording => "the recording", "recording";
    StateDirectory => "the state directory", "state directory";
    StateFile => "the file {} of the state directory", "state file {}";
    ControlSocket => "the control socket", "control socket";
    WebPage => "the page for browsers", "status page";
    Clock => "the clock of {}", "clock of {}";
    Notifications => "notices to {}", "notifications to {}";
    SplitBrain => "a past split brain", "past split brain";
    WitnessHost => "the machine of the witness", "location of the witness";
    WitnessKey => "the key for the witness", "SSH key for the witness";
    WitnessLogin => "the login to the witness", "SSH login to the witness";
    Fence => "the fence of {}", "fence device of {}";
    FenceTest => "the fence test of {}", "fence test of {}";
    FallbackFence => "fence {}", "fence device {}";
    FenceLine => "line {} of ha.cf", "line {} of ha.cf";
    Bmc => "the management board of {}", "BMC of {}";
    Replica => "the copy of {}", "replica";
    DivergedData => "what was set aside of {}", "diverged data of {}";
    AddressConflict => "the machine {}", "address conflict with {}";
    ConflictDetection => "the ear for other machines", "address conflict detection";
    AddressLifetime => "the lifetime of {}", "address lifetime of {}";
    ArpSuppression => "ARP on {}", "ARP on {}";
    Route => "the route {}", "route {}";
    KernelEvents => "the events of the kernel", "monitoring of network interfaces";
    ServiceProbe => "the service at {}", "service probe of {}";
    Service => "the service {}", "service {}";
    DiskSpace => "the disk space of this node", "disk space";
    ServicePreflight => "the start of {}", "preflight check of a service";
    AddressPreflight => "the addresses of {}", "preflight check of the service addresses";
    StrayService => "the services of {} on the standby", "service running on the standby";
    NodeCheck => "node check {}", "node check {}";
    GroupHook => "hook of {}", "hook of {}";
    Keepalived => "keepalived", "conflict with keepalived";
    Hook => "{}", "{}";
}

impl FindingKind {
    /// Returns the key for one subject of this kind, such as a node name, an address or a path.
    pub fn of(self, subject: impl fmt::Display) -> FindingKey {
        FindingKey { kind: self, subject: subject.to_string() }
    }

    fn parse(self, identifier: &str) -> Option<FindingKey> {
        match self.identifier().split_once("{}") {
            Some((prefix, suffix)) => Some(self.of(identifier.strip_prefix(prefix)?.strip_suffix(suffix)?)),
            None => (identifier == self.identifier()).then(|| self.into()),
        }
    }
}

/// The kind and subject of a finding. Serialises as its stable identifier, and displays as its title.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct FindingKey {
    pub kind: FindingKind,
    subject: String,
}

impl FindingKey {
    /// Returns the key's stable identifier, as used in JSON and in metric labels.
    pub fn identifier(&self) -> String {
        self.kind.identifier().replace("{}", &self.subject)
    }
}

impl fmt::Display for FindingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.kind.title().replace("{}", &self.subject))
    }
}

impl From<FindingKind> for FindingKey {
    fn from(kind: FindingKind) -> FindingKey {
        kind.of("")
    }
}

impl From<String> for FindingKey {
    /// Parses an identifier. One that matches no kind, perhaps from another version, is preserved as a `Hook` key,
    /// because a hook's identifier is just its path.
    fn from(identifier: String) -> FindingKey {
        let known = FindingKind::ALL.iter().find_map(|kind| kind.parse(&identifier));
        known.unwrap_or_else(|| FindingKind::Hook.of(identifier))
    }
}

impl From<FindingKey> for String {
    fn from(key: FindingKey) -> String {
        key.identifier()
    }
}

#[cfg(test)]
mod tests {
    use super::{FindingKey, FindingKind};

    #[test]
    fn every_key_is_recovered_from_its_identifier() {
        for kind in FindingKind::ALL {
            let key = kind.of(if kind.identifier().contains("{}") { "beta" } else { "" });
            assert_eq!(FindingKey::from(key.identifier()), key);
        }
    }

    #[test]
    fn json_has_the_released_identifier_and_not_the_title() {
        let key = FindingKind::Notifications.of("ops@example.org");
        assert_eq!(serde_json::json!(key), "notices to ops@example.org");
        assert_eq!(key.to_string(), "notifications to ops@example.org");
    }

    #[test]
    fn unknown_identifier_is_preserved() {
        assert_eq!(FindingKey::from("something newer".to_owned()).identifier(), "something newer");
    }
}
