//! A machine with a Systole daemon on it.
//! Not here: what the daemon says of the cluster (status.rs).

use crate::{Finished, Logs, Node, Process, last_lines};
use anyhow::{Context, Result, ensure};

const LOG: &str = "systoled";

#[derive(Debug)]
pub struct Member {
    /// The newest one, also after its end. Dropped before the machine.
    pub daemon: Option<Process>,
    pub node: Node,
}

impl Member {
    pub fn new(node: Node) -> Member {
        Member { daemon: None, node }
    }

    pub fn name(&self) -> &str {
        self.node.name()
    }

    /// Starts a daemon by this command line.
    ///
    /// # Errors
    /// The machine is off, or the program does not start.
    pub fn launch(&mut self, words: &[&str]) -> Result<()> {
        self.daemon = Some(self.node.spawn(LOG, words)?);
        Ok(())
    }

    /// The running daemon.
    ///
    /// # Errors
    /// None was started, or it has ended.
    pub fn alive(&self) -> Result<&Process> {
        let daemon = self.daemon.as_ref().with_context(|| format!("no daemon was started on {}", self.name()))?;
        ensure!(daemon.running(), "the daemon on {} has ended by itself", self.name());
        Ok(daemon)
    }

    /// Runs `systole` with these words.
    ///
    /// # Errors
    /// As [`Node::run`].
    pub fn command(&self, words: &[&str]) -> Result<Finished> {
        self.node.run(&[&["systole"], words].concat())
    }

    /// The output of all its daemons so far.
    pub fn said(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(self.node.log(LOG)).unwrap_or_default()).into_owned()
    }
}

impl Logs for Member {
    fn logs(&self) -> String {
        format!("--- {}\n{}\n", self.name(), last_lines(&self.said(), 25))
    }
}
