//! Updates the copy of a large file in place. A database changes few of its blocks, and reading two local disks
//! is much faster than sending the whole file to the peer again.

use super::directory::open_below;
use crate::protocol::StepProgress;
use rustix::fs::OFlags;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::time::Instant;

/// A smaller file is copied again.
pub const SIZE_MIN: u64 = 1 << 20;
const BLOCK: usize = 64 << 10;

/// Makes the file `name` in the tree `copy` equal to that in `source`. Returns the bytes that were written.
/// After an error the copy is useless.
pub fn update(
    source: &Path,
    copy: &Path,
    name: &Path,
    deadline: Option<Instant>,
) -> io::Result<usize> {
    let original = open_below(source, name, OFlags::RDONLY)?;
    let copied = open_below(copy, name, OFlags::RDWR)?;
    let model = original.metadata()?;
    // Another name of the copy may belong to a file that has not changed.
    if !model.is_file() || copied.metadata()?.nlink() != 1 {
        return Err(io::ErrorKind::Unsupported.into());
    }
    copied.set_len(model.len())?;

    let mut progress = StepProgress::new("copying changed blocks");
    let (mut wanted, mut found) = (vec![0; BLOCK], vec![0; BLOCK]);
    let mut written = 0;
    for offset in (0..model.len()).step_by(BLOCK) {
        if deadline.is_some_and(|end| Instant::now() >= end) {
            return Err(io::ErrorKind::TimedOut.into());
        }
        let left = usize::try_from(model.len() - offset).unwrap_or(BLOCK);
        wanted.truncate(left);
        found.truncate(left);
        original.read_exact_at(&mut wanted, offset)?;
        copied.read_exact_at(&mut found, offset)?;
        if wanted != found {
            copied.write_all_at(&wanted, offset)?;
            written += wanted.len();
        }
        let percent = offset / model.len().div_ceil(100);
        progress.update(&format!("{percent}% of a file done"));
    }

    // With the same size and time, rsync only corrects the attributes.
    copied.set_modified(model.modified()?)?;
    Ok(written)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use std::fs;

    #[test]
    fn only_changed_blocks_are_written_whether_the_file_grows_or_shrinks() {
        let (source, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let name = Path::new("table");
        let (original, copied) = (source.path().join(name), copy.path().join(name));
        for (length, expected) in [
            (4 * BLOCK, BLOCK),
            (4 * BLOCK + 7, BLOCK + 7),
            (BLOCK + 9, 9),
        ] {
            fs::write(&copied, vec![1; 4 * BLOCK]).unwrap();
            let mut content = vec![1; length];
            content[BLOCK + 3] = 2;
            fs::write(&original, &content).unwrap();

            assert_eq!(
                update(source.path(), copy.path(), name, None).unwrap(),
                expected
            );
            assert!(fs::read(&copied).unwrap() == content);
            let time = |path: &Path| path.metadata().unwrap().modified().unwrap();
            assert_eq!(time(&copied), time(&original));
        }
    }

    #[test]
    fn nothing_is_written_through_a_link_or_after_the_deadline() {
        let (source, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (source, copy) = (source.path(), copy.path());
        for name in ["late", "hard"] {
            fs::write(source.join(name), "new").unwrap();
        }
        std::os::unix::fs::symlink("late", source.join("soft")).unwrap();
        for name in ["late", "hard", "soft"] {
            fs::write(copy.join(name), "old").unwrap();
        }
        fs::hard_link(copy.join("hard"), copy.join("other")).unwrap();

        for (name, deadline) in [
            ("late", Some(Instant::now())),
            ("hard", None),
            ("soft", None),
        ] {
            assert!(update(source, copy, Path::new(name), deadline).is_err());
            assert_eq!(fs::read(copy.join(name)).unwrap(), b"old");
        }
    }
}
