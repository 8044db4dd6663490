//! What a witness machine answers on the control socket.
//! Not here: how it is shown (ctl/witness).

use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use systole_core::NodeName;
use systole_core::status::Witnessed;

/// One pair of which this machine is the witness.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Witnessing {
    /// Where its files lie.
    pub directory: PathBuf,
    /// What that pair calls this machine, and what is heard of its nodes. Nothing while the files were never right.
    pub name: Option<NodeName>,
    pub nodes: Vec<Witnessed>,
    /// What is wrong with the files as they are.
    pub trouble: Option<String>,
}
