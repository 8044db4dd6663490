//! A protection level as `check` and `rehearse` report it.

/// How well a cluster is protected against split brain and data loss.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LevelSummary {
    /// The protection level, from 0 to 4.
    pub number: u8,
    /// True if the cluster has two nodes and no witness, and its protection level is below 3.
    pub lacks_witness: bool,
    /// A description of what this protection level guarantees.
    pub means: &'static str,
    /// The name of the worst single fault that limits the protection level.
    pub fault: Option<String>,
    /// The reason why the protection level is not higher.
    pub because: String,
}

/// A configuration change that raises the protection level, and the resulting level.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LevelProposal {
    /// The ha.cf line for an additional link.
    pub line: Option<String>,
    /// Address expiry must be switched on.
    pub expire: bool,
    /// The protection level after the proposed change.
    pub level: u8,
}
