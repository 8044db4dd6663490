//! Lists the Unix sockets at which clients wait, with `sock_diag`.

use super::encode::attributes;
use super::listeners::{SOCK_DIAG_BY_FAMILY, TCP_LISTEN};
use super::socket::NetlinkSocket;
use std::io;

/// The sizes of `struct unix_diag_req` and `struct unix_diag_msg`.
const REQUEST_SIZE: usize = 24;
const MESSAGE_SIZE: usize = 16;
const INODE: usize = 4;
const UDIAG_SHOW_NAME: u32 = 1;
const UDIAG_SHOW_ICONS: u32 = 8;
const UNIX_DIAG_NAME: u16 = 0;
const UNIX_DIAG_ICONS: u16 = 3;

/// A listening socket with connections that no process has accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnixQueue {
    /// An abstract name begins with `@`.
    pub path: String,
    pub inode: u32,
    /// The inode of the client that has waited longest, or 0 if it has given up.
    pub first_client: u32,
}

/// Returns the queues in the caller's network namespace that are not empty.
///
/// # Errors
/// Fails if the kernel lacks the `unix_diag` module.
pub fn unix_queues() -> io::Result<Vec<UnixQueue>> {
    let mut socket = NetlinkSocket::to(Some(rustix::net::netlink::SOCK_DIAG), 0)?;
    // The kernel sizes each part of a dump by the largest buffer that the socket has read with, at first a page.
    // A long queue does not fit that, so an empty dump comes first.
    socket.dump(
        SOCK_DIAG_BY_FAMILY,
        &request(0),
        SOCK_DIAG_BY_FAMILY,
        decode,
    )?;
    socket.dump(
        SOCK_DIAG_BY_FAMILY,
        &request(1 << TCP_LISTEN),
        SOCK_DIAG_BY_FAMILY,
        decode,
    )
}

fn request(states: u32) -> Vec<u8> {
    let mut request = vec![libc::AF_UNIX as u8, 0, 0, 0];
    for field in [states, 0, UDIAG_SHOW_NAME | UDIAG_SHOW_ICONS] {
        request.extend(field.to_ne_bytes());
    }
    request.resize(REQUEST_SIZE, 0);
    request
}

fn decode(message: &[u8]) -> Option<UnixQueue> {
    let mut path = String::new();
    let mut first_client = None;
    attributes(message.get(MESSAGE_SIZE..)?, |kind, value| match kind {
        UNIX_DIAG_NAME => {
            path = String::from_utf8_lossy(value)
                .trim_end_matches('\0')
                .replace('\0', "@")
        }
        UNIX_DIAG_ICONS => first_client = value.first_chunk().copied().map(u32::from_ne_bytes),
        _ => {}
    });
    Some(UnixQueue {
        path,
        inode: u32::from_ne_bytes(*message.get(INODE..)?.first_chunk()?),
        first_client: first_client?,
    })
}

#[cfg(test)]
#[test]
fn head_of_a_queue_is_listed_until_it_is_accepted_however_long_the_queue() -> io::Result<()> {
    use std::os::linux::net::SocketAddrExt as _;
    use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};

    let name = format!("systole-queue-{}", std::process::id());
    let address = SocketAddr::from_abstract_name(&name)?;
    let listener = UnixListener::bind_addr(&address)?;
    let head = || -> io::Result<Option<u32>> {
        let own = unix_queues()?
            .into_iter()
            .find(|it| it.path == format!("@{name}"));
        Ok(own.map(|queue| queue.first_client))
    };
    assert_eq!(head()?, None);

    let _waiting = UnixStream::connect_addr(&address)?;
    let backlog = std::fs::read_to_string("/proc/sys/net/core/somaxconn")?;
    for _ in 1..backlog.trim().parse().unwrap_or(2).min(4096) {
        UnixStream::connect_addr(&address)?;
    }
    let first = head()?;
    assert!(first > Some(0));

    listener.accept()?;
    assert!(head()?.is_some_and(|next| Some(next) != first));
    Ok(())
}
