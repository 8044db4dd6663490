//! Our tables in the kernel's packet filter: finding and removing them without a program.
//! Not here: the rules in them (rules.rs).

use crate::hands::network::kernel::netlink;
use crate::hands::task::Locked;
use std::io;
use systole_sys::netlink::{Netlink, Tables};

/// How the names of our tables begin.
pub const PREFIX: &str = "systole_";

/// Two sockets, because a removal may wait for an `nft` that is ending. They are opened only when needed, since that loads the
/// packet filter into the kernel. They stay open, since closing one takes long.
#[derive(Debug, Clone, Default)]
pub struct Filter {
    here: Locked<Option<Tables>>,
    background: Locked<Option<Tables>>,
}

impl Filter {
    /// Removes what a daemon left that was killed during a move. True if there was something.
    pub fn sweep(&self, may_have_tables: bool) -> bool {
        let routes = netlink(Netlink::local_routes).unwrap_or_default();
        routes.iter().for_each(|(ip, index)| drop(netlink(|netlink| netlink.remove_local_route(*ip, *index))));
        let tables = if may_have_tables || !routes.is_empty() { self.tables(PREFIX) } else { Vec::new() };
        self.remove(&tables);
        !routes.is_empty() || !tables.is_empty()
    }

    pub(super) fn tables(&self, prefix: &str) -> Vec<String> {
        request(&self.here, |tables| tables.named(prefix)).unwrap_or_default()
    }

    /// A table that cannot be removed loses its effect after a while.
    pub(super) fn remove(&self, names: &[String]) {
        names.iter().for_each(|name| drop(request(&self.here, |tables| tables.remove(name))));
    }

    pub(super) async fn remove_in_background(self, names: Vec<String>) {
        let remove = move |name: &String| drop(request(&self.background, |tables| tables.remove(name)));
        let _ = tokio::task::spawn_blocking(move || names.iter().for_each(remove)).await;
    }
}

fn request<T>(socket: &Locked<Option<Tables>>, work: impl FnOnce(&mut Tables) -> io::Result<T>) -> io::Result<T> {
    match &mut *socket.lock() {
        Some(tables) => work(tables),
        closed => work(closed.insert(Tables::open()?)),
    }
}
