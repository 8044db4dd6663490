//! Parses ha.cf, haresources and authkeys into a [`Configuration`], or into diagnostics with source positions and
//! fixes.
//!
//! The crate does no IO: the caller passes the files as [`ConfigSources`] and the facts about the host as [`HostFacts`].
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
pub use authkeys::{AuthKey, AuthKeys, AuthMethod, KeyName, KeyRotation, KeySummary, RotationError};
pub use called::{group_aliases, labels, service_names};
pub use changes::{ResourceChanges, StoppedResource};
pub use common::{common_lines, former_common_lines};
pub use configuration::{
    Configuration, GATEWAY, LinkConfig, LogTarget, LoggingConfig, PingNode, RealtimeConfig, Resource, ResourceGroup,
    ResourceKind,
};
pub use diagnostic::{Diagnostic, FileKind, Severity, SourceLocation, SuggestedFix};
pub use edited::{FileDifference, edited};
pub use extension::fence::{self, NodeFence};
pub use extension::notify::{NotifyTarget, Webhook, WebhookFormat};
pub use extension::table::{EXTENSIONS, Extension, SettingScope as ExtensionPlace};
pub use extension::witness::{EtcdConfig, StoreLocation, WitnessConfig};
pub use fencing::{paths_of_fences, unknown_fence_nodes};
pub use fix::{FixResult, FixedFile, fix};
pub use nodes::find as find_node;
pub use profile::TimingProfile;
pub use read::{ParseResult, read, read_authkeys};
pub use sources::{ConfigSources, FILE_MAX, FileReadError, SourceFile, UnreadableFile};
pub use surroundings::{DirectoryFact, HostFacts, InterfaceFact, ResourceCatalogue};
pub use text::{first_line, plain_text};
pub use third::WitnessedCluster;
pub use watching::ServiceOptions;
pub use words::printable;
