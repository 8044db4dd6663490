//! Reports configuration changes that were saved but not reloaded, and errors in them. They would
//! otherwise show only at the next start, which may be unattended.

use crate::persist::copies::SavedCopies;
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, SystemTime};
use systole_config::{ConfigSources, FileDifference, FileKind, SourceFile, edited, read_authkeys};
use systole_drivers::reports::TaskReport;
use systole_drivers::tick;
use systole_host::paths::Paths;
use systole_host::state::accepted;
use systole_host::{config_files, redact};
use systole_protocol::FindingKind;
use tokio::sync::mpsc::UnboundedSender;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

/// The interval between checks of modification times and sizes, in seconds.
const POLL_SECONDS: usize = 2;
/// Unchanged files are revalidated this often, because a service in haresources may have been
/// uninstalled.
const REVALIDATE_INTERVAL: Duration = Duration::from_secs(600);

/// The modification time, size, mode and group of ha.cf, haresources and authkeys, and of the saved
/// copy of authkeys, which a key reload changes.
type Stamps = [Option<(SystemTime, u64, u32, u32)>; 4];

/// The conditions under which the files were last checked.
struct LastCheck {
    stamps: Stamps,
    revision: u64,
    at: Instant,
}

/// Polls the files until the process exits, whenever there are copies to compare them with.
pub async fn watch(paths: Paths, copies: SavedCopies, reports: UnboundedSender<TaskReport>) {
    let mut before = Stamps::default();
    let mut last_check = None::<LastCheck>;
    loop {
        let at = paths.clone();
        // Use a blocking thread, because the disk may be slow.
        let Ok(now) = spawn_blocking(move || stamps(&at)).await else {
            return;
        };

        // Wait until the files are stable: an editor may still be writing.
        if now == before
            && let Some(revision) = copies.revision()
            && last_check.as_ref().is_none_or(|last| {
                (last.stamps, last.revision) != (now, revision)
                    || last.at.elapsed() >= REVALIDATE_INTERVAL
            })
        {
            if let Some(report) = check(paths.clone(), &copies).await {
                let _ = reports.send(report);
            }
            last_check = Some(LastCheck {
                stamps: now,
                revision,
                at: Instant::now(),
            });
        }

        before = now;
        for _ in 0..POLL_SECONDS {
            tick::next().await;
        }
    }
}

/// Checks the files once. Returns `None` if a reload has begun meanwhile, and outdated the result.
async fn check(paths: Paths, copies: &SavedCopies) -> Option<TaskReport> {
    let revision = copies.revision();
    let result = spawn_blocking(move || {
        let exposed = protect_copies(&paths);
        find_problem(&paths).or(exposed)
    })
    .await;
    if copies.revision() != revision {
        return None;
    }

    let text = result.unwrap_or_else(|error| {
        Some(format!(
            "the configuration files cannot be checked: {error}"
        ))
    });
    Some(TaskReport::problem(FindingKind::Configuration, text))
}

fn stamps(paths: &Paths) -> Stamps {
    let (directory, kept) = (paths.config(), accepted::directory(&paths.state_dir));
    let all = ["ha.cf", "haresources", "authkeys"].map(|name| directory.join(name));
    let [ha_cf, haresources, authkeys] = all;
    [ha_cf, haresources, authkeys, kept.join("authkeys")].map(|file| {
        let metadata = std::fs::metadata(file).ok()?;
        Some((
            metadata.modified().ok()?,
            metadata.len(),
            metadata.mode(),
            metadata.gid(),
        ))
    })
}

/// Returns a message if a copy of a file may stay more readable than the file.
fn protect_copies(paths: &Paths) -> Option<String> {
    let error = config_files::copies::restrict(paths).err()?;
    Some(format!(
        "other users may be able to read a copy of the configuration: {error}"
    ))
}

/// Returns a message if the configuration files are invalid or differ from the running
/// configuration.
fn find_problem(paths: &Paths) -> Option<String> {
    match config_files::load(paths).files {
        Ok(config_files::LoadedConfig {
            fallback_reason: None,
            sources,
            ..
        }) => different(&sources, paths),
        Ok(config_files::LoadedConfig {
            fallback_reason: instead,
            ..
        }) => instead.as_deref().map(redact::resources_in),
        Err(why) => Some(format!(
            "the daemon on this node would fail to restart: {why}"
        )),
    }
}

/// Describes the first change that is not applied yet.
fn different(sources: &ConfigSources, paths: &Paths) -> Option<String> {
    let accepted = |name: &str, now: &SourceFile| {
        accepted::text(&paths.state_dir, name).map(|text| SourceFile {
            text: text.into(),
            ..now.clone()
        })
    };
    let one = |kind, name: &str, now: &SourceFile| match edited(kind, &accepted(name, now)?, now)? {
        // Omit the arguments: they may be secret.
        FileDifference::Line(number, word) => Some(format!(
            "line {number} of {name} (`{word} ...`) was changed"
        )),
        FileDifference::Gone(word) => Some(format!("a line of {name} (`{word} ...`) was removed")),
    };
    let keys = |now: &SourceFile| {
        let keys = |file: &SourceFile| read_authkeys(file, rustix::process::geteuid().as_raw()).1;
        (keys(&accepted("authkeys", now)?) != keys(now))
            .then(|| "a key in authkeys was changed".to_owned())
    };
    let of = |file: &Result<SourceFile, _>, compare: &dyn Fn(&SourceFile) -> Option<String>| {
        compare(file.as_ref().ok()?)
    };
    let what = of(&sources.ha_cf, &|now| one(FileKind::HaCf, "ha.cf", now))
        .or_else(|| {
            of(&sources.haresources, &|now| {
                one(FileKind::Haresources, "haresources", now)
            })
        })
        .or_else(|| of(&sources.authkeys, &keys))?;
    Some(format!(
        "{what}, but the change is not applied yet. Run: systole reload"
    ))
}

#[cfg(test)]
#[tokio::test]
async fn a_check_that_overlaps_a_reload_has_no_result() -> anyhow::Result<()> {
    let empty = tempfile::tempdir()?;
    let paths = Paths {
        config_dir: Some(empty.path().into()),
        state_dir: empty.path().into(),
        run_dir: empty.path().into(),
    };
    let copies = SavedCopies::new(true);
    let report = check(paths.clone(), &copies).await;
    assert!(
        matches!(&report, Some(TaskReport::Findings(_, all)) if !all.is_empty()),
        "{report:?}"
    );

    // The only blocking thread is busy until the reload is over, so the check cannot end sooner.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .max_blocking_threads(1)
        .build()?;
    let overlapping = move || {
        runtime.block_on(async {
            let (release, released) = std::sync::mpsc::channel::<()>();
            let _busy = spawn_blocking(move || released.recv());
            let reload = async {
                drop(copies.begin_update());
                drop(release);
            };
            tokio::join!(biased; check(paths, &copies), reload).0
        })
    };
    assert_eq!(spawn_blocking(overlapping).await?, None);
    Ok(())
}
