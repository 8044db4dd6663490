//! The errors of fence devices. No variant contains a secret.

use super::driver::FOREIGN;
use crate::process::describe_exit;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::Duration;
use systole_protocol::time::{ms, span};

/// Why a request to a fence device failed. `option` names an option of the `#@ fence` line.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FenceError {
    #[error("ha.cf has no fence device that this node can use")]
    NoDevice,
    #[error("the fence devices are still busy with earlier requests")]
    Busy,
    /// One reason for each device that was tried.
    #[error("{}", .0.join("; "))]
    AllFailed(Vec<String>),
    /// The stored result of `systole fence test`.
    #[error("{0}")]
    FailedTest(String),
    #[error("the device reports that the node is on")]
    StillOn,
    #[error("the device cannot report the power state")]
    NoPowerState,
    #[error("{FOREIGN}")]
    UnknownNode,
    #[error(
        "the device reports that the node is off, but its heartbeats still arrive. Check that the fence line in \
         ha.cf names the right outlet, and that any `expect=` matches only the off state"
    )]
    FalseOff,
    #[error("timed out after {}", span(ms(*.0)))]
    Timeout(Duration),
    #[error("the request was interrupted")]
    Interrupted,
    /// The fence program is not installed. The text says which package provides it.
    #[error("{0}")]
    MissingProgram(String),
    #[error("cannot run {program}: {reason}")]
    Spawn { program: PathBuf, reason: String },
    #[error("fence agent action `{action}` failed ({}{hint}){output}", describe_exit(*status))]
    Agent {
        action: &'static str,
        status: ExitStatus,
        hint: &'static str,
        output: String,
    },
    #[error("unknown stonith type {0}; `stonith -L` lists the types")]
    UnknownPlugin(String),
    #[error("`stonith {arguments}` failed ({}){output}. Check the system log and these parameters: \
         {parameters}", describe_exit(*status))]
    Plugin {
        arguments: String,
        status: ExitStatus,
        output: String,
        parameters: String,
    },
    #[error("no response from the `{option}=` URL{output}{hint}")]
    NoResponse {
        option: &'static str,
        output: String,
        hint: &'static str,
    },
    #[error(
        "the `{option}=` URL returned HTTP {status}. Check the password or token, and its permissions"
    )]
    Unauthorised { option: &'static str, status: u16 },
    #[error("the `{option}=` URL returned HTTP {status}")]
    HttpStatus { option: &'static str, status: u16 },
    #[error(
        "the response from the `is=` URL matches both `expect=` and `expect-on=`, so the power state is unknown. \
         Choose words that appear in only one state"
    )]
    AmbiguousState,
    #[error(
        "the response from the `is=` URL matches neither `expect=` nor `expect-on=`, so the power state is \
         unknown. Set these options to the device's words for off and on"
    )]
    UnknownState,
    #[error("the `on=` request succeeded, but the `is=` URL still reports {expect}")]
    NotPoweredOn { expect: String },
    #[error("the `off=` request succeeded, but the `is=` URL does not report {expect}")]
    NotPoweredOff { expect: String },
    #[error("the file given for `{0}=` must contain http://HOST/PATH or https://HOST/PATH")]
    InvalidUrl(&'static str),
    #[error("the file given for `header=` must contain NAME: VALUE")]
    InvalidHeader,
    #[error("cannot read {path}: {reason}")]
    UnreadableFile { path: PathBuf, reason: String },
    #[error("{0} is empty")]
    EmptyFile(PathBuf),
    #[error("{0} must contain only the value, on one line")]
    NotOneLine(PathBuf),
    #[error("{0} is too large or not a text file")]
    NotText(PathBuf),
    #[error("{0} is not valid UTF-8: save it as UTF-8")]
    NotUtf8(PathBuf),
}
