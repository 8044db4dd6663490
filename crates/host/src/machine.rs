//! Inspects the local host through /proc, /sys and /etc.

pub mod heart_lock;
pub mod host_facts;
pub mod keepalived;
pub mod listening;
pub mod manager;
pub mod processes;
pub mod running;
pub mod scripts;
pub mod units;

/// Returns random bytes from the kernel.
///
/// # Errors
/// /dev/urandom cannot be read.
pub fn random<const COUNT: usize>() -> std::io::Result<[u8; COUNT]> {
    let mut bytes = [0; COUNT];
    std::io::Read::read_exact(&mut std::fs::File::open("/dev/urandom")?, &mut bytes)?;
    Ok(bytes)
}

/// Generates the ID that distinguishes this incarnation of the daemon in encrypted frames. The
/// clocks are mixed in, because a freshly booted host may have little entropy.
pub fn new_session_id() -> u64 {
    random().map_or(0, u64::from_ne_bytes)
        ^ (systole_sys::wait::wall_ms() << 22)
        ^ systole_sys::wait::monotonic_ns()
}
