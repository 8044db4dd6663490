//! In which order the members of a group are stopped: from the last in the line to the first, so that a service keeps what it
//! stands on, its address too, until it has ended. Where another node has the addresses they go before everything else.
//! Not here: stopping one member (stop.rs), who has the addresses (core).

use super::member::Member;
use super::runner::Runner;
use crate::bridge::Level;
use systole_core::{JobKind, Outcome};

/// The order of a stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    OfTheLine,
    AddressesFirst,
}

impl Order {
    /// Members with their places, as they are to be stopped.
    pub fn of(self, members: &[Member]) -> Vec<(usize, &Member)> {
        let mut all: Vec<_> = members.iter().enumerate().rev().collect();
        if self == Order::AddressesFirst {
            all.sort_by_key(|(_, member)| !matches!(member, Member::Addresses { .. }));
        }
        all
    }
}

impl Runner {
    /// Heart is gone, and renews nothing: stops what may run, in the order of the line while the right to the addresses lasts.
    /// When it ends another node may take them, whatever still runs here. True when nothing is left, verified.
    pub async fn release(&self) -> bool {
        let left = self.shared.network.addresses.lock().leases.safe_for(&self.specs());
        if !self.may_run() || left.is_zero() {
            self.drop_addresses();
        }
        if !self.may_run() {
            return true;
        }
        let stop = async {
            self.turn.wait().await;
            self.work(JobKind::Stop, None, Order::OfTheLine).await
        };
        let mut stop = std::pin::pin!(stop);
        let outcome = tokio::select! {
            outcome = &mut stop => outcome,
            () = tokio::time::sleep(left) => {
                self.drop_addresses();
                stop.await
            }
        };
        if let Outcome::Stuck { why } = &outcome {
            self.note(Level::Crit, format!("Resource STOP failure: {why}"));
        }
        outcome == Outcome::Done
    }
}
