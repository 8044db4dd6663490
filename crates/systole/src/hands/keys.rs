//! What frames prove on this node, and the wish to have the keys read anew. Hands sees no key: heart reads them.
//! Not here: the reading (heart, beating/rekeying.rs).

use crate::bridge::ToHeart;
use std::sync::Arc;
use std::time::Duration;
use systole_config::Protection;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::watch;

/// A disk may be slow.
const WITHIN: Duration = Duration::from_secs(10);

/// Why authkeys was not reloaded.
#[derive(Debug, Clone, thiserror::Error)]
pub enum KeyReloadError {
    #[error("cannot reload the keys, so the old ones stay in use: {0}")]
    Failed(String),
    #[error("the daemon did not reload the keys in time; see its log")]
    Timeout,
}

/// As heart said last.
#[derive(Debug)]
pub struct Proves {
    to_heart: UnboundedSender<ToHeart>,
    protection: watch::Sender<Option<Protection>>,
    /// How each reading ended.
    read: watch::Sender<Option<Result<(), KeyReloadError>>>,
}

impl Proves {
    pub fn new(protection: Option<Protection>, to_heart: UnboundedSender<ToHeart>) -> Arc<Proves> {
        Arc::new(Proves { to_heart, protection: watch::Sender::new(protection), read: watch::Sender::new(None) })
    }

    pub fn protection(&self) -> Option<Protection> {
        self.protection.borrow().clone()
    }

    /// Heart has read them.
    pub fn heard(&self, read: Result<Option<Protection>, String>) {
        let read = read.map(|protection| drop(self.protection.send_replace(protection)));
        self.read.send_replace(Some(read.map_err(KeyReloadError::Failed)));
    }

    /// Gives what frames prove then.
    ///
    /// # Errors
    /// Why the keys stay as they are.
    pub async fn read_anew(&self) -> Result<String, KeyReloadError> {
        let mut read = self.read.subscribe();
        // A closed queue means that heart is gone; the wait below says so.
        let _ = self.to_heart.send(ToHeart::ReadKeys);
        match tokio::time::timeout(WITHIN, read.changed()).await {
            Ok(Ok(())) => {
                if let Some(Err(why)) = &*read.borrow() {
                    return Err(why.clone());
                }
                let proves = self.protection().map(|protection| protection.describe()).unwrap_or_default();
                Ok(format!("keys reloaded: {proves}"))
            }
            _ => Err(KeyReloadError::Timeout),
        }
    }
}
