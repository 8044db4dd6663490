//! Brings the local data up to date: from the relay log, by replication, or from a copy of the
//! primary.

pub mod crashed_tables;
mod dump;
mod emptied;
mod floats;
mod interrupted_ddl;
pub mod physical;
pub mod position_table;
pub mod rebuild;
pub mod rejoin;
pub mod relay;
pub mod staging;
mod standstill;
pub mod watermark;
