//! Copies a tree with rsync while it is in use, so that a later pass at rest makes the copy exact.

use super::baseline::Baseline;
use super::directory::PinnedDirectory;
use super::error::{Result, VolumeError};
use super::patch;
use crate::command::ExternalProgram;
use crate::error::{IoContext, SystemError};
use crate::files;
use crate::protocol::{Bytes, StepProgress};
use std::fs::File;
use std::ops::ControlFlow;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use systole_io::process::{ProcessError, Runner};

/// rsync's exit statuses for files that have shrunk or vanished while it ran.
const CHANGED_MEANWHILE: [i32; 2] = [23, 24];
const SCAN_TIMEOUT: Duration = Duration::from_secs(86_400);

/// The circumstances of a pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pass {
    /// The site is using the tree, and has priority.
    InUse,
    /// Nothing changes the tree, so every error counts.
    AtRest { deadline: Option<Instant> },
}

impl Pass {
    fn deadline(self) -> Option<Instant> {
        match self {
            Pass::InUse => None,
            Pass::AtRest { deadline } => deadline,
        }
    }
}

/// Makes `to` a copy of `from`. `since` is the result of the previous complete pass.
///
/// A write through a memory map, or in the instant of a pass, can leave a file's size and time as that pass
/// saw them. So every file that has changed since the previous pass *began* is copied again.
pub fn pass(from: &Path, to: &Path, since: &Baseline, kind: Pass) -> Result<Baseline> {
    let source = PinnedDirectory::open(from)?;
    let target = PinnedDirectory::create(to)?;
    // No pass follows the one at rest, for which the site waits.
    let mut begun = Baseline::default();
    if kind == Pass::InUse {
        begun = Baseline::of(&source.path())?;
        // After this, the next write to a mapped page updates its file's times.
        flush(from)?;
    }

    let since = if since.is_in_future() {
        &Baseline::default()
    } else {
        since
    };
    renew_changed(&source.path(), &target.path(), since, kind.deadline())?;
    rsync(&source, &target.path(), kind)?;
    flush(to)?;
    Ok(begun)
}

/// Updates the copies of large changed files, and deletes those of the others. So no file needs room for two
/// versions.
fn renew_changed(
    source: &Path,
    copy: &Path,
    since: &Baseline,
    deadline: Option<Instant>,
) -> Result<()> {
    let mut pending = vec![(
        PathBuf::new(),
        source.metadata().context("examine", source)?,
    )];
    while let Some((directory, metadata)) = pending.pop() {
        let is_replaced = since.is_replaced(&directory, &metadata);
        for copied in files::list(copy.join(&directory))? {
            let relative = directory.join(copied.file_name().unwrap_or_default());
            let Some(original) = files::symlink_metadata(source.join(&relative))? else {
                continue;
            };
            let Some(found) = files::symlink_metadata(&copied)? else {
                continue;
            };
            if found.is_dir() {
                if original.is_dir() {
                    pending.push((relative, original));
                }
                continue;
            }
            let is_alike =
                original.len() == found.len() && original.modified().ok() == found.modified().ok();
            if is_alike && !is_replaced && !since.is_changed(&original) {
                continue;
            }
            if deadline.is_some_and(|end| Instant::now() >= end) {
                return Err(VolumeError::CopyTooLong);
            }

            // If an update fails, rsync copies the whole file, or reports the cause.
            let is_large = original.len().min(found.len()) >= patch::SIZE_MIN;
            if !is_large || patch::update(source, copy, &relative, deadline).is_err() {
                systole_io::files::remove(&copied)?;
            }
        }
    }
    Ok(())
}

fn rsync(from: &PinnedDirectory, to: &Path, kind: Pass) -> Result<()> {
    let niceness = if kind == Pass::InUse { "19" } else { "0" };
    let limit = match kind.deadline() {
        Some(end) => end.saturating_duration_since(Instant::now()),
        None => Duration::MAX,
    };
    let mut rsync = from.command_without_links();
    rsync
        .args([
            "nice",
            "-n",
            niceness,
            "rsync",
            "--archive",
            "--hard-links",
            "--acls",
            "--xattrs",
            "--sparse",
        ])
        .args([
            "--numeric-ids",
            "--delete-before",
            "--modify-window=-1",
            "--info=progress2",
        ]);
    if kind == Pass::InUse {
        // A busy file has changed again since its update, and can wait for the next pass.
        rsync.arg("--ignore-existing");
    }
    rsync.arg("./").arg(to);

    let mut progress = StepProgress::new("copying");
    let mut first_error = None;
    let follow = |line: &str| {
        match describe_progress(line) {
            Some(text) => progress.update(&text),
            None if line.contains(": ") => _ = first_error.get_or_insert(line.to_owned()),
            None => {}
        }
        ControlFlow::Continue(())
    };
    let running = Runner::new(limit)
        .name("rsync")
        .merge_stderr()
        .start(&mut rsync);
    let status = match running.and_then(|running| running.each_piece(b"\r\n", follow)) {
        Err(ProcessError::Timeout { .. }) => return Err(VolumeError::CopyTooLong),
        result => result.map_err(SystemError::from)?,
    };

    match status.and_then(|status| status.code()) {
        Some(0) => Ok(()),
        Some(code) if kind == Pass::InUse && CHANGED_MEANWHILE.contains(&code) => Ok(()),
        _ => {
            let output = first_error.unwrap_or_else(|| "it was killed".to_owned());
            Err(SystemError::Failed {
                program: "rsync".into(),
                output,
            }
            .into())
        }
    }
}

/// After each file, rsync prints the elapsed time instead of the remaining one. So that is computed here.
fn describe_progress(line: &str) -> Option<String> {
    let mut words = line.split_whitespace();
    let bytes: u64 = words.next()?.replace(',', "").parse().ok()?;
    let percent: u64 = words.next()?.strip_suffix('%')?.parse().ok()?;
    let mut seconds = 0;
    for part in words.nth(1)?.split(':') {
        seconds = seconds * 60 + u64::from(part.parse::<u16>().ok()?);
    }
    if words.next().is_some() {
        seconds = (seconds * 100_u64.checked_sub(percent)?).checked_div(percent)?;
    }
    let minutes = seconds.div_ceil(60);
    Some(format!(
        "{percent}% done ({}), {minutes} min left",
        Bytes(bytes)
    ))
}

/// Writes everything of the file system that holds a directory to its disk.
pub fn flush(directory: &Path) -> Result<()> {
    let open = File::open(directory).context("open", directory)?;
    Ok(rustix::fs::syncfs(open).context("sync", directory)?)
}

/// Returns the bytes that a tree takes on its disk. Files may vanish meanwhile.
pub fn size(tree: &Path) -> Result<u64> {
    let du = ExternalProgram::privileged("du")
        .args(["-sxB1"])
        .arg(tree)
        .timeout(SCAN_TIMEOUT);
    let mut total = None;
    let result = du.each_line(|line| {
        if let Some((bytes, path)) = line.split_once('\t')
            && path.as_bytes() == tree.as_os_str().as_bytes()
        {
            total = bytes.parse().ok();
        }
    });
    if total.is_none() {
        result?;
    }
    total.ok_or_else(|| VolumeError::NoDirectory(tree.to_owned()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use std::fs;
    use std::os::unix::fs::MetadataExt;
    use std::time::UNIX_EPOCH;

    #[test]
    fn only_copies_of_changed_files_are_removed_and_none_behind_a_link() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(name);
        for directory in ["site/db", "site/link", "copy/db", "outside"] {
            fs::create_dir_all(path(directory)).unwrap();
            let file = File::create(path(directory).join("file")).unwrap();
            file.set_modified(UNIX_EPOCH).unwrap();
        }
        std::os::unix::fs::symlink("../outside", path("copy/link")).unwrap();
        let changed_at = path("site/db/file")
            .metadata()
            .unwrap()
            .ctime()
            .unsigned_abs();

        let mut since = Baseline::of(&path("site")).unwrap();
        since.copied_at = changed_at + 1;
        renew_changed(&path("site"), &path("copy"), &since, None).unwrap();
        assert!(path("copy/db/file").exists());
        since.copied_at = changed_at;
        renew_changed(&path("site"), &path("copy"), &since, None).unwrap();
        assert!(!path("copy/db/file").exists());
        assert!(path("outside/file").exists() && path("site/db/file").exists());
    }

    #[test]
    fn files_of_a_swapped_directory_are_copied_again_despite_equal_sizes_and_times() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(name);
        for directory in [
            "site/app/lib",
            "site/next/lib",
            "site",
            "copy/app/lib",
            "copy",
        ] {
            fs::create_dir_all(path(directory)).unwrap();
            let file = File::create(path(directory).join("file")).unwrap();
            file.set_modified(UNIX_EPOCH).unwrap();
        }
        let mut since = Baseline::of(&path("site")).unwrap();
        since.copied_at = u64::MAX;

        fs::rename(path("site/app"), path("site/previous")).unwrap();
        fs::rename(path("site/next"), path("site/app")).unwrap();
        renew_changed(&path("site"), &path("copy"), &since, None).unwrap();
        assert!(!path("copy/app/lib/file").exists() && path("copy/file").exists());
    }

    #[test]
    fn progress_has_the_remaining_time() {
        let text = |tail| describe_progress(&format!("  2,097,152  25%  1.00MB/s  0:02:00 {tail}"));
        assert_eq!(text("").unwrap(), "25% done (2 MB), 2 min left");
        assert_eq!(
            text("(xfr#1, to-chk=3/9)").unwrap(),
            "25% done (2 MB), 6 min left"
        );
        assert_eq!(describe_progress("rsync: [receiver] write failed"), None);
    }
}
