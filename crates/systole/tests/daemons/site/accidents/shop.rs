//! A pair with a witness machine, on which a shop takes orders and notes each confirmed one.

use crate::install::{NAMES, UNPACK};
use crate::site::fixture::{REVIEWED, WebSite, wait};
use crate::site::server::Server;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Instant, SystemTime, UNIX_EPOCH};
use systole_lab::require_program;

/// What keeps the orders, and carries them to the standby.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Store {
    MariaDb,
    PostgreSql,
    Mirror,
}

/// The directories of a node that a snapshot can have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    Data,
    State,
}

/// An order, named after the microsecond in which it began.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Order(u128);

pub struct Shop {
    pub store: Store,
    witness: Server,
    pub site: WebSite,
}

impl Order {
    /// Returns a bound between the orders that have begun and all later ones.
    pub fn now() -> Order {
        Order(
            SystemTime::now()
                .duration_since(UNIX_EPOCH)
                .unwrap()
                .as_micros(),
        )
    }

    fn all_in(text: &str) -> BTreeSet<Order> {
        let numbers = text.lines().filter_map(|line| line.strip_prefix("order-"));
        numbers.map(|it| Order(it.parse().unwrap())).collect()
    }
}

impl Store {
    fn script(self, action: &str) -> String {
        let name = match self {
            Store::MariaDb => "mariadb",
            Store::PostgreSql => "postgresql",
            Store::Mirror => "mirror",
        };
        format!("bash /mnt/nas/shop.sh {name} {action}")
    }

    /// Returns the paths relative to the root, with spaces between them.
    fn directories(self, part: Part) -> &'static str {
        match (self, part) {
            (Store::MariaDb, Part::Data) => "var/lib/mysql",
            (Store::PostgreSql, Part::Data) => "var/lib/postgresql",
            (Store::Mirror, Part::Data) => "srv/orders",
            (Store::Mirror, Part::State) => "var/lib/heartbeat var/lib/systole-mirror",
            (Store::MariaDb | Store::PostgreSql, Part::State) => "var/lib/heartbeat",
        }
    }

    /// Returns a script that replaces directories by their snapshot.
    pub fn restore(self, part: Part) -> String {
        let directories = self.directories(part);
        format!("cd /; rm -rf {directories}; tar -xf /mnt/nas/{part:?}.tar; sync -f /")
    }
}

impl Shop {
    /// Sets up a pair that is in sync, with alpha as the primary.
    pub fn open(store: Store) -> Shop {
        Shop::open_with(store, |_| {})
    }

    /// Like [`Shop::open`], but `prepare` changes each node that has only Systole's package.
    pub fn open_with(store: Store, prepare: impl Fn(&Server)) -> Shop {
        require_program(match store {
            Store::MariaDb => "mariadbd",
            Store::PostgreSql => "pg_createcluster",
            Store::Mirror => "rsync",
        });
        let mut shop = Shop {
            store,
            witness: Server::new(2),
            site: WebSite::empty(|_| {}),
        };
        std::fs::write(shop.nas("shop.sh"), include_str!("shop.sh")).unwrap();
        std::fs::write(shop.nas("confirmed"), "").unwrap();

        for server in &shop.site.servers {
            server.sh(UNPACK);
            prepare(server);
            shop.install(server);
        }

        shop.witness
            .power_on(&shop.site.network, shop.site.shared.path());
        shop.witness.sh(include_str!("../debian.sh"));
        shop.witness.sh(UNPACK);
        shop.witness.sh(&store.script("configure"));
        shop.witness.sh("systemctl start systoled");

        shop.site.servers[0].sh(&store.script("create"));
        for server in &shop.site.servers {
            server.sh("systole replica setup");
        }
        for server in &shop.site.servers {
            server.sh("systemctl start systoled");
        }
        shop.site.wait_until_fine();

        for server in &shop.site.servers {
            server.sh("sync -f /");
        }
        shop
    }

    fn nas(&self, name: &str) -> PathBuf {
        self.site.shared.path().join("nas").join(name)
    }

    /// Installs the store, and the pair's configuration.
    fn install(&self, server: &Server) {
        server.sh(&self.store.script("install"));
        server.sh(&self.store.script("configure"));
    }

    /// Replaces a node that is off by a fresh Debian with the packages, the configuration and its old data.
    pub fn reinstall(&mut self, node: usize) {
        let server = &mut self.site.servers[node];
        *server = Server::new(node);
        server.power_on(&self.site.network, self.site.shared.path());
        server.sh(include_str!("../debian.sh"));
        server.sh(UNPACK);
        self.install(&self.site.servers[node]);

        let restore = self.store.restore(Part::Data);
        self.site.servers[node].sh(&match self.store {
            Store::MariaDb => format!("systemctl stop mariadb; {restore}"),
            Store::PostgreSql => format!("systemctl stop 'postgresql*'; {restore}"),
            Store::Mirror => restore,
        });
    }

    pub fn take_snapshot(&self, node: usize, parts: &[Part]) {
        self.freeze_and_copy(node, parts);
        self.site.servers[node].freeze(false);
    }

    /// Copies a node's directories as a crash of all its processes would leave them.
    pub fn freeze_and_copy(&self, node: usize, parts: &[Part]) {
        let server = &self.site.servers[node];
        server.freeze(true);
        for part in parts {
            let mut tar = Command::new("tar");
            tar.arg("--create")
                .arg("--file")
                .arg(self.nas(&format!("{part:?}.tar")))
                .arg("--directory")
                .arg(server.path("/"))
                .args(self.store.directories(*part).split(' '));
            let output = tar.output().unwrap();
            assert!(output.status.success(), "{}: {output:?}", NAMES[node]);
        }
    }

    pub fn confirmed(&self) -> BTreeSet<Order> {
        Order::all_in(&std::fs::read_to_string(self.nas("confirmed")).unwrap())
    }

    /// Returns whether several orders that began after `since` were confirmed.
    pub fn has_sold_since(&self, since: Order) -> bool {
        self.confirmed().range(since..).count() >= 3
    }

    #[track_caller]
    pub fn wait_for_orders(&self) {
        let now = Order::now();
        wait("new orders", || self.has_sold_since(now));
    }

    #[track_caller]
    pub fn wait_for_many_orders(&self) {
        let now = Order::now();
        wait("many orders", || {
            self.confirmed().range(now..).count() >= 20
        });
    }

    /// Waits until a standby that is in sync has the orders confirmed so far. Returns a bound above them.
    pub fn wait_until_replicated(&self) -> Order {
        let Order(newest) = self.confirmed().pop_last().unwrap();
        if self.store == Store::Mirror {
            let now = Instant::now();
            wait("a pass of the mirror", || self.site.mirrored_until() > now);
        }
        Order(newest + 1)
    }

    /// Waits until PostgreSQL's primary has recorded that its replica has the orders confirmed so far.
    pub fn wait_until_confirmation_is_recorded(&self) {
        if self.store != Store::PostgreSql {
            return;
        }
        let primary = &self.site.servers[0];
        let position = primary.sh(&self.store.script("position"));
        let is_recorded = self.store.script(&format!("is-recorded {position}"));
        wait("the record of the replica's position", || {
            primary.sh(&is_recorded).trim() == "t"
        });
    }

    pub fn served(&self, node: usize) -> BTreeSet<Order> {
        Order::all_in(&self.site.servers[node].sh(&self.store.script("list")))
    }

    /// Returns the orders in the data that a node's status has reported as set aside.
    pub fn set_aside(&self, node: usize) -> BTreeSet<Order> {
        let search = format!(
            "mkdir -p {REVIEWED}; LC_ALL=C grep -rhaoE 'order-[0-9]{{16}}' {REVIEWED} || [ $? = 1 ]"
        );
        Order::all_in(&self.site.servers[node].sh(&search))
    }
}
