//! Connections that no service accepts.

use super::pair::{ALPHA, Pair};
use crate::schedule::CheckWork;
use crate::state::findings::CheckOutcome;
use crate::state::schedule::QueuedClient;

/// Lists the clients with these inodes as waiting, two seconds after the last check. Returns the lasting ones.
fn list(pair: &mut Pair, clients: Result<&[u32], &str>, outcome: &CheckOutcome) -> usize {
    pair.run(2);
    let queued = |client: &u32| QueuedClient::Unix {
        path: "/run/php.sock".into(),
        listener: 9,
        client: *client,
    };
    let listed = clients
        .map(|all| all.iter().map(queued).collect())
        .map_err(str::to_owned);
    let id = pair.start_check(ALPHA, &CheckWork::Waiting).unwrap();
    let lasting = pair.nodes[ALPHA].record_queues(id, listed);
    let count = lasting.len();
    if count > 0 {
        pair.nodes[ALPHA].record_hang(id, lasting, outcome.clone());
    }
    pair.nodes[ALPHA].end_check(id);
    count
}

#[test]
fn queue_that_moves_is_no_hang() {
    let mut pair = Pair::serving();
    let hangs = CheckOutcome::Warning("php-fpm hangs".into());
    for (clients, is_hung) in [
        ([1, 2], false),
        ([2, 3], false),
        ([3, 4], false),
        ([3, 4], true),
        ([5, 6], false),
    ] {
        list(&mut pair, Ok(&clients), &hangs);
        assert_eq!(pair.has_findings()[ALPHA], is_hung, "{clients:?}");
    }
}

#[test]
fn owner_of_a_foreign_queue_is_looked_for_once() {
    let mut pair = Pair::serving();
    let searches = [(); 4].map(|()| list(&mut pair, Ok(&[1]), &CheckOutcome::Passed));
    assert_eq!(searches, [0, 0, 1, 0]);
}

#[test]
fn queue_that_cannot_be_listed_is_not_verified() {
    let mut pair = Pair::serving();
    for listed in [Err("not found"), Ok(&[][..])] {
        list(&mut pair, listed, &CheckOutcome::Passed);
        let notes = pair.nodes[ALPHA].notes(&pair.status(ALPHA), |_| None);
        assert_eq!(format!("{notes:?}").contains("tcp_diag"), listed.is_err());
    }
}
