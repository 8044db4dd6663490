//! Reads whose a process is.

use super::proc_file;
use std::path::Path;

/// The real IDs of a process. A user cannot choose them, and running a set-user-ID program does not change them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Credentials {
    pub user: u32,
    /// The primary group, and then the supplementary ones.
    pub groups: Vec<u32>,
}

impl Credentials {
    /// Reads a process's `status` file. Returns `None` if the process has exited or is hidden.
    pub fn read(status: impl AsRef<Path>) -> Option<Credentials> {
        Credentials::parse(&proc_file::read_path(status.as_ref()).ok()?)
    }

    fn parse(status: &str) -> Option<Credentials> {
        let ids = |field| {
            let line = status.lines().find_map(|line| line.strip_prefix(field));
            let words = line.unwrap_or_default().split_whitespace();
            words.map_while(|id| id.parse::<u32>().ok())
        };
        Some(Credentials {
            user: ids("Uid:").next()?,
            groups: ids("Gid:").take(1).chain(ids("Groups:")).collect(),
        })
    }
}

#[cfg(test)]
#[test]
fn effective_ids_do_not_count() {
    let status = "Name:\tUid: 0\nUid:\t33 0 0 0\nGid:\t34 998\nGroups:\t27 28\n";
    let expected = Credentials {
        user: 33,
        groups: vec![34, 27, 28],
    };
    assert_eq!(Credentials::parse(status), Some(expected));
    assert_eq!(Credentials::parse(""), None);
}
