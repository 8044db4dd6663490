//! Parses ha.cf, haresources and authkeys into a [`Configuration`], or into diagnostics with source
//! positions and fixes.
//!
//! The crate does no IO: the caller passes the files as [`ConfigSources`] and the facts about the
//! host as [`HostFacts`]. Start at [`read()`] and [`fix()`].
//!
//! - `syntax` normalises encodings, and splits the files into lines and words.
//! - `ha_cf`, `haresources` and [`authkeys`] parse one file each, and `extension` parses the `#@`
//!   settings.
//! - `groups` resolves the resources, and `checks` validates what spans several lines or files.
//! - [`configuration`] and [`diagnostic`] define the results.
#![forbid(unsafe_code)]

pub mod address;
pub mod authkeys;
mod checks;
pub mod client_route;
pub mod configuration;
pub mod diagnostic;
pub mod directives;
pub mod duration;
mod extension;
pub mod fix;
mod groups;
mod ha_cf;
mod haresources;
pub mod host_facts;
pub mod level;
pub mod profile;
pub mod read;
pub mod route;
pub mod service_options;
pub mod suggest;
mod syntax;

pub use address::{AddressError, AddressSpec};
pub use authkeys::{
    AuthKey, AuthKeys, AuthMethod, KeyName, KeyRotation, KeySummary, RotationError,
};
pub use checks::fencing::{paths_of_fences, unknown_fence_nodes};
pub use checks::nodes::find as find_node;
pub use checks::quorum::WitnessedCluster;
pub use checks::serial_speed::serial_link_renews_lease;
pub use configuration::aliases::{group_aliases, labels, service_names};
pub use configuration::changes::{ResourceChanges, StoppedResource, dropped_groups};
pub use configuration::reload::{RestartCause, edited_groups};
pub use configuration::secrets::redact_line;
pub use configuration::shared_settings::{common_lines, former_common_lines};
pub use configuration::{
    Configuration, GATEWAY, LinkConfig, LogTarget, LoggingConfig, PingNode, RealtimeConfig,
    Resource, ResourceGroup, ResourceKind,
};
pub use diagnostic::{Diagnostic, FileKind, Severity, SourceLocation, SuggestedFix};
pub use extension::accept::ACCEPTABLE_FINDINGS;
pub use extension::fence::{self, NodeFence};
pub use extension::notify::{NotifyTarget, Webhook, WebhookFormat};
pub use extension::table::{EXTENSIONS, Extension, SettingScope as ExtensionScope};
pub use extension::witness::{EtcdConfig, StoreLocation, WitnessConfig};
pub use fix::{FixResult, FixedFile, fix};
pub use groups::coupling::Coupling;
pub use groups::data_map;
pub use ha_cf::per_node::{
    AdaptedHaCf, PerNodeConflict, adapt_ha_cf, rename_link_devices, shared_fingerprint,
};
pub use haresources::addresses as service_addresses_in;
pub use host_facts::{DirectoryFact, HostFacts, InterfaceFact, ResourceCatalogue};
pub use profile::TimingProfile;
pub use read::{ParseResult, read, read_authkeys};
pub use service_options::ServiceOptions;
pub use syntax::difference::{FileDifference, edited};
pub use syntax::encoding::{first_line, plain_text, plain_text_of};
pub use syntax::sources::{ConfigSources, FILE_MAX, FileReadError, SourceFile, UnreadableFile};
pub use syntax::words::{printable, without_comment};
