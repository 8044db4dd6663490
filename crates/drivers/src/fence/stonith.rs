//! Drives a cluster-glue plugin through `stonith`. Like Heartbeat, this resets the node, because
//! many plugins have no `off` and none reports the power state.

use super::FenceError;
use super::driver::PowerState;
use super::program::run;
use super::secrets::{OUTPUT_MAX, Secrets, text_of};
use std::path::PathBuf;
use systole_config::fence::SecretValue;
use systole_config::find_node;
use systole_protocol::text::clean;
use systole_types::NodeName;

/// A stonith plugin with its parameters.
pub struct StonithPlugin {
    program: PathBuf,
    node: NodeName,
    kind: String,
    /// The parameters, in the format of a stonith configuration file.
    parameters: String,
    secrets: Secrets,
}

impl StonithPlugin {
    /// Prepares the parameters, reading their file if there is one.
    pub fn new(
        program: PathBuf,
        node: NodeName,
        kind: &str,
        parameters: &SecretValue,
    ) -> Result<StonithPlugin, FenceError> {
        let parameters = match parameters {
            SecretValue::Text(text) => text.clone(),
            SecretValue::File(path) => text_of(path)?.replace("\r\n", "\n"),
        };
        // Redact every parameter: only the plugin knows which is the password.
        let mut secrets = Secrets::default();
        let lines = parameters.lines().filter(|line| !line.starts_with('#'));
        lines
            .flat_map(str::split_whitespace)
            .for_each(|word| secrets.add(word, "***"));
        Ok(StonithPlugin {
            program,
            node,
            kind: kind.to_owned(),
            parameters: parameters + "\n",
            secrets,
        })
    }

    /// Checks that the plugin lists the node and that its device responds.
    pub async fn power_state(&self) -> Result<PowerState, FenceError> {
        match self.listed().await? {
            Some(_) => self.call(&["-S"]).await.map(|_| PowerState::Unknown),
            None => Ok(PowerState::Foreign),
        }
    }

    /// Resets the node.
    pub async fn reset(&self) -> Result<(), FenceError> {
        let name = self.listed().await?.ok_or(FenceError::UnknownNode)?;
        self.call(&["-T", "reset", &name]).await.map(drop)
    }

    /// Returns the node's name in the plugin's host list, if it is listed. This must be checked,
    /// because a plugin for a single BMC resets its machine whatever name it is given, and that may
    /// be the local node.
    async fn listed(&self) -> Result<Option<String>, FenceError> {
        let hosts = self.call(&["-l"]).await?;
        let is_node = |host: &&str| find_node(std::slice::from_ref(&self.node), host).is_some();
        Ok(hosts
            .lines()
            .map(str::trim)
            .find(is_node)
            .map(str::to_owned))
    }

    async fn call(&self, words: &[&str]) -> Result<String, FenceError> {
        let kind = self.kind.as_str();
        let arguments = [&["-t", kind, "-F", "/dev/stdin"], words].concat();
        let (status, output) = run(&self.program, &arguments, &self.parameters).await?;
        if status.success() {
            return Ok(output);
        }
        // stonith reports details only to syslog, so find out more for the error message.
        let (known, names) = run(&self.program, &["-t", kind, "-n"], "").await?;
        if !known.success() {
            return Err(FenceError::UnknownPlugin(kind.to_owned()));
        }
        let parameters = clean(
            &names.split_whitespace().collect::<Vec<_>>().join(" "),
            OUTPUT_MAX,
        );
        Err(FenceError::Plugin {
            arguments: words.join(" "),
            status,
            output: self.secrets.redacted_tail(&output),
            parameters,
        })
    }
}
