//! The order in which members stop. Normally it is the reverse of the start order, so that a service keeps its
//! dependencies and its address until it has stopped. If another node already has the addresses, they go first.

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
    /// Returns the members with their indexes, in stop order.
    pub fn of(self, members: &[Member]) -> Vec<(usize, &Member)> {
        let mut all: Vec<_> = members.iter().enumerate().rev().collect();
        if self == Order::AddressesFirst {
            all.sort_by_key(|(_, member)| !matches!(member, Member::Addresses { .. }));
        }
        all
    }
}

impl Runner {
    /// Stops the group after the heart process has exited. The addresses are removed early if their lease ends, because
    /// another node may take them then. Returns whether everything has verifiably stopped.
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
