//! The results of jobs for groups with warm services, which run on every node.

use super::Resource;
use crate::jobs::end_stop;
use systole_core::{Condition, Outcome};

/// Removes the address, and leaves the warm service as it is.
pub(crate) fn end_yield(resource: &mut Resource) -> Outcome {
    if resource.manners.stop_lies {
        return Outcome::Done;
    }
    if resource.manners.stop_fails > 0 {
        // The group may have other services, which fail to stop.
        return end_stop(resource);
    }
    (resource.holds, resource.withheld, resource.found) = (false, false, Condition::Stopped);
    Outcome::Done
}

/// Completes a start for which only the address was missing.
pub(crate) fn end_take(resource: &mut Resource) -> Outcome {
    (resource.found, resource.lied) = (Condition::Running, false);
    Outcome::Done
}

/// Completes the start of a warm service. A `bound` service listens only on the service address, and fails without it.
pub(crate) fn end_warm(resource: &mut Resource, bound: bool) -> Outcome {
    let manners = resource.manners;
    if bound && !resource.holds && manners.hangs == 0 {
        (resource.warm, resource.down) = (false, None);
        return Outcome::Failed { why: "apache2: cannot assign requested address".into() };
    }
    if manners.start_fails == 0 && manners.hangs == 0 {
        resource.lied = manners.start_lies > 0;
        (resource.warm, resource.down) = (!resource.lied, None);
        return Outcome::Done;
    }
    match end_cool(resource) {
        Outcome::Done => Outcome::Failed { why: "apache2: exit code 1".into() },
        other => other,
    }
}

pub(crate) fn end_cool(resource: &mut Resource) -> Outcome {
    if resource.manners.stop_lies {
        return Outcome::Done;
    }
    if resource.manners.stop_fails > 0 || resource.manners.hangs > 0 {
        return Outcome::Stuck { why: "apache2: failed to stop".into() };
    }
    (resource.warm, resource.down) = (false, None);
    Outcome::Done
}
