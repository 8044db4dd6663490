//! The status that a witness machine reports on its control socket.

use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use systole_types::NodeName;
use systole_types::status::WitnessedNode;

/// One cluster that this witness serves.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WitnessedPairStatus {
    /// The cluster's configuration directory.
    pub directory: PathBuf,
    /// The witness's name in that cluster, or `None` if the configuration has never been valid.
    pub name: Option<NodeName>,
    pub nodes: Vec<WitnessedNode>,
    /// The error in the current configuration, if any.
    pub trouble: Option<String>,
}
