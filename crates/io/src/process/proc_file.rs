//! Reads the files in /proc that describe a process.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

/// These files report no size, so an empty buffer would grow over several system calls.
const USUAL_BYTES_MAX: usize = 4096;

/// Reads a file of the process `pid`, such as `stat`. A process's name and arguments may be any
/// bytes, so those that are not UTF-8 are replaced.
pub fn read(pid: i32, name: &str) -> io::Result<String> {
    read_path(format!("/proc/{pid}/{name}").as_ref())
}

/// Like [`read`], for a file such as `/proc/self/cgroup`, or one of a thread.
pub fn read_path(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::with_capacity(USUAL_BYTES_MAX);
    // Without `take`, the standard library would first ask for the size and the position.
    File::open(path)?.take(u64::MAX).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
