//! Starts, stops and describes the services of a group.
//!
//! | Module | Purpose |
//! | --- | --- |
//! | [`kinds`] | Starts, stops, observes and checks each kind of resource, behind one contract. |
//! | [`agent`] | Applies the settings that all kinds share. |
//! | [`replica`] | Runs replica scripts. |
//! | [`group`] | Presents the services of one group to the probes. |
//! | [`ports`], [`web`] | Find the ports of services, and the requests that suit a web server. |
//! | [`activity`] | Publishes the state of each service for `status`. |

pub mod activity;
pub mod agent;
pub mod group;
pub mod kinds;
pub mod ports;
pub mod replica;
pub mod web;
