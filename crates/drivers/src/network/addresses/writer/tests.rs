//! Tests of rejected lifetimes. The real kernel rejects a lifetime of zero.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::{FOREVER, PermanentAddress};
use crate::network::testing::{node, spec};
use crate::testing::{found, in_private_network, ip, veth_pair};
use crate::work::TaskReport;
use systole_sys::wait::monotonic_ns;
use tokio::sync::mpsc::UnboundedReceiver;

/// Returns the next list of permanent addresses, and the log lines before it.
async fn next(reports: &mut UnboundedReceiver<TaskReport>) -> (Vec<PermanentAddress>, Vec<String>) {
    let mut lines = Vec::new();
    loop {
        match reports.recv().await.unwrap() {
            TaskReport::Listed(_, all) => return (found(all).by_kind().fixed, lines),
            TaskReport::Log { text, .. } => lines.push(text),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn an_address_whose_lifetime_is_refused_is_held_without_one_until_it_is_taken() {
    in_private_network(|| async {
        veth_pair();
        let (network, mut reports) = node(Some(600));
        for (word, net) in [("10.9.0.7/24/left", "10.9.0.7/24"), ("fd09::7/64/left", "fd09::7/64")] {
            let specs = [spec(word)];
            let ends = || {
                let shown = ip(&format!("-o addr show dev left to {}", specs[0].ip));
                assert!(shown.contains(net), "{shown}");
                !shown.contains("valid_lft forever")
            };
            // The lifetime is rejected when the address is added.
            network.addresses.lock().writer.longest_s = 0;
            network.take(&specs).await.unwrap();
            assert!(!ends());
            let (all, lines) = next(&mut reports).await;
            assert_eq!((all.len(), all[0].address, all[0].interface.as_str()), (1, specs[0].ip, "left"));
            assert!(all[0].why.contains("Invalid argument"), "{all:?}");
            assert!(
                lines.len() == 1 && lines[0].contains(&format!("lifetime for {} on left", specs[0].ip)),
                "{lines:?}"
            );
            // A repeated rejection is not reported. Then the lifetime is accepted.
            network.addresses.lock().renew(&specs, monotonic_ns());
            assert!(!ends());
            network.addresses.lock().writer.longest_s = FOREVER;
            network.addresses.lock().renew(&specs, monotonic_ns());
            assert!(ends());
            assert_eq!(next(&mut reports).await, (vec![], vec![]));
            // A rejected renewal makes the address permanent, so that it does not expire.
            network.addresses.lock().writer.longest_s = 0;
            network.addresses.lock().renew(&specs, monotonic_ns());
            assert!(!ends());
            assert_eq!(next(&mut reports).await.0.len(), 1);
            // Releasing the address removes it from the reported list of permanent addresses.
            network.release(&specs).unwrap();
            assert_eq!(next(&mut reports).await, (vec![], vec![]));
        }
        // The address already exists, with a lifetime that another program set.
        ip("addr add 10.9.0.8/24 dev left valid_lft 600 preferred_lft 600");
        network.take(&[spec("10.9.0.8/24/left")]).await.unwrap();
        let shown = ip("-o addr show dev left to 10.9.0.8");
        assert!(shown.contains("valid_lft forever"), "{shown}");
        assert_eq!(next(&mut reports).await.0.len(), 1);
    });
}
