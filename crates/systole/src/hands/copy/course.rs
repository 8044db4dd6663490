//! One steer carried out: its verb until that succeeds, then `fit` again and again; `rejoin` whenever a follower does not follow.
//! Not here: when a course ends (copy.rs).

use super::verbs::Verbs;
use crate::bridge::Level;
use crate::hands::agent::process::Turn;
use crate::hands::work::Report;
use crate::protocol::Finding;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use systole_core::right::{Fit, Role, Sight, Steer};
use systole_core::{GroupId, Input};
use tokio::sync::Notify;
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::{Instant, sleep, sleep_until};

/// Between the beginnings of two `fit`: at first, while the copies find each other, and later.
const QUICK: Duration = Duration::from_millis(200);
const QUICK_FOR: Duration = Duration::from_secs(3);
const PERIOD: Duration = Duration::from_secs(1);
/// The pause after a failed verb doubles up to this.
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// People are told of a verb that has failed so often in a row. The other machine may just be starting.
const FAILURES: u32 = 5;

#[derive(Debug, Clone)]
pub(super) struct Course {
    pub(super) group: GroupId,
    pub(super) key: String,
    /// Each with whether it is the writer.
    pub(super) scripts: Vec<(Verbs, bool)>,
    pub(super) steer: Steer,
    pub(super) turn: Turn,
    /// Told when the `fit` of a writer fails.
    pub(super) fit_failed: Arc<Notify>,
    pub(super) reports: UnboundedSender<Report>,
}

impl Course {
    pub(super) async fn follow(self) {
        let (begun, mut told, mut done, mut failures) = (Instant::now(), None, false, 0);
        loop {
            let asked = Instant::now();
            let known = told == Some(Ok(Fit::Complete)) && self.scripts.len() == 1;
            let (fit, pause) = match self.round(&mut done, known).await {
                Ok(fit) => {
                    if std::mem::take(&mut failures) > 0 || told.is_none() {
                        self.report(Report::Mended(self.about()));
                    }
                    (fit, if begun.elapsed() < QUICK_FOR { QUICK } else { PERIOD })
                }
                Err(why) => {
                    failures += 1;
                    self.failed(&why, failures);
                    (Err(why), asked.elapsed() + (QUICK * 2_u32.pow(failures.min(8) - 1)).min(PAUSE_MAX))
                }
            };
            if told.as_ref() != Some(&fit) {
                let writes = self.scripts.iter().any(|(_, writes)| *writes);
                let sight = Sight { serial: self.steer.serial, writes, fit: told.insert(fit).clone() };
                self.report(Report::News(Input::Sighted { group: self.group, sight }));
            }
            sleep_until(asked + pause).await;
        }
    }

    /// The worst fit of all. The outer error is that of a verb, the inner one that of `fit`.
    async fn round(&self, done: &mut bool, known: bool) -> Result<Result<Fit, String>, String> {
        let verb = match self.steer.role {
            Role::Alone if !*done => Some("alone"),
            Role::Both if !*done => Some("both"),
            Role::Abort if !*done => Some("stop"),
            _ => None,
        };
        for (verb, (script, _)) in self.scripts.iter().filter(|(_, writes)| *writes).filter_map(|s| verb.zip(Some(s))) {
            self.note(Level::Info, format!("Running {}", script.command(verb)));
            script.switch(verb, &self.turn).await?;
        }
        *done = true;
        let mut worst = Ok(Fit::Complete);
        for (script, writes) in &self.scripts {
            let mut fit = script.fit(known, &self.turn).await;
            if let (Role::Rejoin { aside }, false, Err(_) | Ok(Fit::Unknown)) = (self.steer.role, writes, &fit) {
                let place = script.rejoin(aside, &self.turn).await?;
                self.note(Level::Info, format!("{} follows the other node.", script.word));
                place.into_iter().for_each(|place| self.set_aside(script, place));
                fit = script.fit(false, &self.turn).await;
            }
            if *writes && fit.is_err() {
                self.fit_failed.notify_waiters();
            }
            worst = worst.max(fit);
        }
        Ok(worst)
    }

    fn about(&self) -> String {
        format!("the copy of {}", self.key)
    }

    fn failed(&self, why: &str, failures: u32) {
        if failures < FAILURES {
            return self
                .note(if failures == 1 { Level::Warn } else { Level::Debug }, format!("{why}; it is tried again"));
        }
        let finding = Finding::new(self.about(), format!("{why}; it is tried again"));
        self.report(Report::Found(Finding { group: Some(self.key.clone()), ..finding }));
    }

    /// That stays a finding until a person has removed it.
    fn set_aside(&self, script: &Verbs, place: String) {
        let about = format!("what was set aside of {}", script.word);
        let text = format!(
            "{} had writes here that the other node lacks: they are in {place}; save what you need, then remove it",
            script.word
        );
        self.report(Report::Found(Finding::new(about.clone(), text)));
        let reports = self.reports.clone();
        tokio::spawn(async move {
            while !place.starts_with('/') || Path::new(&place).exists() {
                sleep(PAUSE_MAX).await;
            }
            let _ = reports.send(Report::Mended(about));
        });
    }

    fn note(&self, level: Level, text: String) {
        self.report(Report::Note { level, text });
    }

    fn report(&self, report: Report) {
        // After the main loop has gone there is nobody to tell.
        let _ = self.reports.send(report);
    }
}
