//! `#@ web` in ha.cf: the page is served by the package's own unit, which runs without rights. Hands says where it is to listen,
//! and has systemd start, renew or stop it. Not here: the page itself (ctl/web); this process opens no TCP port.

use super::agent::systemd::{Bus, Unit};
use super::agent::{Action, Failure, Limits};
use super::work::Report;
use crate::bridge::{Begin, Level};
use crate::protocol::{Finding, FindingKind};
use crate::socket::{READERS, group_id};
use crate::state::{Directory, Store, Writer};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::mpsc::UnboundedSender;

const UNIT: &str = "systole-web.service";
/// Beside the three files, and for the unit in the run directory: the word that browsers from elsewhere must know.
pub const WORD: &str = "webtoken";
/// In the run directory, which outlives the daemon: one address a line.
const FILE: &str = "web";
const WITHIN: Duration = Duration::from_secs(20);
/// Until it is tried again.
const AGAIN: Duration = Duration::from_secs(60);

/// Why the status page is not served.
#[derive(Debug, thiserror::Error)]
pub enum StatusPageError {
    #[error(
        "access from other hosts requires a token, which cannot be read ({error}). Create one with \
         `(umask 077; openssl rand -hex 16 >{file})`, then run: systole reload"
    )]
    NoToken { file: PathBuf, error: io::Error },
    #[error(
        "systemd is not running, so the page cannot be started as an unprivileged user. Start it manually: systole web"
    )]
    NoSystemd,
    #[error("cannot write to {0}: {1}")]
    Write(PathBuf, io::Error),
    #[error(transparent)]
    Unit(Failure),
}

/// Where the daemon of this machine wants the page to be served; nothing where its files say nothing.
///
/// # Errors
/// As the kernel says, and for a line that is no address.
pub fn wanted(run_dir: &Path) -> io::Result<Vec<SocketAddr>> {
    let text = match std::fs::read_to_string(run_dir.join(FILE)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        text => text?,
    };
    let address = |line: &str| line.parse().map_err(|_| io::Error::new(ErrorKind::InvalidData, format!("{line:?}")));
    text.lines().map(address).collect()
}

/// Does that concern other machines?
pub fn is_open(places: &[SocketAddr]) -> bool {
    places.iter().any(|place| !place.ip().is_loopback())
}

/// Has the page served as ha.cf says.
pub async fn serve(begin: Serving, notes: UnboundedSender<Report>) {
    // A closed channel means that hands ends.
    let about = FindingKind::WebPage;
    loop {
        match begin.settle().await {
            Ok(done) => {
                let _ = notes.send(Report::Mended(about.into()));
                if let Some(text) = done {
                    let _ = notes.send(Report::Note { level: Level::Info, text });
                }
                return;
            }
            Err(why) => {
                // No service hangs on it.
                let finding = Finding::new(about, format!("#@ web: cannot serve the status page: {why}"));
                let _ = notes.send(Report::Found(Finding { remark: true, ..finding }));
            }
        }
        tokio::time::sleep(AGAIN).await;
    }
}

/// What is needed for it.
#[derive(Debug)]
pub struct Serving {
    places: Vec<SocketAddr>,
    run_dir: PathBuf,
    config_dir: PathBuf,
    unit: Unit,
}

impl Serving {
    pub fn of(begin: &Begin) -> Serving {
        Serving {
            places: begin.configuration.web.clone(),
            run_dir: begin.run_dir.clone(),
            config_dir: begin.configuration.directory.clone(),
            unit: Unit::new(UNIT, Bus::default()),
        }
    }

    /// What was done, if anything.
    ///
    /// # Errors
    /// Why the page is not served.
    pub async fn settle(&self) -> Result<Option<String>, StatusPageError> {
        if self.places.is_empty() {
            if std::fs::remove_file(self.run_dir.join(FILE)).is_err() {
                return Ok(None);
            }
            let _ = std::fs::remove_file(self.run_dir.join(WORD));
            // An enabled unit goes back to the usual place.
            let enabled = self.unit.is_enabled().await;
            self.act(Action::Stop).await?;
            if enabled {
                self.act(Action::Start).await?;
            }
            return Ok(Some(
                "#@ web was removed from ha.cf: the status page is no longer served at that address.".to_owned(),
            ));
        }
        let mut word = Vec::new();
        if is_open(&self.places) {
            let file = self.config_dir.join(WORD);
            word = std::fs::read(&file).map_err(|error| StatusPageError::NoToken { file, error })?;
        }
        if !Path::new("/run/systemd/system").exists() {
            return Err(StatusPageError::NoSystemd);
        }
        let lines: Vec<String> = self.places.iter().map(SocketAddr::to_string).collect();
        let said = self.say(WORD, &word).and_then(|word| Ok(self.say(FILE, lines.join("\n").as_bytes())? || word));
        if said.map_err(|error| StatusPageError::Write(self.run_dir.clone(), error))? {
            self.act(Action::Stop).await?;
        }
        self.act(Action::Start).await?;
        Ok(Some(format!("The status page is served by {UNIT}: http://{}/", lines.join("/ http://"))))
    }

    /// Writes a file for the process of the unit, which may read nothing of root's; true when it was another one before.
    fn say(&self, name: &str, text: &[u8]) -> io::Result<bool> {
        if std::fs::read(self.run_dir.join(name)).is_ok_and(|known| known == text) {
            return Ok(false);
        }
        let mut directory = Directory::until_boot(&self.run_dir);
        if let Some(readers) = group_id(READERS) {
            directory = directory.owned_by(rustix::process::geteuid().as_raw(), readers, 0o640);
        }
        Store::new(directory, Writer::Hands).replace(name, text)?;
        Ok(true)
    }

    async fn act(&self, action: Action) -> Result<(), StatusPageError> {
        let limits = Limits { start: WITHIN, stop: WITHIN, monitor: WITHIN };
        self.unit.act(action, &limits).await.map(drop).map_err(StatusPageError::Unit)
    }
}
