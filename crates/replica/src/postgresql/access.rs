//! The database role `systole`, its password and the rules of `pg_hba.conf`.

pub mod admission;
pub mod certificate;
pub mod passwords;

use super::cluster::PgCluster;
use super::conf::ConfLocation;
use super::error::Result;
use super::finding::PgFinding;
use super::session::SqlSession;
use postgres_protocol::escape::escape_literal;
use serde::Deserialize;
use std::net::IpAddr;

/// The functions that `pg_rewind` calls.
const FUNCTIONS: [&str; 4] = [
    "pg_ls_dir(text, boolean, boolean)",
    "pg_stat_file(text, boolean)",
    "pg_read_binary_file(text)",
    "pg_read_binary_file(text, bigint, bigint, boolean)",
];

fn privileges() -> [String; 4] {
    [
        format!(
            "EXECUTE ON FUNCTION {}, pg_hba_file_rules()",
            FUNCTIONS.join(", ")
        ),
        "SELECT ON pg_hba_file_rules".to_owned(),
        "pg_read_all_settings".to_owned(),
        "CONNECT ON DATABASE postgres".to_owned(),
    ]
}

/// Whether the server has the `systole` role.
pub fn role_exists(session: &SqlSession) -> Result<bool> {
    session.value("to_regrole('systole') IS NOT NULL")
}

/// Hashes the password here, so that no log or statistics view can show it.
fn verifier(secret: &str) -> String {
    escape_literal(&postgres_protocol::password::scram_sha_256(
        secret.as_bytes(),
    ))
}

/// Changes the role's password. Open connections stay.
pub fn set_password(session: &SqlSession, secret: &str) -> Result<()> {
    session.execute(&format!(
        "SET LOCAL synchronous_commit = local; SET LOCAL lock_timeout = '1s'; ALTER ROLE systole PASSWORD {}",
        verifier(secret)
    ))
}

/// Creates or repairs the `systole` database role.
pub fn create_role(session: &SqlSession, secret: &str) -> Result<()> {
    let verb = if role_exists(session)? {
        "ALTER"
    } else {
        "CREATE"
    };
    let verifier = verifier(secret);
    let grants = privileges()
        .map(|privilege| format!("GRANT {privilege} TO systole;"))
        .concat();
    session.execute(&format!(
        "SET synchronous_commit = local;
         {verb} ROLE systole LOGIN REPLICATION CONNECTION LIMIT -1 VALID UNTIL 'infinity' PASSWORD {verifier}; {grants}"
    ))
}

/// Drops the `systole` role, if it exists.
pub fn drop_role(session: &SqlSession) -> Result<()> {
    if !role_exists(session)? {
        return Ok(());
    }
    let revokes = privileges()
        .map(|privilege| format!("REVOKE {privilege} FROM systole;"))
        .concat();
    session.execute(&format!(
        "SET synchronous_commit = local; {revokes} DROP ROLE systole"
    ))
}

/// Whether the `systole` role can log in, replicate and rewind, and stays valid for at least a
/// week.
pub fn role_is_usable(session: &SqlSession) -> Result<bool> {
    let functions = FUNCTIONS
        .map(|function| format!(" AND has_function_privilege(oid, '{function}', 'EXECUTE')"))
        .concat();
    session.value(&format!(
        "EXISTS (SELECT FROM pg_roles WHERE rolname = 'systole' AND rolcanlogin AND rolreplication AND rolconnlimit <> 0
         AND coalesce(rolvaliduntil, 'infinity') > now() + interval '7 days'
         AND has_database_privilege(oid, 'postgres', 'CONNECT'){functions})"
    ))
}

/// A line of `pg_hba.conf`, as the server parses it.
#[derive(Debug, Default, Deserialize)]
pub struct HbaRule {
    line: usize,
    kind: String,
    databases: Vec<String>,
    users: Vec<String>,
    address: String,
    netmask: Option<IpAddr>,
    method: String,
    error: Option<String>,
}

/// Returns the rules of `pg_hba.conf`, as the server parses them.
pub fn rules(session: &SqlSession) -> Result<Vec<HbaRule>> {
    session.rows(
        "SELECT coalesce(line_number, 0) AS line, coalesce(type, '') AS kind, coalesce(database, '{}') AS databases,
             coalesce(user_name, '{}') AS users, coalesce(address, '') AS address, netmask, coalesce(auth_method, '') AS method,
             CASE WHEN type IS NULL THEN coalesce(error, 'invalid rule') END AS error
         FROM pg_hba_file_rules",
    )
}

/// Returns a problem report for each `pg_hba.conf` rule that the server cannot parse.
pub fn invalid_rules(cluster: &PgCluster, rules: &[HbaRule]) -> Vec<PgFinding> {
    let invalid = rules
        .iter()
        .filter_map(|rule| Some((rule.line, rule.error.clone()?)));
    invalid
        .map(|(line, error)| PgFinding::InvalidLine {
            location: ConfLocation {
                file: cluster.hba_file(),
                line,
            },
            error,
        })
        .collect()
}

impl HbaRule {
    fn applies_to(&self, database: &str, user: &str) -> bool {
        self.kind.starts_with("host")
            && self
                .databases
                .iter()
                .any(|name| name == database || name == "all" && database != "replication")
            && self.users.iter().any(|name| name == user || name == "all")
    }

    fn is_loopback(&self) -> bool {
        self.address.parse().map_or(
            matches!(&*self.address, "localhost" | "samehost"),
            |address: IpAddr| address.is_loopback(),
        )
    }

    /// Returns whether the rule covers a remote address, or `None` if only the server can tell.
    fn covers(&self, remote: Option<IpAddr>) -> Option<bool> {
        if self.address == "all" || self.is_loopback() {
            return Some(!self.is_loopback());
        }
        Some(match (self.address.parse().ok()?, self.netmask?, remote?) {
            (IpAddr::V4(network), IpAddr::V4(mask), IpAddr::V4(remote)) => {
                network & mask == remote & mask
            }
            (IpAddr::V6(network), IpAddr::V6(mask), IpAddr::V6(remote)) => {
                network & mask == remote & mask
            }
            _ => false,
        })
    }

    fn covers_network_of(&self, other: &HbaRule) -> bool {
        (&self.address, self.netmask) == (&other.address, other.netmask)
            || self.covers(other.address.parse().ok()) == Some(true)
                && self.netmask <= other.netmask
    }
}

/// Returns false if the peer certainly could not log in, for replication or for a rewind.
pub fn admits_peer(rules: &[HbaRule], peer: Option<IpAddr>) -> bool {
    ["replication", "postgres"].iter().all(|database| {
        let verdict = rules
            .iter()
            .filter(|rule| rule.applies_to(database, "systole"))
            .find_map(|rule| {
                let admits = matches!(
                    &*rule.method,
                    "scram-sha-256" | "md5" | "password" | "trust"
                );
                // If a rule rejects only TLS or only plain connections, libpq can still use the
                // other kind.
                let decides = if admits {
                    rule.covers(peer) != Some(false)
                } else {
                    rule.covers(peer) == Some(true) && rule.kind == "host"
                };
                decides.then_some(admits)
            });
        verdict == Some(true)
    })
}

fn is_client(user: &str) -> bool {
    user != "systole" && user != admission::PROBE_ROLE
}

/// Describes clients that the primary lets in and the replica would not. Rules for the nodes
/// themselves may differ.
pub fn missing_rule(primary: &[HbaRule], replica: &[HbaRule], nodes: &[String]) -> Option<String> {
    let admits_clients = |rule: &&HbaRule| {
        rule.kind.starts_with("host") && rule.method != "reject" && !rule.is_loopback()
    };
    for rule in primary
        .iter()
        .filter(admits_clients)
        .filter(|rule| !nodes.contains(&rule.address))
    {
        for database in &rule.databases {
            for user in rule.users.iter().filter(|user| is_client(user)) {
                let mut candidates = replica.iter().filter(admits_clients);
                if !candidates
                    .any(|other| other.applies_to(database, user) && other.covers_network_of(rule))
                {
                    return Some(format!("{} {database} {user} {}", rule.kind, rule.address));
                }
            }
        }
    }
    None
}

/// Returns the line number of a `reject` rule that is only in the replica's `pg_hba.conf`, if it
/// can shadow a later rule.
pub fn extra_rejection(primary: &[HbaRule], replica: &[HbaRule]) -> Option<usize> {
    let rejects = |rule: &&HbaRule| rule.kind.starts_with("host") && rule.method == "reject";
    let is_shared = |rule: &HbaRule| {
        let mut theirs = primary.iter().filter(rejects);
        theirs.any(|other| {
            other.databases == rule.databases
                && other.users == rule.users
                && other.covers_network_of(rule)
        })
    };
    let shadowing = replica.iter().rev().skip_while(rejects).filter(rejects);
    shadowing
        .filter(|rule| rule.users.iter().any(|user| is_client(user)) && !is_shared(rule))
        .map(|rule| rule.line)
        .min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Vec<HbaRule> {
        let rule = |line: &str| {
            let words: Vec<&str> = line.split_whitespace().collect();
            let list = |index: usize| words[index].split(',').map(str::to_owned).collect();
            let kind = words[0].into();
            let address = words[3].into();
            let method = words[words.len() - 1].into();
            HbaRule {
                kind,
                databases: list(1),
                users: list(2),
                address,
                netmask: words[4].parse().ok(),
                method,
                ..HbaRule::default()
            }
        };
        text.split(';').map(rule).collect()
    }

    #[test]
    fn a_rejection_matters_if_only_the_replica_has_it_and_a_rule_follows() {
        let open = parse("host all all all md5");
        let closed = parse("host all app all reject; host all all all md5");
        assert!(extra_rejection(&open, &closed).is_some());
        assert_eq!(extra_rejection(&closed, &closed), None);
        assert_eq!(
            extra_rejection(
                &open,
                &parse("host all all all md5; host all all all reject")
            ),
            None
        );
    }

    #[test]
    fn the_first_rule_that_matches_the_peer_decides() {
        for (text, admitted) in [
            ("host replication,postgres systole all scram-sha-256", true),
            (
                "hostnossl all all all reject; hostssl replication,all all 10.0.0.0 255.0.0.0 md5",
                true,
            ),
            (
                "host all all 10.0.0.9 255.255.255.255 reject; host replication,all all beta md5",
                true,
            ),
            ("host all all all md5", false),
            (
                "host replication,all all 127.0.0.1 255.255.255.255 md5",
                false,
            ),
            ("host replication,all all 10.1.0.0 255.255.0.0 md5", false),
            (
                "host all all 10.0.0.0 255.0.0.0 ldap; host replication,postgres systole all md5",
                false,
            ),
        ] {
            assert_eq!(
                admits_peer(&parse(text), "10.0.0.2".parse().ok()),
                admitted,
                "{text}"
            );
        }
    }

    #[test]
    fn a_client_rule_is_missing_unless_an_equal_or_wider_one_exists() {
        let primary = parse(
            "host shop app 10.1.0.0 255.255.0.0 md5; host all all 10.0.0.2 255.255.255.255 md5",
        );
        for (replica, missing) in [
            ("host shop app 10.1.0.0 255.255.0.0 scram-sha-256", false),
            ("host all all 10.0.0.0 255.0.0.0 md5", false),
            ("host all all all md5", false),
            ("host shop app 10.1.0.0 255.255.255.0 md5", true),
            ("host shop other all md5", true),
            ("host all all all reject", true),
        ] {
            let expected = missing.then(|| "host shop app 10.1.0.0".to_owned());
            assert_eq!(
                missing_rule(&primary, &parse(replica), &["10.0.0.2".to_owned()]),
                expected,
                "{replica}"
            );
        }
    }
}
