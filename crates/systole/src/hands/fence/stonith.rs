//! A plugin of cluster-glue, through its program `stonith`. It resets, as under Heartbeat: many plugins have no `off`, and none
//! can say whether a node is off. Not here: running it (program.rs).

use super::FenceError;
use super::program::run;
use super::secrets::{OUTPUT_MAX, Secrets, text_of};
use super::switch::Power;
use crate::text::clean;
use std::path::PathBuf;
use systole_config::fence::Value;
use systole_config::find_node;
use systole_core::NodeName;

pub struct Plugin {
    program: PathBuf,
    node: NodeName,
    kind: String,
    /// As its file would hold them.
    parameters: String,
    secrets: Secrets,
}

impl Plugin {
    pub fn new(program: PathBuf, node: NodeName, kind: &str, parameters: &Value) -> Result<Plugin, FenceError> {
        let parameters = match parameters {
            Value::Text(text) => text.clone(),
            Value::File(path) => text_of(path)?,
        };
        // Only the plugin knows which of them is the password.
        let mut secrets = Secrets::default();
        let lines = parameters.lines().filter(|line| !line.starts_with('#'));
        lines.flat_map(str::split_whitespace).for_each(|word| secrets.add(word, "***"));
        Ok(Plugin { program, node, kind: kind.to_owned(), parameters: parameters + "\n", secrets })
    }

    pub async fn look(&self) -> Result<Power, FenceError> {
        match self.listed().await? {
            Some(_) => self.call(&["-S"]).await.map(|_| Power::Untold),
            None => Ok(Power::Foreign),
        }
    }

    pub async fn reset(&self) -> Result<(), FenceError> {
        let name = self.listed().await?.ok_or(FenceError::UnknownNode)?;
        self.call(&["-T", "reset", &name]).await.map(drop)
    }

    /// What it calls the node. A plugin for one board resets that board whatever name it is given, and that may be ours.
    async fn listed(&self) -> Result<Option<String>, FenceError> {
        let hosts = self.call(&["-l"]).await?;
        let is_node = |host: &&str| find_node(std::slice::from_ref(&self.node), host).is_some();
        Ok(hosts.lines().map(str::trim).find(is_node).map(str::to_owned))
    }

    async fn call(&self, words: &[&str]) -> Result<String, FenceError> {
        let kind = self.kind.as_str();
        let arguments = [&["-t", kind, "-F", "/dev/stdin"], words].concat();
        let (status, output) = run(&self.program, &arguments, &self.parameters).await?;
        if status.success() {
            return Ok(output);
        }
        // It says little but to the system log.
        let (known, names) = run(&self.program, &["-t", kind, "-n"], "").await?;
        if !known.success() {
            return Err(FenceError::UnknownPlugin(kind.to_owned()));
        }
        let parameters = clean(&names.split_whitespace().collect::<Vec<_>>().join(" "), OUTPUT_MAX);
        Err(FenceError::Plugin { arguments: words.join(" "), status, output: self.secrets.said(&output), parameters })
    }
}
