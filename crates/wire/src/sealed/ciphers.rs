//! The derived keys of the lives that spoke last. Deriving one costs more than opening a short beat with it.
//! Not here: what is sealed with them (sealed.rs).

use super::Header;
use crate::keys::Keys;
use crate::reject::Reject;
use chacha20poly1305::{ChaCha20Poly1305, KeyInit};

/// Three nodes and a witness, each under two keys while those are changed.
const KEPT: usize = 8;

/// The number of the key, the sender and its life.
type Origin = (u8, u32, u64);

/// Good for one set of [`Keys`]: with other ones it would still open the frames of a key that was taken away.
#[derive(Default)]
pub(crate) struct Ciphers(Vec<(Origin, ChaCha20Poly1305)>);

impl Ciphers {
    /// A cipher is kept only when `work` succeeds, so forged frames push out none.
    pub(super) fn with<T>(
        &mut self,
        keys: &Keys,
        key: u8,
        Header { sender, life, .. }: Header,
        work: impl FnOnce(&ChaCha20Poly1305) -> Option<T>,
    ) -> Result<T, Reject> {
        if let Some((_, cipher)) = self.0.iter().find(|(origin, _)| *origin == (key, sender, life)) {
            return work(cipher).ok_or(Reject::WrongDigest(key));
        }
        let [_, _, _, _, origin @ ..] = ((u128::from(sender) << 64) | u128::from(life)).to_be_bytes();
        let cipher = ChaCha20Poly1305::new((&*keys.derive(key, &origin)?).into());
        let done = work(&cipher).ok_or(Reject::WrongDigest(key))?;
        self.0.truncate(KEPT.saturating_sub(1));
        self.0.insert(0, ((key, sender, life), cipher));
        Ok(done)
    }
}

impl std::fmt::Debug for Ciphers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Ciphers(hidden)")
    }
}
