//! What is amiss and lasts, as hands tells it at the control socket, and heart at the bridge.
//! Not here: what is known at this moment (found.rs).

use super::Fixed;
use super::LostRoute;
use super::Rival;
use super::Service;
use serde::{Deserialize, Serialize};

/// What findings about ha.cf, haresources and authkeys are about.
pub const FILES: &str = "the files of this node";

/// Something amiss that needs no form of its own.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// What it is about, in a few words; a later finding about the same replaces this one.
    pub about: String,
    /// A sentence for people, with what to do.
    pub text: String,
    /// The group that cannot do well for it, by its key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// Good to know, and no reason to do anything soon: the verdict stays as it is.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub remark: bool,
}

impl Finding {
    pub fn new(about: impl Into<String>, text: impl Into<String>) -> Finding {
        Finding { about: about.into(), text: text.into(), group: None, remark: false }
    }
}

/// All of it as the control socket tells it, beside heart's status.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Found {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rivals: Vec<Rival>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fixed: Vec<Fixed>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<LostRoute>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<Service>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<Finding>,
}
