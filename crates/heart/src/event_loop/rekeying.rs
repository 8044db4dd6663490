//! Reloads authkeys while heartbeats continue, so that changing keys needs no restart.

use super::Heart;
use systole_host::config_files::keys;
use systole_host::config_files::keys::NodeKeys;
use systole_host::links::background::BackgroundWork;
use systole_protocol::bridge::{LogLevel, ToHands};

impl Heart {
    /// Starts reading the keys on a background thread, because the disk may be slow.
    pub(super) fn read_keys(&mut self) {
        let file = self.configuration.directory.join("authkeys");
        let state_dir = self.hands.state_dir().to_owned();
        match BackgroundWork::begin(Some(&self.wake_event), move || {
            Ok(keys::of_node(&file, &state_dir)?)
        }) {
            Ok(reading) => self.new_keys = Some(reading),
            Err(why) => self.keys_read(Err(why)),
        }
    }

    /// Applies the new keys if the read has finished.
    pub(super) fn collect_keys(&mut self) {
        if let Some(read) = self.new_keys.as_ref().and_then(BackgroundWork::take) {
            self.new_keys = None;
            self.keys_read(read);
        }
    }

    fn keys_read(&mut self, read: anyhow::Result<NodeKeys>) {
        let read = read.map_err(|error| format!("{error:#}")).map(
            |NodeKeys {
                 keys,
                 protection,
                 save_error,
             }| {
                if let Some(error) = save_error {
                    self.hands.log(LogLevel::Warn, error.to_string());
                }
                self.status_tracker.use_keys(keys.in_use());
                self.session.use_keys(keys);
                protection
            },
        );
        let (level, text) = match &read {
            Ok(protection) => {
                let description = protection
                    .as_ref()
                    .map(|protection| protection.describe())
                    .unwrap_or_default();
                (LogLevel::Info, format!("Keys reloaded: {description}."))
            }
            Err(why) => (
                LogLevel::Warn,
                format!("Cannot reload the keys, so the old ones stay in use: {why}"),
            ),
        };
        self.hands.log(level, text);
        self.hands.queue(&ToHands::Keys { read });
    }
}
