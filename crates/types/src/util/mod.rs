//! Small general-purpose helpers: backoff, a small map and a filter for repeated reports.

pub mod backoff;
pub mod repeat_filter;
