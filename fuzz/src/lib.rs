//! The fuzz harnesses. Each takes arbitrary bytes and asserts the properties that must hold for all
//! inputs. See run.sh for running them with libFuzzer.
#![forbid(unsafe_code)]

pub mod compose;
pub mod core;
pub mod files;
pub mod frames;
pub mod keepalived;
pub mod lines;
pub mod mariadb;
pub mod mirror;
pub mod netlink;
pub mod postgresql;
pub mod replica_script;
pub mod sealed;
pub mod serial;
pub mod volume;
pub mod web_server;

// These files are included by path, because their crates would add the whole daemon to every
// instrumented build.
#[path = "../../crates/systoled/src/diagnostics.rs"]
pub mod diagnostics;
#[path = "../../crates/drivers/src/lines.rs"]
pub mod framing;
#[path = "../../crates/drivers/src/services/kinds/compose/digest.rs"]
pub mod project_digest;

use std::fmt::{self, Write};
use std::path::Path;

/// Defines a target's entry point: libFuzzer's under `--cfg fuzzing`, otherwise one that replays
/// the given files.
#[macro_export]
macro_rules! target {
    ($try:path) => {
        #[cfg(fuzzing)]
        libfuzzer_sys::fuzz_target!(|data: &[u8]| $try(data));

        #[cfg(not(fuzzing))]
        fn main() -> std::io::Result<()> {
            std::env::args_os()
                .skip(1)
                .try_for_each(|path| $crate::replay(std::path::Path::new(&path), $try))
        }
    };
}

/// Replays a file, or every file in a directory.
///
/// # Errors
/// A file or directory cannot be read.
pub fn replay(path: &Path, attempt: fn(&[u8])) -> std::io::Result<()> {
    if path.is_dir() {
        return std::fs::read_dir(path)?.try_for_each(|entry| replay(&entry?.path(), attempt));
    }
    println!("{}", path.display());
    attempt(&std::fs::read(path)?);
    Ok(())
}

/// Returns the length of a value's `Debug` output, as a proxy for its memory use.
pub fn debug_len(value: &impl fmt::Debug) -> usize {
    struct Count(usize);
    impl Write for Count {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            self.0 += text.len();
            Ok(())
        }
    }
    let mut count = Count(0);
    // Counting cannot fail.
    let _ = write!(count, "{value:?}");
    count.0
}

/// Splits bytes into pseudo-random chunks, to simulate short reads. The same seed gives the same
/// chunks.
pub fn chunks(mut bytes: &[u8], seed: u8) -> impl Iterator<Item = &[u8]> {
    let mut state = u64::from(seed) * 2 + 1;
    std::iter::from_fn(move || {
        state = state
            .wrapping_mul(0x5851_f42d_4c95_7f2d)
            .wrapping_add(0x1405_7b7e_f767_814f);
        // Usually a few bytes, occasionally hundreds.
        let limit = [1, 3, 17, 600][(state >> 40) as usize % 4];
        let len = (1 + (state >> 50) as usize % limit).min(bytes.len());
        let (chunk, rest) = bytes.split_at(len);
        bytes = rest;
        (!chunk.is_empty()).then_some(chunk)
    })
}
