//! Services that need no script: Apache and mail.
//! Not here: the order in which a group starts and stops them.

pub mod apache;
pub mod mailto;
