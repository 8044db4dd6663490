//! Async adapters for the sockets of systole-sys: waiting for input, and closing without blocking.

use crate::process::async_fd;
use std::io;
use std::ops::Deref;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::unix::AsyncFd;

/// Wakes when something new has arrived at a socket. The owner must then read all of it.
#[derive(Debug)]
pub struct ReadReadiness(AsyncFd<OwnedFd>);

impl ReadReadiness {
    /// Registers a duplicate of the socket with the runtime.
    pub fn at(socket: &impl AsFd) -> io::Result<ReadReadiness> {
        async_fd::register(socket.as_fd().try_clone_to_owned()?).map(ReadReadiness)
    }

    /// Polls for new input.
    pub fn poll(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0
            .poll_read_ready(context)
            .map_ok(|mut ready| ready.clear_ready())
    }

    /// Waits for new input.
    pub async fn next(&self) -> io::Result<()> {
        std::future::poll_fn(|context| self.poll(context)).await
    }
}

/// A packet socket that is closed on another thread, because closing blocks for milliseconds and
/// could delay a failover. Drop its [`ReadReadiness`] first.
#[derive(Debug)]
pub struct PacketSocket<T: Send + Sync + 'static> {
    socket: Arc<T>,
    /// Closes the socket on another thread. Fields are dropped in declaration order, so this field
    /// holds the last reference.
    _closer: Closer<Arc<T>>,
}

impl<T: Send + Sync> PacketSocket<T> {
    /// Takes ownership of the socket.
    pub fn new(socket: T) -> PacketSocket<T> {
        let socket = Arc::new(socket);
        PacketSocket {
            _closer: Closer(Some(Arc::clone(&socket))),
            socket,
        }
    }
}

impl<T: Send + Sync> Deref for PacketSocket<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.socket
    }
}

#[derive(Debug)]
struct Closer<T: Send + 'static>(Option<T>);

impl<T: Send> Drop for Closer<T> {
    fn drop(&mut self) {
        if let (socket, Ok(runtime)) = (self.0.take(), tokio::runtime::Handle::try_current()) {
            runtime.spawn_blocking(move || drop(socket));
        }
    }
}
