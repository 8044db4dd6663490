//! The three files on the disk beside those by which this daemon runs. What was saved and not reloaded, and what is wrong in it, is
//! otherwise found by the next start: after a power cut, at night.
//! Not here: what a line means (systole-config), keeping the accepted files (crate::state), by which of them a daemon starts (ctl/daemon).

use super::tick;
use super::work::Report;
use crate::bridge::Begin;
use crate::files;
use crate::paths::Paths;
use crate::protocol::{Finding, FindingKind};
use crate::state::accepted;
use std::time::{Duration, SystemTime};
use systole_config::{Edited, FileKind, SourceFile, Sources, edited, read_authkeys};
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::Instant;

/// Between two looks at times and sizes, in seconds.
const EVERY: usize = 2;
/// A service that haresources names may be removed from the machine, too: the files are read again although nobody has touched them.
const AGAIN: Duration = Duration::from_secs(600);

/// Time and size of each file: of the three, and of the keys in force, which change under a running daemon.
type Stamps = [Option<(SystemTime, u64)>; 4];

/// Looks at them from now on. Where those in force could not be kept, there is nothing to compare with.
pub fn begin(begin: &Begin, notes: &UnboundedSender<Report>) {
    if begin.accepted {
        let (state_dir, run_dir) = (begin.state_dir.clone(), begin.run_dir.clone());
        let paths = Paths { config_dir: begin.config_dir.clone(), state_dir, run_dir };
        tokio::spawn(watch(paths, notes.clone()));
    }
}

/// Tells of them for as long as hands lives.
async fn watch(paths: Paths, notes: UnboundedSender<Report>) {
    let (mut before, mut looked) = (Stamps::default(), None::<(Stamps, Instant)>);
    loop {
        let at = paths.clone();
        // A disk may be slow, and nobody waits for this.
        let Ok(now) = tokio::task::spawn_blocking(move || stamps(&at)).await else { return };
        let due = looked.as_ref().is_none_or(|(seen, when)| *seen != now || when.elapsed() >= AGAIN);
        // An editor may still be at it.
        if due && now == before {
            let at = paths.clone();
            let Ok(text) = tokio::task::spawn_blocking(move || look(&at)).await else { return };
            let _ = notes.send(text.map_or(Report::Mended(FindingKind::Configuration.into()), |text| {
                Report::Found(Finding::new(FindingKind::Configuration, text))
            }));
            looked = Some((now, Instant::now()));
        }
        before = now;
        for _ in 0..EVERY {
            tick::next().await;
        }
    }
}

fn stamps(paths: &Paths) -> Stamps {
    let (directory, kept) = (paths.config(), accepted::directory(&paths.state_dir));
    let all = ["ha.cf", "haresources", "authkeys"].map(|name| directory.join(name));
    let [ha_cf, haresources, authkeys] = all;
    [ha_cf, haresources, authkeys, kept.join("authkeys")].map(|file| {
        let facts = std::fs::metadata(file).ok()?;
        Some((facts.modified().ok()?, facts.len()))
    })
}

/// What is amiss with them.
fn look(paths: &Paths) -> Option<String> {
    match files::look(paths).files {
        Ok(files::Files { instead: None, sources, .. }) => different(&sources, paths),
        Ok(files::Files { instead, .. }) => instead,
        Err(why) => Some(format!("the daemon on this node would fail to restart: {why}")),
    }
}

/// The first line that is not in force.
fn different(sources: &Sources, paths: &Paths) -> Option<String> {
    let accepted = |name: &str, now: &SourceFile| {
        accepted::text(&paths.state_dir, name).map(|text| SourceFile { text: text.into(), ..now.clone() })
    };
    let one = |kind, name: &str, now: &SourceFile| match edited(kind, &accepted(name, now)?, now)? {
        // Arguments of a service may be nobody's business.
        Edited::Line(number, word) => Some(format!("line {number} of {name} (`{word} ...`) was changed")),
        Edited::Gone(word) => Some(format!("a line of {name} (`{word} ...`) was removed")),
    };
    let keys = |now: &SourceFile| {
        let keys = |file: &SourceFile| read_authkeys(file, rustix::process::geteuid().as_raw()).1;
        (keys(&accepted("authkeys", now)?) != keys(now)).then(|| "a key in authkeys was changed".to_owned())
    };
    let of = |file: &Result<SourceFile, _>, look: &dyn Fn(&SourceFile) -> Option<String>| look(file.as_ref().ok()?);
    let what = of(&sources.ha_cf, &|now| one(FileKind::HaCf, "ha.cf", now))
        .or_else(|| of(&sources.haresources, &|now| one(FileKind::Haresources, "haresources", now)))
        .or_else(|| of(&sources.authkeys, &keys))?;
    Some(format!("{what}, but the change is not applied yet. Run: systole reload"))
}
