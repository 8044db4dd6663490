//! The three steps of a key rotation, as edits to authkeys: accept the new key, sign with it, then
//! remove all other keys. Nodes that are at most one step apart can still communicate. Comments and
//! the remaining key lines are preserved. `systole keys rotate` decides when to take each step.

use super::lines::number;
use super::{AuthKey, AuthKeys, parse};
use crate::diagnostic::{Diagnostic, FileKind, Severity};
use crate::syntax::encoding;
use crate::syntax::sources::SourceFile;
use crate::syntax::tokens::ExtensionLine;
use crate::syntax::words::{blank, lines};
use zeroize::Zeroizing;

type Text = Zeroizing<Vec<u8>>;

/// The reason why a key rotation cannot proceed. No variant contains a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RotationError {
    /// The first error in the file or key line.
    #[error("{}", .0.message)]
    Invalid(Box<Diagnostic>),
    #[error("no key found")]
    NoKey,
    #[error("the input is not plain text")]
    NotText,
    #[error(
        "the line does not start with a key number; paste the whole line that the first node printed"
    )]
    NoKeyNumber,
    #[error(
        "this node already has a different key {0}. Make authkeys identical on all nodes first"
    )]
    NumberInUse(u8),
}

/// A valid authkeys file that can be edited for a key rotation.
#[derive(Debug)]
pub struct KeyRotation {
    /// The file, converted to UTF-8.
    file: SourceFile,
    keys: AuthKeys,
}

impl KeyRotation {
    /// Parses authkeys for editing.
    ///
    /// # Errors
    /// Returns the first error in the file.
    pub fn of(file: &SourceFile, my_uid: u32) -> Result<KeyRotation, RotationError> {
        let mut found: Vec<Diagnostic> = Vec::new();
        let plain = encoding::plain(file, FileKind::Authkeys, &mut found);
        let read = plain.and_then(|file| {
            Some(KeyRotation {
                keys: parse(&file, my_uid, &mut found)?,
                file,
            })
        });
        let first = found
            .into_iter()
            .find(|found| found.severity == Severity::Error);
        read.ok_or_else(|| {
            first.map_or(RotationError::NoKey, |error| {
                RotationError::Invalid(error.into())
            })
        })
    }

    /// Parses a key line that another node has printed.
    ///
    /// # Errors
    /// The line is not a valid key line.
    pub fn parse_key_line(line: &[u8]) -> Result<AuthKey, RotationError> {
        let file = |text: Vec<u8>| SourceFile {
            path: "the line".into(),
            text: text.into(),
            mode: 0o600,
            uid: 0,
        };
        let line = file(encoding::whole_line(line));
        let line = encoding::plain(&line, FileKind::Authkeys, &mut Vec::new())
            .ok_or(RotationError::NotText)?
            .text;
        let index = lines(&line)
            .find_map(|line| key_number(line.bytes))
            .ok_or(RotationError::NoKeyNumber)?;
        let line = line.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&line);
        let rotation = KeyRotation::of(
            &file([format!("auth {index}\n").as_bytes(), line].concat()),
            0,
        )?;
        rotation
            .keys
            .active_key()
            .cloned()
            .ok_or(RotationError::NoKey)
    }

    /// Returns the parsed keys.
    pub fn keys(&self) -> &AuthKeys {
        &self.keys
    }

    /// Returns the new key of a rotation in progress.
    pub fn next(&self) -> Option<&AuthKey> {
        self.keys
            .keys
            .iter()
            .find(|key| Some(key.index) == self.keys.next)
    }

    /// Returns the first unused number after the signing key's. Numbers are reused as late as
    /// possible, so that a delayed frame is not verified against a different secret.
    pub fn free_number(&self) -> Option<u8> {
        let in_turn = (self.keys.active..).take(15).map(|before| before % 15 + 1);
        in_turn
            .into_iter()
            .find(|index| self.keys.keys.iter().all(|key| key.index != *index))
    }

    /// Step 1 of a key rotation: adds the new key. It replaces the key of an unfinished rotation,
    /// unless that key is already signing.
    ///
    /// # Errors
    /// Another key already uses the new key's number.
    pub fn accepting(&self, new: &AuthKey) -> Result<Text, RotationError> {
        let replaced = self.keys.next.filter(|next| *next != self.keys.active);
        let stays = |index: u8| Some(index) != replaced;
        if self
            .keys
            .keys
            .iter()
            .any(|key| key.index == new.index && stays(key.index))
        {
            return Err(RotationError::NumberInUse(new.index));
        }
        let weaker = self
            .keys
            .active_key()
            .is_some_and(|signs| new.method.is_weaker_than(signs.method));
        let accept = self
            .keys
            .accept
            .iter()
            .copied()
            .filter(|index| stays(*index))
            .chain(weaker.then_some(new.index));
        Ok(self.text(
            self.keys.active,
            stays,
            &new.line(),
            accept,
            Some(new.index),
        ))
    }

    /// Step 2 of a key rotation: makes `new` the signing key. All previously accepted keys remain
    /// accepted.
    pub fn signing(&self, new: &AuthKey) -> Text {
        let accepted = self
            .keys
            .protection()
            .into_iter()
            .flat_map(|keys| [keys.signs].into_iter().chain(keys.accepted));
        let weaker = accepted
            .filter(|key| key.method.is_weaker_than(new.method))
            .map(|key| key.index);
        self.text(new.index, |_| true, b"", weaker, Some(new.index))
    }

    /// Step 3 of a key rotation: removes every key except the new one.
    pub fn without_old_keys(&self, new: &AuthKey) -> Text {
        self.text(
            new.index,
            |index| index == new.index,
            b"",
            std::iter::empty(),
            None,
        )
    }

    fn text(
        &self,
        signs: u8,
        stays: impl Fn(u8) -> bool,
        added: &[u8],
        accept: impl Iterator<Item = u8>,
        next: Option<u8>,
    ) -> Text {
        let mut text = Zeroizing::new(Vec::with_capacity(self.file.text.len() + 512));
        for line in lines(&self.file.text) {
            let first = line.bytes.trim_ascii_start().first();
            let ours = ExtensionLine::of(line).is_some_and(|line| super::accept::is_known(&line));
            match key_number(line.bytes) {
                Some(index) if !stays(index) => continue,
                None if ours => continue,
                None if first == Some(&b'a') => {
                    text.extend(format!("auth {signs}").bytes());
                    text.extend(
                        line.comment()
                            .iter()
                            .flat_map(|(_, comment)| [b" ", *comment].concat()),
                    );
                }
                _ => text.extend(line.bytes),
            }
            text.push(b'\n');
        }
        text.extend(added);
        accept.for_each(|index| text.extend(format!("#@ accept {index}\n").bytes()));
        if let Some(index) = next {
            text.extend(format!("#@ next {index}\n").bytes());
        }
        text
    }
}

/// Returns the key number if the line defines a key.
fn key_number(line: &[u8]) -> Option<u8> {
    number(
        std::str::from_utf8(
            line.split(|byte| blank(*byte))
                .find(|word| !word.is_empty())?,
        )
        .ok()?,
    )
}
