//! Groups that are taken in the same moment get their addresses in one write and one burst of announcements.
//! Not here: what happens to them afterwards (addresses.rs).

use super::Addresses;
use crate::hands::network::kernel;
use crate::hands::network::snapshot::Snapshot;
use crate::hands::task::Locked;
use std::time::Duration;
use systole_config::address::AddressSpec;
use systole_sys::netlink::Address;
use systole_sys::wait::monotonic_ns;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until};

/// How long a group waits for a lease. On a starved machine several short leases in a row may lapse on their way here.
const PATIENCE: Duration = Duration::from_secs(5);
const RETRY: Duration = Duration::from_millis(10);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Taken {
    /// All addresses were present already.
    pub before: bool,
    /// When they were added, and when they were announced.
    pub up_ns: u64,
    pub announced_ns: u64,
    /// Why they could not be announced. That is no failure.
    pub unannounced: Option<String>,
}

#[derive(Debug, Default)]
pub struct Queue(Locked<Waiting>);

#[derive(Debug, Default)]
struct Waiting {
    requests: Vec<Request>,
    /// After a write the next one waits for as long as it took, so that the jobs of many decisions come together.
    rests_until: Option<Instant>,
}

#[derive(Debug)]
struct Request {
    specs: Vec<AddressSpec>,
    deadline: Instant,
    answer: oneshot::Sender<Result<Taken, String>>,
}

impl Queue {
    pub async fn take(&self, addresses: &Locked<Addresses>, specs: &[AddressSpec]) -> Result<Taken, String> {
        let (answer, taken) = oneshot::channel();
        if self.0.lock().requests.is_empty() {
            // It runs after all tasks that are ready, so the jobs of one decision come together.
            tokio::spawn(drain(self.0.clone(), addresses.clone()));
        }
        self.0.lock().requests.push(Request { specs: specs.to_vec(), deadline: Instant::now() + PATIENCE, answer });
        taken.await.unwrap_or_else(|_| Err("the addresses were not added: this program ends".to_owned()))
    }

    pub fn cancel(&self, specs: &[AddressSpec]) {
        let is_cancelled = |wanted: &AddressSpec| specs.iter().any(|spec| spec.ip == wanted.ip);
        self.0.lock().requests.retain(|request| !request.specs.iter().any(is_cancelled));
    }
}

async fn drain(waiting: Locked<Waiting>, addresses: Locked<Addresses>) {
    let rests_until = waiting.lock().rests_until;
    if let Some(until) = rests_until.filter(|until| *until > Instant::now()) {
        sleep_until(until).await;
    }
    while waiting.lock().serve(&mut addresses.lock()) {
        sleep(RETRY).await;
    }
}

impl Waiting {
    /// Serves the requests that have a lease. True if others are left: their next lease may lie unread in the inbox.
    fn serve(&mut self, addresses: &mut Addresses) -> bool {
        let begun = Instant::now();
        self.requests.retain(|request| !request.answer.is_closed());
        if self.requests.iter().any(|one| one.deadline <= begun || addresses.leases.admit(&one.specs).is_ok()) {
            let (snapshot, mut placed) = (kernel::snapshot(), Vec::new());
            for request in std::mem::take(&mut self.requests) {
                // Checked again, because the snapshot has taken time.
                match addresses.leases.admit(&request.specs) {
                    Err(_) if request.deadline > begun => self.requests.push(request),
                    lease => placed.push((lease.and_then(|()| snapshot.as_ref()?.place_all(&request.specs)), request)),
                }
            }
            take_all(addresses, placed, &snapshot.unwrap_or_default());
            self.rests_until = Some(Instant::now() + begun.elapsed());
        }
        !self.requests.is_empty()
    }
}

type Placed = (Result<Vec<Address>, String>, Request);

fn take_all(addresses: &mut Addresses, mut groups: Vec<Placed>, snapshot: &Snapshot) {
    let all = |groups: &[Placed]| groups.iter().flat_map(|(places, _)| places).flatten().cloned().collect::<Vec<_>>();
    for (places, request) in &groups {
        let pairs = request.specs.iter().zip(places.iter().flatten());
        pairs.for_each(|(spec, place)| addresses.hold(spec, Some(place.clone())));
    }
    if addresses.add(&all(&groups)).is_err() {
        // Group by group, so that only the one with the fault fails.
        for (places, _) in &mut groups {
            *places = places.clone().and_then(|places| addresses.add(&places).map(|()| places));
        }
    }
    let added = all(&groups);
    let is_tentative = |place: &Address| snapshot.with_ip(place.ip).any(|on| on.tentative && on.index == place.index);
    let tentative: Vec<Address> = added.iter().filter(|place| is_tentative(place)).cloned().collect();
    let usable = addresses.add_again(&tentative, snapshot);
    let up_ns = monotonic_ns();
    let unannounced = addresses.announce_at(&added, snapshot).err();
    let announced_ns = monotonic_ns();
    for (places, Request { specs, answer, .. }) in groups {
        let done = places.and_then(|places| if places.iter().any(is_tentative) { usable.clone() } else { Ok(()) });
        let before = specs.iter().all(|spec| snapshot.has(spec));
        let _ = answer.send(done.map(|()| Taken { before, up_ns, announced_ns, unannounced: unannounced.clone() }));
    }
}
