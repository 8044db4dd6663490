//! What became of a test notice.
//! Not here: the ways (deliver.rs).

use serde::{Deserialize, Serialize};

/// What became of a notice on one way.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivered {
    pub to: String,
    /// Why it did not arrive.
    pub why: Option<String>,
}
