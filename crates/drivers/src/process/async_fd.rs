//! Registers file descriptors, such as pidfds and netlink sockets, with the async runtime.

use std::os::fd::OwnedFd;
use tokio::io::unix::AsyncFd;

/// Registers a descriptor with the runtime.
///
/// # Errors
/// Fails if the system cannot poll another descriptor.
#[allow(deprecated)] // Its successor is `unsafe` for types that may swap their descriptor; `OwnedFd` cannot.
pub fn register(descriptor: OwnedFd) -> std::io::Result<AsyncFd<OwnedFd>> {
    AsyncFd::new(descriptor)
}
