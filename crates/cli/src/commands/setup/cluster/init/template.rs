//! The text of the files that `systole init` writes. Their comments are short, because the
//! invitation carries them.

use super::network::ServiceAddress;
use crate::commands::setup::cluster::distance::DISTANT_TIMERS;
use crate::commands::setup::cluster::files::{ClusterFiles, FileContents};
use anyhow::{Result, ensure};
use systole_types::NodeName;

const LAN_TIMERS: &str = "# A silent node is dead after 2 s.\n#@ profile default";

/// The settings of a new cluster.
pub struct NewCluster {
    pub home: NodeName,
    pub peers: Vec<NodeName>,
    pub address: Option<ServiceAddress>,
    /// The group's `#@` lines, without that prefix.
    pub settings: Vec<String>,
    /// The link directives of ha.cf.
    pub links: Vec<String>,
    pub port: u16,
    /// Why the default timers do not suit the network.
    pub long_timers: Option<&'static str>,
    /// The replica and the mirror, which start before the address.
    pub data: Vec<String>,
    pub services: Vec<String>,
    pub witness: Option<String>,
}

impl NewCluster {
    /// Returns the files. Fails if an argument would start a comment or another line in them.
    pub fn files(&self, authkeys: String) -> Result<ClusterFiles> {
        let arguments = self.services.iter().chain(&self.data).chain(&self.witness);
        // A second project is addressed as `compose#2`.
        let settings = self
            .settings
            .iter()
            .map(|line| line.trim_start_matches("compose#"));
        for argument in arguments.map(String::as_str).chain(settings) {
            ensure!(
                !argument.contains(char::is_control) && !argument.contains(['#', '\\']),
                "{argument:?} must not contain a control character, `#` or `\\`"
            );
        }
        Ok(ClusterFiles {
            ha_cf: FileContents {
                text: self.ha_cf().into(),
                private: false,
            },
            haresources: FileContents {
                text: self.haresources().into(),
                private: false,
            },
            authkeys: FileContents {
                text: format!("# The cluster's secret key.\n{authkeys}").into(),
                private: true,
            },
        })
    }

    fn ha_cf(&self) -> String {
        let NewCluster { home, port, .. } = self;
        let peers = self
            .peers
            .iter()
            .map(NodeName::as_str)
            .collect::<Vec<_>>()
            .join(" ");
        let links = self.links.join("\n");
        let timers = if self.long_timers.is_some() {
            format!(
                "# A silent node is dead after 10 s.\n{}",
                DISTANT_TIMERS.join("\n")
            )
        } else {
            LAN_TIMERS.to_owned()
        };
        let mut text = format!(
            "# See `man ha.cf`. Lines that begin with \"#@\" are settings.\n\
             node {home} {peers}\n\n\
             {timers}\n\n\
             # Heartbeat links.\n\
             udpport {port}\n\
             {links}\n\n\
             # Groups do not move back by themselves.\n\
             auto_failback off\n\n\
             # `systole apply` may change all nodes. The key then gives root on each.\n\
             #@ apply allow\n"
        );
        if let Some(witness) = &self.witness {
            text.push_str(&format!("\n# The third vote.\n#@ witness {witness}\n"));
        }
        text
    }

    fn haresources(&self) -> String {
        format!(
            "# Home node, then the resources in start order. See `man haresources`.\n{}\n",
            self.group()
        )
    }

    /// Returns the group's lines in haresources.
    pub fn group(&self) -> String {
        let mut words = vec![self.home.to_string()];
        words.extend_from_slice(&self.data);
        words.extend(
            self.address
                .iter()
                .map(|address| format!("IPaddr2::{address}")),
        );
        words.extend_from_slice(&self.services);

        let mut text = words.join(" ");
        text.extend(
            self.settings
                .iter()
                .map(|setting| format!("\n#@ {setting}")),
        );
        text
    }
}

/// Returns ` NAME=VALUE,...`, or nothing if there are no values.
pub fn list_option(name: &str, values: impl Iterator<Item = String>) -> Result<String> {
    let values: Vec<_> = values.collect();
    for value in &values {
        ensure!(
            !value.contains(|letter: char| letter.is_whitespace() || "#,\\\"'".contains(letter)),
            "haresources cannot name {value:?}; use a path without spaces, quotes, commas and `#`"
        );
    }
    if values.is_empty() {
        return Ok(String::new());
    }
    Ok(format!(" {name}={}", values.join(",")))
}
