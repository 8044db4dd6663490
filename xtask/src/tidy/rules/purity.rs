//! Rejects clocks, locks, async code, IO, randomness and hash ordering in the crates that decide or parse. Tests are
//! exempt.

use crate::tidy::finding::TidyViolation;
use crate::tidy::source::has_word;
use crate::tidy::tree::{SourceTree, TextFile};

const PURE: [&str; 8] = [
    "crates/observer/src/",
    "crates/types/src/",
    "crates/supervisor/src/",
    "crates/guard/src/",
    "crates/core/src/",
    "crates/wire/src/",
    "crates/config/src/",
    "crates/replication/src/",
];
const WHY_IO: &str =
    "decisions and parsers must give the same output for the same input, in tests and replays";
const WHY_HASH: &str =
    "the order of a hash table differs from run to run, and two nodes must decide alike";

/// Forbidden paths, whether imported or written inline.
const PATHS: [&str; 9] = [
    "std::fs",
    "std::io",
    "std::env",
    "std::process",
    "std::thread",
    "std::os",
    "std::time::Instant",
    "std::time::SystemTime",
    "std::time::UNIX_EPOCH",
];
/// Forbidden names, from any module. `std::net` itself is allowed, for its address types.
const WORDS: [&str; 35] = [
    "async",
    "Mutex",
    "RwLock",
    "RefCell",
    "monotonic_ns",
    "LocalTimestamp",
    "Condvar",
    "Instant",
    "SystemTime",
    "UdpSocket",
    "TcpStream",
    "TcpListener",
    "ToSocketAddrs",
    "UnixStream",
    "UnixDatagram",
    "rand",
    "getrandom",
    "thread_rng",
    "RandomState",
    "tokio",
    "libc",
    "rustix",
    "println!",
    "eprintln!",
    "print!",
    "eprint!",
    ".exists()",
    ".try_exists()",
    ".is_file()",
    ".is_dir()",
    ".is_symlink()",
    ".metadata()",
    ".read_dir()",
    ".read_link()",
    ".canonicalize()",
];
const HASHES: [&str; 2] = ["HashMap", "HashSet"];

/// Reports uses of clocks, IO, randomness or hash ordering in the crates that must be
/// deterministic.
pub fn check(tree: &SourceTree) -> Vec<TidyViolation> {
    let mut findings = Vec::new();
    for (file, source) in tree
        .rust()
        .filter(|(file, _)| PURE.iter().any(|p| file.path.starts_with(p)))
    {
        let mut reported = Vec::new();
        for (line, code) in source.shipped() {
            if let Some(what) = PATHS
                .iter()
                .chain(&WORDS)
                .find(|banned| has_word(code, banned))
            {
                findings.push(io_violation(file, line, what));
                reported.push(line);
            }
            findings.extend(
                HASHES
                    .iter()
                    .filter(|word| has_word(code, word))
                    .map(|word| hash_violation(file, line, word)),
            );
        }
        // Catch grouped imports, such as `use std::{fs, io}`.
        for (line, path) in source
            .uses
            .iter()
            .filter(|(line, _)| !source.is_test(*line) && !reported.contains(line))
        {
            let banned = PATHS
                .iter()
                .find(|banned| path == *banned || path.starts_with(&format!("{banned}::")));
            findings.extend(banned.map(|what| io_violation(file, *line, what)));
        }
    }
    findings
}

fn io_violation(file: &TextFile, line: usize, what: &str) -> TidyViolation {
    TidyViolation {
        path: file.path.clone(),
        line,
        what: format!("{what} in a crate that must not use clocks or IO"),
        why: WHY_IO,
        fix: "take the value as an argument and let the caller fetch it".to_owned(),
    }
}

fn hash_violation(file: &TextFile, line: usize, what: &str) -> TidyViolation {
    TidyViolation {
        path: file.path.clone(),
        line,
        what: format!("{what} in a crate that must be deterministic"),
        why: WHY_HASH,
        fix: format!("use {}", what.replace("Hash", "BTree")),
    }
}

#[cfg(test)]
mod tests {
    //! Tests of the rule that keeps clocks, IO and randomness out of the deterministic crates.

    use super::check;
    use crate::tidy::testing::{places, tree};

    fn found(text: &str) -> Vec<String> {
        places(&check(&tree(&[("crates/core/src/a.rs", text)])))
    }

    #[test]
    fn each_impure_call_is_reported_once() {
        for code in [
            "use std::fs;",
            "use std::{fs, fmt};",
            "use std::{fmt, time::Instant};",
            "use std::net::UdpSocket;",
            "use std::process::{Command};",
            "fn f() { std::thread::spawn(g); }",
            "fn f() { let t = std::time::SystemTime::now(); }",
            "fn f(p: &Path) -> bool { p.exists() }",
            "fn f() { println!(); }",
            "use std::collections::HashMap;",
            "fn f() { rand::random() }",
        ] {
            assert_eq!(
                found(&format!("//! x\n{code}\n")),
                ["crates/core/src/a.rs:2"],
                "{code}"
            );
        }
    }

    #[test]
    fn values_and_prose_and_tests_are_fine() {
        assert_eq!(
            found("//! Instant\nuse std::net::{Ipv4Addr, IpAddr};\nuse std::time::Duration;\n"),
            [""; 0]
        );
        assert_eq!(
            found(
                "//! x\n#[cfg(test)]\nmod tests {\n    use std::fs;\n    fn f() { std::fs::read(x); }\n}\n"
            ),
            [""; 0]
        );
        let outside = ("crates/cli/src/a.rs", "//! x\nuse std::fs;\n");
        assert_eq!(places(&check(&tree(&[outside]))), [""; 0]);
    }
}
