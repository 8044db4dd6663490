//! Finds NFS exports of a volume. The kernel holds their files open, so a stop has no process to kill.

use super::error::Result;
use crate::files;
use std::path::{Path, PathBuf};

/// The table that `exportfs` keeps. It is empty while the server is stopped.
const TABLE: &str = "/var/lib/nfs/etab";

/// Returns the first of the directories that NFS clients can reach.
pub fn first_exported<'a>(
    mut directories: impl Iterator<Item = &'a PathBuf>,
) -> Result<Option<PathBuf>> {
    let Some(table) = files::read_optional_text(TABLE)? else {
        return Ok(None);
    };
    Ok(directories.find(|it| is_exported(it, &table)).cloned())
}

fn is_exported(directory: &Path, table: &str) -> bool {
    for (path, clients) in table.lines().filter_map(|line| line.split_once('\t')) {
        let path = PathBuf::from(path.replace("\\040", " "));
        let crosses_mounts = clients.split(['(', ',', ')']).any(|it| it == "crossmnt");
        if path.starts_with(directory) || crosses_mounts && directory.starts_with(&path) {
            return true;
        }
    }
    false
}

#[cfg(test)]
#[test]
fn export_of_a_parent_counts_only_if_it_crosses_mounts() {
    let exports = |table| is_exported(Path::new("/srv/my files"), table);
    assert!(exports(
        "/opt\t*(ro)\n/srv/my\\040files/a\t*(rw,nocrossmnt)\n"
    ));
    assert!(exports("/srv\t*(rw,crossmnt,secure)\n"));
    assert!(!exports("/srv\t*(rw,nocrossmnt,secure)\n"));
    assert!(!exports("/srv/my\t*(rw,crossmnt)\n"));
}
