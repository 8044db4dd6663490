//! Fixtures that the end-to-end tests share.

pub(crate) mod browser;
pub(crate) mod control_socket;
pub(crate) mod http;
pub(crate) mod once;

use std::path::{Path, PathBuf};

/// Returns the `systoled` executable of this build. Another package builds it, so Cargo sets no
/// variable for it.
pub(crate) fn systoled() -> PathBuf {
    let path = Path::new(env!("CARGO_BIN_EXE_systole")).with_file_name("systoled");
    assert!(
        path.exists(),
        "{} is missing: run `cargo build -p systoled`",
        path.display()
    );
    path
}
