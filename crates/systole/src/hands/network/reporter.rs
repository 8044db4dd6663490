//! The way from the network's tasks to the main loop of hands.

use crate::bridge::Level;
use crate::hands::work::Report;
use tokio::sync::mpsc::UnboundedSender;

#[derive(Debug, Clone)]
pub struct Reporter(pub UnboundedSender<Report>);

impl Reporter {
    pub fn send(&self, report: Report) {
        // After the main loop has ended there is nobody to tell.
        let _ = self.0.send(report);
    }

    pub fn log(&self, level: Level, text: String) {
        self.send(Report::Note { level, text });
    }

    pub fn warn_of(&self, result: Result<(), String>) {
        result.unwrap_or_else(|why| self.log(Level::Warn, why));
    }
}
