//! Reads an authkeys file, for a running node and for `systole decode --authkeys`.

use crate::state::accepted;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use systole_config::{
    AuthKeys, AuthMethod, FILE_MAX, KeySummary, Severity, SourceFile, read_authkeys,
};
use systole_wire::{KeyRing, KeysError};

/// Why an authkeys file cannot be used. No variant contains a secret.
#[derive(Debug, thiserror::Error)]
pub enum KeyFileError {
    #[error("{0}: {1}")]
    Unreadable(PathBuf, std::io::Error),
    #[error("{0}: not a regular file, or larger than {FILE_MAX} bytes")]
    NotRegular(PathBuf),
    #[error("{0}: {1}")]
    Invalid(PathBuf, String),
    #[error("{0}: {1}")]
    Unusable(PathBuf, KeysError),
}

/// The keys of a running node.
#[derive(Debug)]
pub struct NodeKeys {
    pub keys: KeyRing,
    pub protection: Option<KeySummary>,
    /// Set if the copy of authkeys, which the next start can fall back to, could not be saved.
    pub save_error: Option<crate::state::SaveError>,
}

/// Reads the keys of this node and saves a fallback copy. Rejects a file that other users can read
/// or change.
///
/// # Errors
/// As [`of_file`].
pub fn of_node(path: &Path, state_dir: &Path) -> Result<NodeKeys, KeyFileError> {
    let file = source(path)?;
    let read = read(&file)?;
    let keys = wire_keys(&read).map_err(|error| KeyFileError::Unusable(path.to_owned(), error))?;
    let save_error = accepted::save_keys(state_dir, &file).err();
    Ok(NodeKeys {
        keys,
        protection: read.protection(),
        save_error,
    })
}

/// Reads the saved copy of the keys that the daemon has loaded.
///
/// # Errors
/// As [`of_file`].
pub fn loaded(state_dir: &Path) -> Result<AuthKeys, KeyFileError> {
    read(&source(&accepted::directory(state_dir).join("authkeys"))?)
}

/// Reads keys for decoding captured heartbeats. The file's mode and owner are not checked, because
/// no node will run with these keys.
///
/// # Errors
/// Fails if the file is unreadable or invalid.
pub fn of_file(path: &Path) -> Result<KeyRing, KeyFileError> {
    wire_keys(&read(&SourceFile {
        mode: 0o600,
        uid: 0,
        ..source(path)?
    })?)
    .map_err(|error| KeyFileError::Unusable(path.to_owned(), error))
}

/// Reads a file with its mode and owner.
///
/// # Errors
/// Fails if the file is unreadable, too large or not a regular file.
pub fn source(path: &Path) -> Result<SourceFile, KeyFileError> {
    let unreadable = |error| KeyFileError::Unreadable(path.to_owned(), error);
    let metadata = std::fs::metadata(path).map_err(unreadable)?;
    if !metadata.is_file() || metadata.len() > FILE_MAX as u64 {
        return Err(KeyFileError::NotRegular(path.to_owned()));
    }
    let text = std::fs::read(path).map_err(unreadable)?;
    Ok(SourceFile {
        path: path.to_owned(),
        text: text.into(),
        mode: metadata.mode() & 0o7777,
        uid: metadata.uid(),
    })
}

fn read(file: &SourceFile) -> Result<AuthKeys, KeyFileError> {
    match read_authkeys(file, rustix::process::geteuid().as_raw()) {
        (_, Some(keys)) => Ok(keys),
        (diagnostics, None) => {
            let first = diagnostics
                .iter()
                .find(|diagnostic| diagnostic.severity == Severity::Error);
            Err(KeyFileError::Invalid(
                file.path.clone(),
                first.map_or_else(
                    || "no keys".to_owned(),
                    |diagnostic| diagnostic.message.clone(),
                ),
            ))
        }
    }
}

/// Converts parsed keys to the form that `systole_wire` uses.
///
/// # Errors
/// Fails if the set of keys is inconsistent.
pub fn wire_keys(authkeys: &AuthKeys) -> Result<KeyRing, KeysError> {
    let method = |m: AuthMethod| match m {
        AuthMethod::Crc => systole_wire::DigestMethod::Crc,
        AuthMethod::Md5 => systole_wire::DigestMethod::Md5,
        AuthMethod::Sha1 => systole_wire::DigestMethod::Sha1,
        AuthMethod::Sealed => systole_wire::DigestMethod::Sealed,
    };
    let keys = authkeys
        .keys
        .iter()
        .map(|k| (k.index, method(k.method), k.secret().to_vec()));
    let keys = KeyRing::new(authkeys.active, keys);
    let keys = authkeys
        .accept
        .iter()
        .fold(keys, |keys, index| keys?.accept(*index));
    authkeys
        .next
        .iter()
        .fold(keys, |keys, index| keys?.change_to(*index))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::of_file;

    #[test]
    fn keys_are_read_with_any_mode_and_errors_contain_no_secrets() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "auth 2\n1 crc\n2 sha1 geheim\n").unwrap();
        assert!(of_file(file.path()).is_ok());
        std::fs::write(file.path(), "auth 3\n2 sha1 geheim\n").unwrap();
        let why = of_file(file.path()).unwrap_err().to_string();
        assert!(
            why.contains(&file.path().display().to_string()) && !why.contains("geheim"),
            "{why}"
        );
        assert!(
            of_file(std::path::Path::new("/nonexistent"))
                .unwrap_err()
                .to_string()
                .contains("/nonexistent")
        );
        assert!(of_file(std::path::Path::new("/dev/zero")).is_err());
    }
}
