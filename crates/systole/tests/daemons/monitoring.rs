//! Notifications, drills, maintenance and the status page.

pub(crate) mod notifications;
mod on_call;
mod pictures;
mod recording;
mod web;
