//! Small general-purpose helpers: backoff, a small map and a filter for repeated reports.

pub(crate) mod backoff;
pub(crate) mod repeat_filter;
pub(crate) mod small_map;
