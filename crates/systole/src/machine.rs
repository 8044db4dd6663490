//! What this machine has and runs, read from /proc, /sys and /etc.
//! Not here: changing any of it (hands).

pub mod family;
pub mod listening;
pub mod manager;
pub mod running;
pub mod scripts;
pub mod surroundings;
