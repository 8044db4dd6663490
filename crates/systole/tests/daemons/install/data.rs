//! docs/postgresql.md, typed word by word on two machines with a systemd of their own, and with Debian's unit of PostgreSQL.
//! Not here: misfortunes under clients that write (postgresql.rs).

use super::{Room, Throwaway, comes, log, typed};

/// With what is in it before the page begins.
const DEBIAN: &str = r#"apt-get install ./systole.deb
    pg_lsclusters -h | while read -r version name _; do pg_dropcluster $version $name; done
    version=$(ls /usr/lib/postgresql | sort -n | tail -n 1)
    pg_createcluster $version main -- --no-sync
    echo 'host all postgres 192.168.1.0/24 trust' >>/etc/postgresql/$version/main/pg_hba.conf
    systemctl start postgresql@$version-main
    setpriv --reuid=postgres psql -c "create table orders as select '$(hostname)' as name""#;

const UNIT: &str = "postgresql@$(pg_lsclusters -h | cut -d ' ' -f 1)-main";

/// Adds a row at the address of the page, as soon as that can be done; then these are all rows.
#[track_caller]
fn has_all(from: &Throwaway, new: &str, all: &str) {
    let sql = format!("-c \"insert into orders select '{new}' except table orders\" -c 'table orders order by 1'");
    let order =
        || typed(from, &format!("timeout 20 psql -XAtq -v ON_ERROR_STOP=1 -R ' ' -h 192.168.1.237 -U postgres {sql}"));
    assert!(comes(|| order().status.success()), "{:?}\n{:?}", order(), typed(from, "systole status; systole why"));
    assert_eq!(String::from_utf8(order().stdout).unwrap().trim(), all);
}

impl Room {
    /// That machine writes and has these rows, and the other one could take over.
    #[track_caller]
    fn writes(&self, number: usize, new: &str, all: &str) {
        let shows = |machine: &Throwaway, line: &str| {
            assert!(comes(|| typed(machine, line).status.success()), "{line}\n{}", log(&self.machines));
        };
        shows(&self.machines[number], "ip address | grep 192.168.1.237/");
        has_all(&self.machines[number], new, all);
        for machine in &self.machines {
            shows(machine, "systole status | grep 'copies: complete on both nodes; the witness says who'");
            shows(machine, &format!("systemctl is-active {UNIT}"));
        }
    }
}

#[test]
fn postgresql_gets_its_copy_as_the_page_says() {
    systole_lab::require_program("pg_createcluster");
    let room = Room::new();
    (0..2).for_each(|number| room.type_until(number, DEBIAN, None));
    room.follow("postgresql.md");
    room.writes(0, "one", "alpha one");
    room.type_until(0, "systole standby", None);
    room.writes(1, "two", "alpha one two");
    // As an upgrade of its package does, on the standby.
    room.type_until(0, &format!("systemctl restart {UNIT}"), None);
    room.writes(1, "up", "alpha one two up");
    let Room { machines: [alpha, beta], .. } = room;
    drop(beta);
    has_all(&alpha, "wake", "alpha one two up wake");
}
