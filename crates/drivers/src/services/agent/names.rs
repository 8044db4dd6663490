//! The names of a service in messages and in the process list.

use super::ServiceAgent;
use crate::services::kinds::delegate;

impl ServiceAgent {
    /// Returns the resource name without its arguments, which may be secret.
    pub fn public_name(&self) -> &str {
        self.resource.split("::").next().unwrap_or_default()
    }

    /// Returns the name of the systemd unit, if the service is one.
    pub fn unit(&self) -> Option<&str> {
        delegate!(self.kind, unit())
    }

    /// Returns the bare name of the unit, script or agent, such as `nginx`.
    pub fn program_name(&self) -> String {
        let name = self
            .unit()
            .or_else(|| self.public_name().rsplit([':', '/']).next());
        name.unwrap_or_default()
            .trim_end_matches(".service")
            .to_owned()
    }
}
