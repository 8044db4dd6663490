//! Keeps connections open during the switchover of a warm group (decision 23). The old active node
//! drains its connections, and the new one forwards their packets to it. See handover/rules.rs for
//! the nftables rules.

mod draining;
mod error;
mod filter;
pub(super) mod flows;
pub(super) mod rules;

pub use error::HandoverError;
pub use filter::PacketFilter;
pub use rules::possible;

use super::kernel;
use super::probe::{AddressProbeResult, AddressProber};
use crate::process::ProcessLock;
use crate::task::{Locked, Task};
use rules::{FORWARD_FOR, HandoverInterface};
use std::time::{Duration, Instant};
use systole_config::address::AddressSpec;
use systole_host::timer::FixedTimer;
use systole_types::{GroupId, NodeName};
use tokio::task::JoinHandle;

/// The duration of the ARP probe for the peer, which replies immediately.
const PROBE: FixedTimer = FixedTimer::new("handover-probe", Duration::from_millis(30));
/// The minimum draining time, because a neighbour may have missed the new active node's first
/// announcements.
const DRAIN_MIN: Duration = Duration::from_secs(10);
/// The intervals for polling open connections: normally, and while a stop is waiting.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Connection draining and forwarding for one group.
#[derive(Debug, Clone)]
pub struct Handover {
    name: String,
    probes: AddressProber,
    filter: PacketFilter,
    state: Locked<HandoverState>,
}

#[derive(Debug, Default)]
struct HandoverState {
    /// The interfaces on which our rules may be installed.
    interfaces: Vec<HandoverInterface>,
    /// The sequence number of the newest nftables table. `process_lock` is held by the `nft`
    /// process that creates the table.
    number: u32,
    process_lock: ProcessLock,
    draining_since: Option<Instant>,
    ndp_proxies: Vec<Task>,
    ending: Option<Task>,
    /// The last warning, so that it is given once.
    warned: Option<String>,
}

impl Handover {
    /// Creates the idle state for a group.
    pub fn new(group: GroupId, probes: AddressProber, filter: PacketFilter) -> Handover {
        Handover {
            name: format!("{}{:08x}", filter::PREFIX, group.0),
            probes,
            filter,
            state: Locked::default(),
        }
    }

    /// Starts draining before the addresses are released to `to`. On failure, calls `warn` and lets
    /// the switchover proceed without draining.
    pub async fn begin_draining(
        &self,
        specs: &[AddressSpec],
        to: &NodeName,
        warn: impl Fn(String),
    ) {
        let given = async {
            let mut sides = HandoverInterface::all(
                kernel::snapshot().and_then(|now| now.segments(&now.find_all(specs)))?,
            )?;
            if sides.is_empty() {
                return Ok::<(), HandoverError>(());
            }
            for side in &mut sides {
                side.peer_mac = self
                    .state
                    .lock()
                    .interfaces
                    .iter()
                    .find(|old| old.is_like(side))
                    .and_then(|old| old.peer_mac);
            }
            self.state.lock().draining_since = Some(Instant::now());
            self.set_rules(&sides, true).await?;
            self.state.lock().ndp_proxies = draining::begin(&sides)?;
            Ok(())
        };
        let Err(why) = given.await else {
            return self.end_later();
        };
        self.end();
        self.warn_once(
            format!("the switchover to {to} will drop open connections: {why}"),
            warn,
        );
    }

    /// Starts forwarding to `from`, before adding the addresses that it has just released.
    pub async fn begin_forwarding(
        &self,
        specs: &[AddressSpec],
        from: &NodeName,
        warn: impl Fn(String),
    ) {
        let taken = async {
            let mut sides = HandoverInterface::all(
                kernel::snapshot().and_then(|now| now.segments(&now.locate_all(specs)?))?,
            )?;
            for side in &mut sides {
                let here: Vec<AddressSpec> = specs
                    .iter()
                    .filter(|spec| side.ips.contains(&spec.ip))
                    .cloned()
                    .collect();
                match self.probes.probe(&here, PROBE.get()).await {
                    AddressProbeResult::Held(holder) => side.peer_mac = Some(holder.mac),
                    AddressProbeResult::Silent => {
                        return Err(HandoverError::PeerNotDraining(from.clone()));
                    }
                    AddressProbeResult::Inconclusive(error) => {
                        return Err(HandoverError::Probe(error));
                    }
                }
            }
            if sides.is_empty() {
                Ok(())
            } else {
                self.set_rules(&sides, false).await
            }
        };
        if let Err(why) = taken.await {
            self.remove_rules();
            self.warn_once(
                format!("the switchover from {from} drops open connections: {why}"),
                warn,
            );
        }
    }

    /// Removes rules that would interfere with a failover to this node, without running `nft`.
    /// Forwarding continues if the addresses are already `held`.
    pub fn clear_for_failover(&self, held: bool) {
        if !held || self.draining_for().is_some() {
            self.remove_rules();
        }
    }

    /// Ends draining once the addresses are on this node, and schedules the end of forwarding.
    pub fn arrived(&self) {
        self.stop_draining();
        self.end_later();
    }

    /// Ends draining and forwarding immediately, which drops the affected connections.
    pub fn end(&self) {
        self.stop_draining();
        self.remove_rules();
    }

    /// Waits until another node has the addresses and all local connections have closed. Call this
    /// before a stop.
    pub async fn drained(&self, specs: &[AddressSpec]) {
        let mut taken = false;
        while let Some(draining) = self
            .draining_for()
            .filter(|draining| *draining < FORWARD_FOR)
        {
            taken |= draining > DRAIN_MIN
                || matches!(
                    self.probes.probe(specs, PROBE.get()).await,
                    AddressProbeResult::Held(_)
                );
            if taken && !self.has_connections().await {
                break;
            }
            tokio::time::sleep(STOP_POLL_INTERVAL).await;
        }
        self.stop_draining();
        if let Some(removed) = self.remove_rules() {
            // Wait for the removal, because the daemon may exit next.
            let _ = removed.await;
        }
    }

    fn warn_once(&self, text: String, warn: impl Fn(String)) {
        if self.state.lock().warned.replace(text.clone()).as_ref() != Some(&text) {
            warn(text);
        }
    }

    /// Installs the nftables rules for this switchover, replacing those of the previous one.
    async fn set_rules(
        &self,
        sides: &[HandoverInterface],
        is_draining: bool,
    ) -> Result<(), HandoverError> {
        let (number, had_rules) = {
            let mut state = self.state.lock();
            (state.ending, state.number) = (None, state.number.wrapping_add(1));
            (
                state.number,
                !std::mem::replace(&mut state.interfaces, sides.to_vec()).is_empty(),
            )
        };
        let [before, table] = [number.wrapping_sub(1), number].map(|number| self.table(number));
        // This marker table exists until the second half of the rules is installed.
        let unfinished = format!("{table}_unfinished");
        let exists = |name: &String| self.filter.tables(&self.name).contains(name);
        let mut text = rules::recording(&table, sides);
        if sides.iter().any(|side| side.peer_mac.is_some()) {
            let mut flows = Vec::new();
            if had_rules || is_draining {
                // Start recording new connections before listing the existing ones, so that no
                // connection is missed.
                self.run(&(text + &rules::empty(&unfinished)), || exists(&unfinished))
                    .await?;
                flows = self.flows().await?;
                text = rules::without(&unfinished);
            }
            text.push_str(&rules::forwarding(&table, sides, &flows));
        }
        if is_draining {
            text.push_str(&rules::answering(&table, sides));
        }
        self.run(&(text + &rules::without(&before)), || {
            exists(&table) && !exists(&unfinished)
        })
        .await
    }

    async fn run(&self, text: &str, done: impl Fn() -> bool) -> Result<(), HandoverError> {
        let process_lock = ProcessLock::default();
        self.state.lock().process_lock = process_lock.clone();
        rules::set(text, &process_lock, done).await
    }

    /// Immediately removes the rules that would block the addresses. The returned task removes the
    /// rest.
    fn remove_rules(&self) -> Option<JoinHandle<()>> {
        let mut state = self.state.lock();
        state.ending = None;
        state.interfaces.first()?;
        let mut names = self.filter.tables(&self.name);
        if state.draining_since.is_some() {
            // The interfaces are still needed to end the draining.
            state
                .interfaces
                .iter_mut()
                .for_each(|side| side.peer_mac = None);
            self.filter.remove(&std::mem::take(&mut names));
        } else {
            state.interfaces.clear();
        }
        // Remove the newest table even if it is not listed yet, because an interrupted `nft` may
        // still create it.
        names.push(self.table(state.number));
        let process_lock = state.process_lock.clone();
        let filter = self.filter.clone();
        Some(tokio::spawn(async move {
            process_lock.wait().await;
            filter.remove_in_background(names).await;
        }))
    }

    fn stop_draining(&self) {
        let mut state = self.state.lock();
        state.ndp_proxies.clear();
        if state.draining_since.take().is_some() {
            draining::end(&state.interfaces);
        }
    }

    fn end_later(&self) {
        let this = self.clone();
        let since = Instant::now();
        let ending = async move {
            while since.elapsed() < FORWARD_FOR + POLL_INTERVAL {
                tokio::time::sleep(POLL_INTERVAL).await;
                if this.draining_for().is_some()
                    && since.elapsed() > DRAIN_MIN
                    && !this.has_connections().await
                {
                    break;
                }
            }
            this.end();
        };
        let mut state = self.state.lock();
        state.ending = (!state.interfaces.is_empty()).then(|| Task::spawn(ending));
    }

    fn draining_for(&self) -> Option<Duration> {
        self.state
            .lock()
            .draining_since
            .map(|since| since.elapsed())
    }

    fn table(&self, number: u32) -> String {
        format!("{}_{number:08x}", self.name)
    }

    async fn flows(&self) -> Result<Vec<flows::TcpFlow>, HandoverError> {
        let ips = self
            .state
            .lock()
            .interfaces
            .iter()
            .flat_map(|side| side.ips.clone())
            .collect();
        flows::to(ips).await
    }

    async fn has_connections(&self) -> bool {
        self.flows()
            .await
            .is_ok_and(|flows| flows.iter().any(|flow| !flow.finished))
    }
}
