//! Brings the local data in line with the primary: replay, comparison, rewind and base backup.

pub(crate) mod archive;
pub(crate) mod backup;
mod compare;
pub mod confirmed;
pub(crate) mod rejoin;
pub(crate) mod replay;
pub(crate) mod watermark;
