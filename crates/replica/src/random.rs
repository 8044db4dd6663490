//! Random numbers from the kernel.

use crate::error::{IoContext, Result};
use std::fs::File;
use std::io::Read;

/// Returns unpredictable bytes.
pub fn random<const N: usize>() -> Result<[u8; N]> {
    let mut bytes = [0; N];
    File::open("/dev/urandom")
        .and_then(|mut file| file.read_exact(&mut bytes))
        .context("read", "/dev/urandom")?;
    Ok(bytes)
}
