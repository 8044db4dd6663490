//! The channel from the network tasks to the main loop of the hands process.

use super::error::NetworkError;
use crate::bridge::Level;
use crate::hands::work::Report;
use tokio::sync::mpsc::UnboundedSender;

/// A sender of reports and log lines.
#[derive(Debug, Clone)]
pub struct Reporter(pub UnboundedSender<Report>);

impl Reporter {
    /// Sends a report to the main loop.
    pub fn send(&self, report: Report) {
        // Sending fails only after the main loop has exited.
        let _ = self.0.send(report);
    }

    /// Logs a line.
    pub fn log(&self, level: Level, text: String) {
        self.send(Report::Note { level, text });
    }

    /// Logs the error, if any, as a warning.
    pub fn warn_of(&self, result: Result<(), NetworkError>) {
        if let Err(error) = result {
            self.log(Level::Warn, error.to_string());
        }
    }
}
