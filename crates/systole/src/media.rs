//! The media of ha.cf as one: opened when they can be, reopened when they failed, all sent to, all listened to.
//! Not here: what is said; a medium that cannot open never ends the node and never delays another one.

pub mod background;
mod opening;
mod power;
pub mod resolve;
pub mod senders;
pub mod serial_line;
#[cfg(test)]
mod tests;
pub mod witness;

use background::Background;
use background::Bell;
use resolve::Fallback;
use senders::Refused;
use senders::Senders;
use serial_line::Flow;
use serial_line::SerialLine;
use serial_line::Weight;
use std::io;
use std::net::IpAddr;
use std::os::fd::{AsFd, BorrowedFd};
use systole_config::{Configuration, Medium};
use systole_core::{LinkName, NodeName, Power};
use systole_sys::udp::{Batch, Received, UdpLink};
use systole_sys::wait;
use systole_wire::{Heard, Reject, Session, Written};

/// Datagrams taken from one medium in one go, so that a flood on it cannot starve the others.
const BURST: usize = 256;
/// And as many bytes: the digest of one long datagram costs as much as those of two hundred beats.
const BURST_BYTES: usize = 256 * 1024;

/// Why a link cannot be opened, or a host cannot be resolved.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    #[error("cannot resolve {host} ({error}); fix name resolution or use an IP address")]
    Unresolved { host: String, error: io::Error },
    #[error("{0} has no IPv4 address; for IPv6, use `ucast6`")]
    NoIpv4(String),
    #[error("{0} has no IPv6 address; for IPv4, use `ucast`")]
    NoIpv6(String),
    #[error("cannot read /proc/net/route: {0}")]
    RouteTable(io::Error),
    #[error("this node has no default route")]
    NoDefaultRoute,
    /// The link does not need to be reopened.
    #[error("the address of the peer has not changed")]
    AddressUnchanged,
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// All heartbeat links of this node.
pub struct Media {
    slots: Vec<Slot>,
    batch: Batch,
    /// The last datagram sent: broadcasts come back to us, and need no digest to be known as ours.
    last_sent: Vec<u8>,
    senders: Senders,
    /// Whether the other machine can refuse at all: on networks that are all unicast.
    hears_refusals: bool,
    bell: Bell,
    fallback: Fallback,
    /// The addresses of haresources: of the networks of an interface theirs counts last.
    services: Vec<IpAddr>,
}

/// One frame that came.
pub struct Arrival {
    pub link: LinkName,
    /// The address of its sender; a serial line has none.
    pub from: Option<IpAddr>,
    /// When the kernel took it in; on a serial line, when it was read.
    pub at_ns: u64,
    /// Its message if it has one for us, or why it was refused and whose it seems to be.
    pub read: Result<Option<Heard>, (Reject, Option<Refused>)>,
}

struct Slot {
    medium: Medium,
    link: LinkName,
    line: Line,
    /// Why it does not work; nothing while it does, or was not tried yet.
    fault: Option<String>,
    retry_at_ns: u64,
    /// What its cable was last said to tell of the other machine's power; nothing before a serial line has opened.
    power: Option<Power>,
    /// Opened once more, beside the one in use: the addresses of its interface have changed, or the other machine has another one by
    /// now, and it may go elsewhere.
    again: Option<Background<Line>>,
    /// When the name of the other machine is looked up again.
    look_at_ns: u64,
}

enum Line {
    Closed,
    Opening(Background<Line>),
    Udp(UdpLink),
    Serial(Box<SerialLine>),
}

/// A medium opened or failed.
pub struct Change {
    pub link: LinkName,
    pub open: bool,
    pub why: String,
}

impl Media {
    /// The bell rings when one has been opened.
    pub fn new(configuration: &Configuration, fallback: Fallback, bell: Bell) -> Media {
        let slot = |m: &Medium| Slot {
            medium: m.clone(),
            link: m.link(),
            line: Line::Closed,
            fault: None,
            retry_at_ns: 0,
            power: None,
            again: None,
            look_at_ns: 0,
        };
        Media {
            slots: configuration.media.iter().map(slot).collect(),
            batch: Batch::default(),
            last_sent: Vec::new(),
            senders: Senders::new(configuration),
            hears_refusals: configuration.hears_refusals(),
            bell,
            fallback,
            services: configuration.service_addresses(),
        }
    }

    /// Descriptors to wait for, with the number to give back to [`Media::receive`].
    pub fn readable(&self) -> impl Iterator<Item = (usize, BorrowedFd<'_>)> {
        self.slots.iter().enumerate().filter_map(|(i, s)| match &s.line {
            Line::Udp(link) if link.receives() => Some((i, link.as_fd())),
            Line::Serial(line) => Some((i, line.as_fd())),
            _ => None,
        })
    }

    /// Takes what has arrived on one medium.
    pub fn receive(&mut self, index: usize, session: &mut Session, arrivals: &mut Vec<Arrival>) -> Option<Change> {
        let Media { slots, batch, last_sent, senders, .. } = self;
        let slot = slots.get_mut(index)?;
        let link = &slot.link;
        let result = match &mut slot.line {
            Line::Closed | Line::Opening(_) => Ok(()),
            Line::Udp(udp) => receive_datagrams(udp, batch, last_sent, |bytes, Received { at_ns, from }| {
                let read = session.read_datagram(bytes);
                if let Ok(Some(heard)) = &read {
                    senders.heard(index, &heard.message, from.ip());
                }
                let whose =
                    |e: Reject| (e, e.refusal().and_then(|why| senders.of_datagram(bytes, from.ip(), why, at_ns)));
                arrivals.push(Arrival { link: link.clone(), from: Some(from.ip()), at_ns, read: read.map_err(whose) });
            }),
            Line::Serial(line) => line.read(session, |read| {
                let at_ns = wait::monotonic_ns();
                let whose = |e: Reject| (e, e.refusal().and_then(|why| senders.of_line(why, at_ns)));
                arrivals.push(Arrival { link: link.clone(), from: None, at_ns, read: read.map_err(whose) });
            }),
        };
        result.err().and_then(|e| self.broken(index, &e))
    }

    /// Is a serial line open?
    pub fn has_line(&self) -> bool {
        self.slots.iter().any(|slot| matches!(slot.line, Line::Serial(_)))
    }

    /// Sends one frame on every open medium, each in its form; on serial lines only if it was written for them.
    pub fn send(&mut self, Written { datagram, line: text, .. }: Written, weight: Weight, now_ns: u64) -> Vec<Change> {
        self.last_sent = datagram;
        let mut changes = Vec::new();
        for index in 0..self.slots.len() {
            match &mut self.slots[index].line {
                Line::Closed | Line::Opening(_) => {}
                Line::Udp(link) => {
                    if let Err(e) = link.send(&self.last_sent) {
                        changes.push(self.failed(index, e.to_string()));
                    }
                }
                Line::Serial(_) if text.is_empty() => {}
                Line::Serial(line) => {
                    line.put(text.clone(), weight);
                    changes.extend(self.flush(index, now_ns));
                }
            }
        }
        changes
    }

    /// Goes on with serial lines that could not take everything.
    pub fn flush_all(&mut self, now_ns: u64) -> Vec<Change> {
        (0..self.slots.len()).filter_map(|i| self.flush(i, now_ns)).collect()
    }

    fn flush(&mut self, index: usize, now_ns: u64) -> Option<Change> {
        let slot = self.slots.get_mut(index)?;
        let Line::Serial(line) = &mut slot.line else { return None };
        let link = slot.link.clone();
        match line.flush(now_ns) {
            Ok(Flow::Same) => None,
            Ok(Flow::Moving) => Some(Change { link, open: true, why: slot.medium.to_string() }),
            Ok(Flow::Stuck) => {
                let why = "cannot send on the serial link: check the cable, its RTS/CTS wiring, and that the peer is \
                     running"
                    .to_owned();
                Some(Change { link, open: false, why })
            }
            Err(e) => self.broken(index, &e),
        }
    }

    /// Links on which the other machine has said, since the last look, that no daemon is there.
    pub fn refused(&self) -> Vec<LinkName> {
        let refused = |s: &&Slot| matches!(&s.line, Line::Udp(link) if link.was_refused());
        // What is kept is taken in any case, so that it does not pile up.
        self.slots.iter().filter(refused).filter(|_| self.hears_refusals).map(|s| s.link.clone()).collect()
    }

    /// From where that node was heard, or all others were.
    pub fn addresses_of(&self, node: Option<&NodeName>) -> Vec<IpAddr> {
        self.senders.of(node)
    }

    /// Nothing put in waits for a line any more.
    pub fn is_flushed(&self) -> bool {
        self.slots.iter().all(|s| !matches!(&s.line, Line::Serial(line) if !line.is_empty()))
    }

    /// The next moment at which something here wants to be tried again.
    pub fn next_wake_ns(&self, now_ns: u64) -> Option<u64> {
        let wake = |s: &Slot| match &s.line {
            Line::Closed => Some(s.retry_at_ns),
            Line::Serial(line) => line.next_look_ns(now_ns),
            // The bell rings.
            Line::Opening(_) | Line::Udp(_) => None,
        };
        self.slots.iter().filter_map(wake).min()
    }

    /// An interface went away: whatever was bound to it is deaf from now on, also if one of that name comes back.
    pub fn device_gone(&mut self, device: &str) -> Vec<Change> {
        let hit = |s: &Slot| s.medium.device() == Some(device) && !matches!(s.line, Line::Closed);
        let indexes: Vec<usize> = (0..self.slots.len()).filter(|i| self.slots.get(*i).is_some_and(hit)).collect();
        indexes.into_iter().map(|i| self.failed(i, format!("the interface {device} was removed"))).collect()
    }

    fn failed(&mut self, index: usize, why: String) -> Change {
        let slot = &mut self.slots[index];
        let line = std::mem::replace(&mut slot.line, Line::Closed);
        if matches!(slot.medium, Medium::Mcast { .. } | Medium::Mcast6 { .. }) && matches!(line, Line::Udp(_)) {
            // To leave its group the kernel takes a lock that a driver may hold for seconds.
            let _ = Background::begin(None, move || {
                drop(line);
                io::Result::Ok(())
            });
        }
        (slot.again, slot.fault) = (None, Some(why));
        let device = slot.medium.device().map(str::to_owned);
        // Those that shared its receiving socket must open anew as well.
        for other in self.slots.iter_mut().filter(|s| device.is_some() && s.medium.device() == device.as_deref()) {
            if matches!(&other.line, Line::Udp(link) if !link.receives()) {
                other.line = Line::Closed;
            }
        }
        self.change(index)
    }

    /// What is to be said of the link of this medium: several media of one interface are one link, open while any of them is.
    fn change(&self, index: usize) -> Change {
        let link = self.slots[index].link.clone();
        let beside: Vec<&Slot> = self.slots.iter().filter(|slot| slot.link == link).collect();
        let works = |slot: &Slot| !matches!(slot.line, Line::Closed | Line::Opening(_));
        let words = |slot: &&Slot| match &slot.fault {
            Some(fault) if beside.len() > 1 => Some(format!("{} does not work: {fault}", slot.medium)),
            Some(fault) => Some(fault.clone()),
            None => works(slot).then(|| slot.medium.to_string()),
        };
        let why = beside.iter().filter_map(words).collect::<Vec<_>>().join("; ");
        Change { link, open: beside.iter().any(|slot| works(slot)), why }
    }
}

fn receive_datagrams(
    udp: &mut UdpLink,
    batch: &mut Batch,
    own: &[u8],
    mut each: impl FnMut(&[u8], Received),
) -> io::Result<()> {
    let (mut count, mut total, mut more) = (0, 0, true);
    while more && count < BURST && total < BURST_BYTES {
        more = udp.receive(batch, |bytes, received| {
            (count, total) = (count + 1, total + bytes.len());
            if bytes != own {
                each(bytes, received);
            }
        })?;
    }
    Ok(())
}
