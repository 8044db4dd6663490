//! The channel from the network tasks to the main loop of the hands process.

use super::error::NetworkError;
use crate::reports::TaskReport;
use systole_protocol::bridge::LogLevel;
use tokio::sync::mpsc::UnboundedSender;

/// A sender of reports and log lines.
#[derive(Debug, Clone)]
pub struct NetworkReporter(pub UnboundedSender<TaskReport>);

impl NetworkReporter {
    /// Sends a report to the main loop.
    pub fn send(&self, report: TaskReport) {
        // Sending fails only after the main loop has exited.
        let _ = self.0.send(report);
    }

    /// Logs a line.
    pub fn log(&self, level: LogLevel, text: String) {
        self.send(TaskReport::Log { level, text });
    }

    /// Logs the error, if any, as a warning.
    pub fn warn_of(&self, result: Result<(), NetworkError>) {
        if let Err(error) = result {
            self.log(LogLevel::Warn, error.to_string());
        }
    }
}
