//! Is a held address reached from outside? The hosts that ha.cf names to be pinged are asked from the address itself: their
//! answer comes back only if they, and the switches between, know that it is here. Who answers this node but not the address
//! believes somebody else; he is told again where it is, and if that does not help a person is told.
//! Not here: hosts as witnesses of this node's network (heart), other machines that claim the address (rivals.rs).

use super::Addresses;
use super::place;
use crate::bridge::Level;
use crate::hands::agent::readiness;
use crate::hands::work::Report;
use crate::media::resolve;
use crate::protocol::Rival;
use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::{Duration, Instant};
use systole_config::GATEWAY;
use systole_sys::icmp::Echo;
use tokio::sync::mpsc::UnboundedSender;

const PERIOD: Duration = Duration::from_secs(10);
/// Echo requests until an address counts as not answered, and the time for each answer.
const TIMES: u16 = 3;
const WITHIN: Duration = Duration::from_millis(300);
/// Told when it was not answered in so many rounds, each of them followed by an announcement.
const ROUNDS: u32 = 2;
/// Addresses asked for in one round; with more of them they take turns.
const AT_ONCE: usize = 64;

/// A held address that a host does not answer.
#[derive(Debug, Clone, Copy)]
pub struct Unanswered {
    host: Ipv4Addr,
    since: Instant,
    last: Instant,
    rounds: u32,
}

/// What is to be asked: from the address, and from one of this node's own for comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Question {
    from: Ipv4Addr,
    own: Ipv4Addr,
    host: Ipv4Addr,
}

/// Asks for ever; at once over when there is nobody to ask. Names are passed over: a look-up may take seconds.
pub async fn verify(addresses: Arc<Addresses>, hosts: Vec<String>, reports: UnboundedSender<Report>) {
    let mut turn = 0;
    while !hosts.is_empty() {
        tokio::time::sleep(PERIOD).await;
        let address = |host: &String| match host.as_str() {
            GATEWAY => resolve::gateway().ok(),
            host => host.parse().ok(),
        };
        let known: Vec<Ipv4Addr> = hosts.iter().filter_map(address).collect();
        let questions = addresses.questions(&known);
        turn = if turn + AT_ONCE < questions.len() { turn + AT_ONCE } else { 0 };
        for question in questions.into_iter().skip(turn).take(AT_ONCE) {
            // Without a socket nothing is known; heart says so of its own pings.
            let Ok(reached) = is_reached(question).await else { break };
            if let Some((level, text)) = addresses.note_reached(question, reached, Instant::now()) {
                let _ = reports.send(Report::Note { level, text });
            }
        }
    }
}

/// Nothing where the host does not answer this node either.
async fn is_reached(Question { from, own, host }: Question) -> io::Result<Option<bool>> {
    if answers(host, from).await? {
        return Ok(Some(true));
    }
    Ok(answers(host, own).await?.then_some(false))
}

pub(super) async fn answers(host: Ipv4Addr, from: Ipv4Addr) -> io::Result<bool> {
    let mut echo = Echo::open_at((std::process::id() & 0xffff) as u16, from)?;
    let readable = readiness::register(echo.as_fd().try_clone_to_owned()?)?;
    for sequence in 0..TIMES {
        // No way there is no answer either.
        let _ = echo.send(host, sequence, b"systole");
        let end = tokio::time::Instant::now() + WITHIN;
        while let Ok(ready) = tokio::time::timeout_at(end, readable.readable()).await {
            ready?.clear_ready();
            while let Some(reply) = echo.receive()? {
                if reply.from == host {
                    return Ok(true);
                }
            }
        }
    }
    Ok(false)
}

impl Addresses {
    /// One for each held address that shares its network with an address of this node's own and with a host: there the answer
    /// does not depend on anybody's routes.
    fn questions(&self, hosts: &[Ipv4Addr]) -> Vec<Question> {
        let specs = self.specs();
        let Ok((interfaces, present)) = self.lock().table() else { return Vec::new() };
        let held: BTreeSet<IpAddr> = specs.iter().map(|spec| spec.ip).collect();
        let here: BTreeSet<IpAddr> = present.iter().map(|on| on.ip).collect();
        let question = |spec: &super::AddressSpec| {
            let IpAddr::V4(from) = spec.ip else { return None };
            let index = place::present(spec, &interfaces, &present).first()?.index;
            let around = present.iter().filter(|on| on.index == index && !held.contains(&on.ip));
            let pairs =
                around.filter(|on| on.network_contains(spec.ip)).flat_map(|on| hosts.iter().map(move |h| (on, h)));
            let mut near =
                pairs.filter(|(on, host)| on.network_contains((**host).into()) && !here.contains(&(**host).into()));
            near.find_map(|(on, host)| match on.ip {
                IpAddr::V4(own) => Some(Question { from, own, host: *host }),
                IpAddr::V6(_) => None,
            })
        };
        specs.iter().filter(|spec| self.holds_rightly(spec.ip)).filter_map(question).collect()
    }

    /// Keeps what came of it, announces what is not known there, and gives what a person should hear.
    fn note_reached(
        &self,
        Question { from, host, .. }: Question,
        reached: Option<bool>,
        now: Instant,
    ) -> Option<(Level, String)> {
        let ip = IpAddr::V4(from);
        if reached != Some(false) {
            let before = reached.and_then(|_| self.lock().unanswered.remove(&ip)).filter(|was| was.rounds >= ROUNDS);
            return before.map(|_| (Level::Info, format!("{host} answers {ip} again")));
        }
        let rounds = {
            let mut inner = self.lock();
            let new = Unanswered { host, since: now, last: now, rounds: 0 };
            let entry = inner.unanswered.entry(ip).or_insert(new);
            (entry.host, entry.last, entry.rounds) = (host, now, entry.rounds.saturating_add(1));
            entry.rounds
        };
        let specs: Vec<_> = self.specs().into_iter().filter(|spec| spec.ip == ip).collect();
        let announced = self.announce(&specs);
        let text = format!(
            "{host} answers this node, but not {ip}, which is here: it or a switch believes that another machine has it; \
             announcing it does not help"
        );
        announced.err().map(|why| (Level::Warn, why)).or_else(|| (rounds == ROUNDS).then_some((Level::Warn, text)))
    }

    /// Those that were told, for `status`.
    pub(super) fn unanswered(&self, now: Instant) -> Vec<Rival> {
        let ms = |since: Instant| u64::try_from(now.duration_since(since).as_millis()).unwrap_or(u64::MAX);
        let mut inner = self.lock();
        let super::Inner { held, unanswered, .. } = &mut *inner;
        unanswered.retain(|ip, _| held.contains_key(ip));
        let told = inner.unanswered.iter().filter(|(_, found)| found.rounds >= ROUNDS);
        let rival = |(ip, found): (&IpAddr, &Unanswered)| Rival {
            address: Some(*ip),
            by: found.host.to_string(),
            for_ms: ms(found.since),
            last_ms: ms(found.last),
            unanswered: true,
        };
        told.map(rival).collect()
    }
}
