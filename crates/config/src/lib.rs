//! Parses ha.cf, haresources and authkeys into a [`Configuration`], or into diagnostics with source positions and
//! fixes.
//!
//! The crate does no IO: the caller passes the files as [`Sources`] and the facts about the host as [`Surroundings`].
//! Start at [`read()`] and [`fix()`].
#![forbid(unsafe_code)]

pub mod address;
pub mod authkeys;
mod called;
mod changes;
mod common;
pub mod configuration;
pub mod diagnostic;
pub mod directives;
mod directory;
pub mod duration;
mod edited;
mod extension;
mod fencing;
mod fix;
mod groups;
mod ha_cf;
mod haresources;
mod identity;
pub mod level;
mod line;
mod links;
mod lookup;
mod moving;
mod nodes;
pub mod profile;
mod read;
mod secrets;
mod services;
mod sources;
pub mod suggest;
pub mod surroundings;
mod text;
mod third;
mod timing;
mod tokens;
mod typed;
pub mod watching;
mod words;

pub use address::{AddressError, AddressSpec};
pub use authkeys::{AuthKeys, Key, KeyName, Method, Protection, Rotation, RotationError};
pub use called::{called, labels, service_names};
pub use changes::{Changes, Ended};
pub use common::{common_lines, former_common_lines};
pub use configuration::{
    Configuration, GATEWAY, Group, LogTarget, Logging, Medium, PingNode, Realtime, Resource, ResourceKind,
};
pub use diagnostic::{Diagnostic, FileKind, Fix, Place, Severity};
pub use edited::{Edited, edited};
pub use extension::fence::{self, Fence};
pub use extension::notify::{Hook, HookFormat, Receiver};
pub use extension::table::{EXTENSIONS, Extension, Place as ExtensionPlace};
pub use extension::witness::{Etcd, Folder, Witness};
pub use fencing::{paths_of_fences, unknown_fence_nodes};
pub use fix::{Fixed, FixedFile, fix};
pub use nodes::find as find_node;
pub use profile::Profile;
pub use read::{Reading, read, read_authkeys};
pub use sources::{FILE_MAX, SourceFile, Sources, Unreadable, Why};
pub use surroundings::{Catalogue, DirectoryFact, InterfaceFact, Surroundings};
pub use text::{first_line, plain_text};
pub use third::Duty;
pub use watching::Watching;
pub use words::printable;
