//! Blocking access to files and external programs.
//!
//! - [`files`] reads, lists, replaces and removes files, and tells absent from unreadable.
//! - [`access`] tells who can read or change a file.
//! - [`disk`] has the steps of an atomic replacement, so that tests can interrupt each one.
//! - [`process`] runs a program with a timeout and bounded output.
#![forbid(unsafe_code)]

pub mod access;
pub mod account;
pub mod disk;
pub mod executable;
pub mod files;
pub mod mounts;
pub mod process;
