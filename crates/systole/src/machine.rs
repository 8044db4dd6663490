//! What this machine has and runs, read from /proc, /sys and /etc.
//! Not here: changing any of it (hands).

pub mod family;
pub mod listening;
pub mod manager;
pub mod running;
pub mod scripts;
pub mod surroundings;

/// Bytes from the kernel's generator.
///
/// # Errors
/// There is no /dev/urandom.
pub fn random<const COUNT: usize>() -> std::io::Result<[u8; COUNT]> {
    let mut bytes = [0; COUNT];
    std::io::Read::read_exact(&mut std::fs::File::open("/dev/urandom")?, &mut bytes)?;
    Ok(bytes)
}

/// The number that tells this run of a daemon from every other one in sealed frames. The clocks keep it apart where a machine has
/// just booted and its randomness is poor.
pub fn draw_life() -> u64 {
    random().map_or(0, u64::from_ne_bytes) ^ (systole_sys::wait::wall_ms() << 22) ^ systole_sys::wait::monotonic_ns()
}
