//! Several datagrams by one system call. In a flood the calls cost more than the frames; at rest the second call, which
//! would only find the socket empty, is saved.
//! Not here: what the kernel's stamps mean (receive.rs).

use socket2::{SockAddr, SockAddrStorage, Socket};
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsRawFd;

pub(super) const DATAGRAMS: usize = 16;
/// No datagram is longer.
const ROOM: usize = 64 * 1024;

/// Room for the datagrams of one call. Only the pages that were written to are resident.
#[derive(Debug)]
pub struct Batch {
    bytes: Vec<u8>,
    envelopes: [Envelope; DATAGRAMS],
}

/// What the kernel tells of one datagram.
#[derive(Debug, Default, Clone, Copy)]
struct Envelope {
    len: usize,
    stamp: Option<u64>,
    from: Option<SocketAddr>,
}

/// Room for one stamp (header 16, two words 16) and then some, aligned as the kernel's headers want it.
#[derive(Clone, Copy)]
#[repr(C, align(8))]
struct Control([u8; 64]);

impl Default for Batch {
    fn default() -> Batch {
        Batch { bytes: vec![0; DATAGRAMS * ROOM], envelopes: [Envelope::default(); DATAGRAMS] }
    }
}

impl Batch {
    /// Never waits. Gives how many datagrams came.
    pub(super) fn fill(&mut self, socket: &Socket) -> io::Result<usize> {
        let mut controls = [Control([0; 64]); DATAGRAMS];
        let mut senders: [SockAddrStorage; DATAGRAMS] = std::array::from_fn(|_| SockAddrStorage::zeroed());
        let mut parts = [libc::iovec { iov_base: std::ptr::null_mut(), iov_len: ROOM }; DATAGRAMS];
        // SAFETY: plain C structs of integers and pointers, for which zero is a value.
        let mut headers: [libc::mmsghdr; DATAGRAMS] = unsafe { std::mem::zeroed() };
        let rooms = self.bytes.chunks_exact_mut(ROOM).zip(&mut parts);
        for ((header, (room, part)), (sender, control)) in
            headers.iter_mut().zip(rooms).zip(senders.iter_mut().zip(&mut controls))
        {
            part.iov_base = room.as_mut_ptr().cast();
            header.msg_hdr.msg_namelen = sender.size_of();
            header.msg_hdr.msg_name = std::ptr::from_mut(sender).cast();
            header.msg_hdr.msg_iov = part;
            header.msg_hdr.msg_iovlen = 1;
            header.msg_hdr.msg_control = control.0.as_mut_ptr().cast();
            header.msg_hdr.msg_controllen = control.0.len() as _;
        }
        let (fd, flags) = (socket.as_raw_fd(), libc::MSG_DONTWAIT as _);
        // SAFETY: every pointer in the headers points to something that lives through the call and has the length beside it.
        let got = unsafe { libc::recvmmsg(fd, headers.as_mut_ptr(), DATAGRAMS as _, flags, std::ptr::null_mut()) };
        let count = usize::try_from(got).map_err(|_| io::Error::last_os_error())?;
        let told = headers.iter().zip(senders).zip(&controls).take(count);
        for (envelope, ((header, sender), control)) in self.envelopes.iter_mut().zip(told) {
            // SAFETY: the kernel has written an address of that length, or none and the length 0 into zeroed storage.
            let from = unsafe { SockAddr::new(sender, header.msg_hdr.msg_namelen) }.as_socket();
            let stamp = control.0.get(..header.msg_hdr.msg_controllen as _).and_then(stamp);
            *envelope = Envelope { len: header.msg_len as usize, stamp, from };
        }
        Ok(count)
    }

    /// Each with the kernel's stamp and its sender. Those beyond the last count are stale.
    pub(super) fn datagrams(&self) -> impl Iterator<Item = (&[u8], Option<u64>, Option<SocketAddr>)> {
        let rooms = self.bytes.chunks_exact(ROOM).zip(&self.envelopes);
        rooms.map(|(room, envelope)| (room.get(..envelope.len).unwrap_or(room), envelope.stamp, envelope.from))
    }
}

/// The first control message, when it is the stamp: a length as wide as a pointer, level, kind, seconds, nanoseconds.
fn stamp(control: &[u8]) -> Option<u64> {
    const WORD: usize = size_of::<usize>();
    let number = |at: usize| control.get(at..)?.first_chunk::<4>().map(|b| i32::from_ne_bytes(*b));
    if number(WORD)? != libc::SOL_SOCKET || number(WORD + 4)? != libc::SCM_TIMESTAMPNS {
        return None;
    }
    let word = |at: usize| control.get(at..)?.first_chunk::<WORD>().map(|b| usize::from_ne_bytes(*b) as u64);
    let (seconds, rest) = (word(WORD + 8)?, word(2 * WORD + 8)?);
    seconds.checked_mul(1_000_000_000)?.checked_add(rest)
}
