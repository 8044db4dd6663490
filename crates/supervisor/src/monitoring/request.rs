//! Judges a web server that refuses a request or does not answer it. Only a fault that a restart can
//! repair is a failure.

use super::{SHORT_PAUSE, has_stalled};
use std::time::Duration;
use systole_types::Moment;

/// The response time above which even a busy server has failed. Back ends usually time out within a
/// minute.
const SILENT: Duration = Duration::from_secs(120);

/// The properties of a web server that can explain its silence.
#[derive(Debug, Clone, Copy)]
pub struct ServerTraits {
    pub is_haproxy: bool,
    /// The server also has ports that do not speak HTTP.
    pub has_other_protocols: bool,
}

impl ServerTraits {
    /// Returns the time for which a server whose processes run may stay silent. There is no limit if
    /// a restart would cut working connections of another protocol, or for HAProxy, whose silence is
    /// that of its backends.
    pub fn silence_limit(self) -> Duration {
        if self.is_haproxy || self.has_other_protocols {
            Duration::MAX
        } else {
            SILENT
        }
    }

    /// Returns whether a server that looks frozen may only be full: at `maxconn`, HAProxy ignores new
    /// connections. Its own watchdog ends a process that is stuck.
    pub fn may_be_saturated(self, has_stopped_process: bool) -> bool {
        self.is_haproxy && !has_stopped_process
    }
}

/// The meaning of a request that has had no answer for another timeout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SilenceVerdict {
    /// Keep waiting. Open a new connection too, which wakes a server that only waits for a backend.
    Wait,
    /// This node was paused. Give up the request without a failure.
    Stalled,
    /// No process of the server has been scheduled since the last timeout.
    Frozen { silence: Duration },
    /// The processes run, but the limit on silence is reached.
    Unresponsive { silence: Duration },
}

/// Decides how long the default check of a web server waits for any response.
///
/// The kernel accepts connections even for a frozen server, so only the scheduling of its processes
/// tells that from a busy one. The driver sends the request, and waits for one timeout at a time. It
/// calls [`refused`](Self::refused) after an error, and [`timed_out`](Self::timed_out) after each
/// timeout.
#[derive(Debug, Clone)]
pub struct PendingRequest {
    began: Moment,
    timeout: Duration,
    silence_limit: Duration,
    context_switches: Option<u64>,
}

impl PendingRequest {
    /// Begins a request. See [`ServerTraits::silence_limit`] for the last argument.
    pub fn new(now: Moment, timeout: Duration, silence_limit: Duration) -> PendingRequest {
        PendingRequest {
            began: now,
            timeout,
            silence_limit,
            context_switches: None,
        }
    }

    /// Returns the pause before the request is sent again, because the server may be reloading its
    /// configuration. Returns `None` if the server has failed.
    pub fn refused(&self, now: Moment) -> Option<Duration> {
        (now.since(self.began) < self.timeout).then_some(self.timeout.min(SHORT_PAUSE))
    }

    /// Judges a timeout that fired after `waited`. `context_switches` is the sum over the listening
    /// processes, if it is known.
    pub fn timed_out(
        &mut self,
        now: Moment,
        waited: Duration,
        context_switches: Option<u64>,
    ) -> SilenceVerdict {
        if has_stalled(waited, self.timeout) {
            return SilenceVerdict::Stalled;
        }

        let before = std::mem::replace(&mut self.context_switches, context_switches);
        let silence = now.since(self.began);
        if before.is_some() && before == context_switches {
            SilenceVerdict::Frozen { silence }
        } else if silence >= self.silence_limit.max(self.timeout) {
            SilenceVerdict::Unresponsive { silence }
        } else {
            SilenceVerdict::Wait
        }
    }
}

/// A port that refuses connections after a move, although it answered on the previous node.
#[derive(Debug, Clone, Copy)]
pub struct RefusedPort {
    pub uptime: Duration,
    pub start_timeout: Duration,
    /// The service has opened the port, but not for the service address.
    pub listens_elsewhere: bool,
}

impl RefusedPort {
    /// Returns whether waiting cannot help, so that the start has failed.
    pub fn fails_start(self) -> bool {
        self.listens_elsewhere || self.uptime >= self.start_timeout
    }
}
