//! Reads the option values of a fence device at each use, and redacts the secret ones from program
//! output.

use super::FenceError;
use crate::process::capture::OutputCapture;
use rustix::fs::OFlags;
use std::io::Read;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use systole_config::fence::SecretValue;
use systole_config::plain_text;
use systole_protocol::text::clean;

const FILE_MAX: u64 = 16 * 1024;
/// The most bytes of a program's output that an error quotes.
pub const OUTPUT_MAX: usize = 350;

/// Pairs of a secret and its replacement. Deliberately does not implement `Debug`.
#[derive(Default)]
pub struct Secrets(Vec<(String, String)>);

impl Secrets {
    /// Returns a value as one line. A value from a file is registered as a secret.
    pub fn read(&mut self, value: &SecretValue) -> Result<String, FenceError> {
        let path = match value {
            SecretValue::Text(text) => return Ok(text.clone()),
            SecretValue::File(path) => path,
        };
        let text = text_of(path)?;
        match text
            .lines()
            .map(str::trim)
            .filter(|line| !line.is_empty())
            .collect::<Vec<_>>()[..]
        {
            [line] if !line.contains(char::is_control) => {
                self.add(line, "***");
                Ok(line.to_owned())
            }
            [] => Err(FenceError::EmptyFile(path.clone())),
            _ => Err(FenceError::NotOneLine(path.clone())),
        }
    }

    /// Registers a secret, to be replaced by `shown`.
    pub fn add(&mut self, secret: &str, shown: &str) {
        if !secret.is_empty() {
            self.0.push((secret.to_owned(), shown.to_owned()));
            // Longest first, because one secret may contain another.
            self.0
                .sort_by_key(|(secret, _)| std::cmp::Reverse(secret.len()));
        }
    }

    /// Returns `: ` and the last lines of `output`, or an empty string. Redacts before truncating,
    /// because half a secret would not match.
    pub fn redacted_tail(&self, output: &str) -> String {
        let mut capture = OutputCapture::default();
        let hide = |text: String, (secret, shown): &(String, String)| text.replace(secret, shown);
        capture.push(self.0.iter().fold(output.to_owned(), hide).as_bytes());
        clean(&capture.error_suffix(), OUTPUT_MAX)
    }
}

/// Reads a short text file in any supported encoding.
pub fn text_of(path: &Path) -> Result<String, FenceError> {
    let mut bytes = Vec::new();
    // A named pipe at this path must not block the thread.
    let file = std::fs::File::options()
        .read(true)
        .custom_flags(OFlags::NONBLOCK.bits().cast_signed())
        .open(path);
    file.and_then(|file| file.take(FILE_MAX + 1).read_to_end(&mut bytes))
        .map_err(|error| FenceError::UnreadableFile {
            path: path.to_owned(),
            reason: error.to_string(),
        })?;
    let text = if bytes.len() as u64 <= FILE_MAX {
        plain_text(&bytes)
    } else {
        None
    };
    let text = text.ok_or_else(|| FenceError::NotText(path.to_owned()))?;
    // Reject invalid UTF-8 outside comments: the encoding that the device expects is unknown, and a
    // wrong password may lock its account.
    let is_comment = |line: &str| line.starts_with('#') && text.trim().contains('\n');
    if text
        .lines()
        .any(|line| !is_comment(line) && line.contains(char::REPLACEMENT_CHARACTER))
    {
        return Err(FenceError::NotUtf8(path.to_owned()));
    }
    Ok(text)
}

#[cfg(test)]
#[test]
fn a_password_in_latin_1_is_refused_instead_of_altered() -> std::io::Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, b"#p\xe4ss\n")?;
    let read = Secrets::default().read(&SecretValue::File(file.path().into()));
    assert_eq!(read, Err(FenceError::NotUtf8(file.path().into())));
    Ok(())
}
