//! The result of a test notification.

use serde::{Deserialize, Serialize};

/// The result of delivering a notification to one recipient.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeliveryReport {
    pub to: String,
    /// The error, if delivery failed.
    pub why: Option<String>,
}
