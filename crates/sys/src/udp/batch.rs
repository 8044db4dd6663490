//! Receives several datagrams per system call with `recvmmsg`.
//!
//! In a flood, system calls cost more than decoding. When idle, this saves the second call that
//! would find the socket empty.

use socket2::{SockAddr, SockAddrStorage, Socket};
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsRawFd;

pub(super) const DATAGRAMS: usize = 16;
/// The buffer size per datagram, which fits the largest possible one.
const ROOM: usize = 64 * 1024;

/// The buffers for one batch of datagrams. Only pages that have been written to are resident.
#[derive(Debug)]
pub struct DatagramBatch {
    bytes: Vec<u8>,
    envelopes: [DatagramMetadata; DATAGRAMS],
}

/// The metadata of one received datagram.
#[derive(Debug, Default, Clone, Copy)]
struct DatagramMetadata {
    len: usize,
    stamp: Option<u64>,
    from: Option<SocketAddr>,
}

/// An aligned buffer for control messages. A timestamp needs 32 bytes.
#[derive(Clone, Copy)]
#[repr(C, align(8))]
struct ControlBuffer([u8; 64]);

impl Default for DatagramBatch {
    fn default() -> DatagramBatch {
        DatagramBatch {
            bytes: vec![0; DATAGRAMS * ROOM],
            envelopes: [DatagramMetadata::default(); DATAGRAMS],
        }
    }
}

impl DatagramBatch {
    /// Receives the waiting datagrams without blocking, and returns their number.
    pub(super) fn fill(&mut self, socket: &Socket) -> io::Result<usize> {
        let mut controls = [ControlBuffer([0; 64]); DATAGRAMS];
        let mut senders: [SockAddrStorage; DATAGRAMS] =
            std::array::from_fn(|_| SockAddrStorage::zeroed());
        let mut parts = [libc::iovec {
            iov_base: std::ptr::null_mut(),
            iov_len: ROOM,
        }; DATAGRAMS];
        // SAFETY: `mmsghdr` is a plain C struct of integers and pointers, for which all-zero bytes
        // are valid.
        let mut headers: [libc::mmsghdr; DATAGRAMS] = unsafe { std::mem::zeroed() };
        let (rooms, _) = self.bytes.as_chunks_mut::<ROOM>();
        let rooms = rooms.iter_mut().zip(&mut parts);
        for ((header, (room, part)), (sender, control)) in headers
            .iter_mut()
            .zip(rooms)
            .zip(senders.iter_mut().zip(&mut controls))
        {
            part.iov_base = room.as_mut_ptr().cast();
            header.msg_hdr.msg_namelen = sender.size_of();
            header.msg_hdr.msg_name = std::ptr::from_mut(sender).cast();
            header.msg_hdr.msg_iov = part;
            header.msg_hdr.msg_iovlen = 1;
            header.msg_hdr.msg_control = control.0.as_mut_ptr().cast();
            header.msg_hdr.msg_controllen = control.0.len() as _;
        }
        let fd = socket.as_raw_fd();
        let flags = libc::MSG_DONTWAIT as _;
        // SAFETY: every buffer that `headers` points to outlives the call, and has the length that
        // the header states.
        let got = unsafe {
            libc::recvmmsg(
                fd,
                headers.as_mut_ptr(),
                DATAGRAMS as _,
                flags,
                std::ptr::null_mut(),
            )
        };
        let count = usize::try_from(got).map_err(|_| io::Error::last_os_error())?;
        let received = headers.iter().zip(senders).zip(&controls).take(count);
        for (envelope, ((header, sender), control)) in self.envelopes.iter_mut().zip(received) {
            // SAFETY: the kernel has written a sender address of `msg_namelen` bytes. Without one,
            // the length is 0 and the storage is still zeroed.
            let from = unsafe { SockAddr::new(sender, header.msg_hdr.msg_namelen) }.as_socket();
            let stamp = control
                .0
                .get(..header.msg_hdr.msg_controllen as _)
                .and_then(stamp);
            *envelope = DatagramMetadata {
                len: header.msg_len as usize,
                stamp,
                from,
            };
        }
        Ok(count)
    }

    /// The datagrams with their timestamps and senders. Entries beyond the count returned by `fill`
    /// are stale.
    pub(super) fn datagrams(
        &self,
    ) -> impl Iterator<Item = (&[u8], Option<u64>, Option<SocketAddr>)> {
        let (rooms, _) = self.bytes.as_chunks::<ROOM>();
        let rooms = rooms.iter().zip(&self.envelopes);
        rooms.map(|(room, envelope)| {
            (
                room.get(..envelope.len).unwrap_or(room),
                envelope.stamp,
                envelope.from,
            )
        })
    }
}

/// Parses the first control message as a timestamp. Its layout is a pointer-sized length, level,
/// type, seconds and nanoseconds.
fn stamp(control: &[u8]) -> Option<u64> {
    const WORD: usize = size_of::<usize>();
    let number = |at: usize| {
        control
            .get(at..)?
            .first_chunk::<4>()
            .map(|b| i32::from_ne_bytes(*b))
    };
    if number(WORD)? != libc::SOL_SOCKET || number(WORD + 4)? != libc::SCM_TIMESTAMPNS {
        return None;
    }
    let word = |at: usize| {
        control
            .get(at..)?
            .first_chunk::<WORD>()
            .map(|b| usize::from_ne_bytes(*b) as u64)
    };
    let seconds = word(WORD + 8)?;
    let rest = word(2 * WORD + 8)?;
    seconds.checked_mul(1_000_000_000)?.checked_add(rest)
}
