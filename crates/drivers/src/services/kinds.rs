//! The kinds of resource. Each has one folder with its actions, its monitoring and its preflight
//! check.
//!
//! | module | resource |
//! | --- | --- |
//! | [`apache`] | Apache without systemd |
//! | [`compose`] | a Docker Compose project |
//! | [`mailto`] | `MailTo` |
//! | [`ocf`] | an OCF agent |
//! | [`route`] | `IProute` and `IPrule` |
//! | [`script`] | a script in `resource.d`, or an LSB init script |
//! | [`systemd`] | a systemd unit |
//!
//! `ServiceKind` in `contract` says what a kind must provide and what it may assume. Each kind
//! implements it in its own module `contract`. `MailTo` does not, because it has no state and cannot
//! fail. To add a kind, implement the trait, and name the type in this file.

pub mod apache;
pub mod compose;
mod contract;
pub mod mailto;
pub mod ocf;
pub mod route;
pub mod script;
pub mod systemd;

pub use contract::{KindSettings, ServiceOwner};
pub(crate) use contract::{KindTraits, ServiceKind, StatusPolling, WatchTiming};

use crate::process::environment::ScriptEnvironment;
use apache::ApacheDriver;
use compose::ComposeProject;
use ocf::OcfAgent;
use route::RouteDriver;
use script::{ResourceScript, StatusConvention};
use std::path::Path;
use std::sync::Arc;
use systemd::{SystemdBus, SystemdUnit};
use systole_config::{Resource, ResourceKind};

/// The driver of a service of any kind. [`delegate`] calls its methods.
#[derive(Debug)]
pub(crate) enum AnyKind {
    Apache(Box<ApacheDriver>),
    Compose(Box<ComposeProject>),
    Ocf(Box<OcfAgent>),
    Route(Box<RouteDriver>),
    Script(Box<ResourceScript>),
    Systemd(Box<SystemdUnit>),
}

/// Calls a method of [`ServiceKind`] on an [`AnyKind`], as in `delegate!(self.kind, prepare().await)`.
/// A trait with `async` methods cannot be a trait object.
macro_rules! delegate {
    ($any:expr, $method:ident($($argument:expr),*) $($await:tt)*) => {{
        use $crate::services::kinds::{AnyKind, ServiceKind};
        match &$any {
            AnyKind::Apache(kind) => ServiceKind::$method(&**kind, $($argument),*) $($await)*,
            AnyKind::Compose(kind) => ServiceKind::$method(&**kind, $($argument),*) $($await)*,
            AnyKind::Ocf(kind) => ServiceKind::$method(&**kind, $($argument),*) $($await)*,
            AnyKind::Route(kind) => ServiceKind::$method(&**kind, $($argument),*) $($await)*,
            AnyKind::Script(kind) => ServiceKind::$method(&**kind, $($argument),*) $($await)*,
            AnyKind::Systemd(kind) => ServiceKind::$method(&**kind, $($argument),*) $($await)*,
        }
    }};
}
pub(crate) use delegate;

impl AnyKind {
    /// Creates the driver, without touching the service. Returns `None` for addresses and `MailTo`.
    pub(crate) fn new(
        resource: &Resource,
        group: &str,
        environment: &Arc<ScriptEnvironment>,
        bus: &SystemdBus,
    ) -> Option<AnyKind> {
        let arguments = &resource.arguments;
        let script = |path: &Path, arguments: &[String], convention| {
            let environment = Arc::clone(environment);
            let script =
                ResourceScript::new(path.into(), arguments.into(), environment, convention);
            AnyKind::Script(script.into())
        };

        Some(match &resource.kind {
            ResourceKind::Address | ResourceKind::MailTo => return None,
            ResourceKind::Apache => AnyKind::Apache(ApacheDriver::new(arguments).into()),
            ResourceKind::Compose => {
                AnyKind::Compose(ComposeProject::new(arguments.first()?.as_ref()).into())
            }
            ResourceKind::Lsb { path } => script(path, &[], StatusConvention::Lsb),
            ResourceKind::Ocf { provider, agent } => {
                let environment = Arc::clone(environment);
                AnyKind::Ocf(OcfAgent::new(provider, agent, resource, group, environment).into())
            }
            ResourceKind::ResourceD { path } if resource.replica_script.is_some() => {
                script(path, arguments, StatusConvention::Replica)
            }
            ResourceKind::ResourceD { path } => {
                script(path, arguments, StatusConvention::ResourceD)
            }
            ResourceKind::Route(spec) => AnyKind::Route(RouteDriver::new(spec.clone()).into()),
            ResourceKind::Systemd { unit } => {
                AnyKind::Systemd(SystemdUnit::new(unit, bus.clone()).into())
            }
        })
    }

    /// Calls [`ServiceKind::configure`], the only method that needs `&mut self`.
    pub(crate) fn configure(&mut self, settings: &KindSettings<'_>) {
        match self {
            AnyKind::Apache(kind) => kind.configure(settings),
            AnyKind::Compose(kind) => kind.configure(settings),
            AnyKind::Ocf(kind) => kind.configure(settings),
            AnyKind::Route(kind) => kind.configure(settings),
            AnyKind::Script(kind) => kind.configure(settings),
            AnyKind::Systemd(kind) => kind.configure(settings),
        }
    }

    /// Returns the Compose project, whose images and volumes the nodes compare.
    pub(crate) fn project(&self) -> Option<&ComposeProject> {
        match self {
            AnyKind::Compose(project) => Some(project),
            _ => None,
        }
    }

    /// Returns the script, the only kind that can have a replica.
    pub(crate) fn script(&self) -> Option<&ResourceScript> {
        match self {
            AnyKind::Script(script) => Some(script),
            _ => None,
        }
    }

    /// Returns the script, so that a replica can be attached to it.
    pub(crate) fn script_mut(&mut self) -> Option<&mut ResourceScript> {
        match self {
            AnyKind::Script(script) => Some(script),
            _ => None,
        }
    }
}
