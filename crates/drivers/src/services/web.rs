//! Makes a client's request to web servers and proxies, and learns how they answer (decision 50).
//!
//! | Module | Purpose |
//! | --- | --- |
//! | `config` | Reads a server's configuration: which ports speak HTTP, its host names and its certificate files. |
//! | `discovery` | Finds the ports of a running server, and the request that suits each. |
//! | `request`, `observation` | Make one request, and record its result. |
//! | `warm_up` | Lets the first request after a start run alone. |
//! | `certificate` | Reads and judges a certificate. |
//! | `backends` | Finds the backends that a server expects on its own machine. |

pub mod backends;
pub mod certificate;
pub(crate) mod config;
pub(crate) mod discovery;
pub mod observation;
pub mod request;
mod warm_up;

pub use config::{ConfigSource, ServerKind};
pub use discovery::{ServerPorts, WebServer};
