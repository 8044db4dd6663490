//! Fixtures that the end-to-end tests share.

pub(crate) mod browser;
pub(crate) mod control_socket;
pub(crate) mod http;
