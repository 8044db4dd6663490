//! Small general-purpose helpers: backoff, a filter for repeated reports, and escaping of text.

pub mod backoff;
pub mod repeat_filter;
pub mod text;
