//! Describes a failed probe, with its cause and its fix.

use super::{OWN_ADDRESS_LOST, ServiceAddress};
use std::net::IpAddr;
use std::time::Duration;
use systole_protocol::text::quoted;
use systole_types::NodeName;
use systole_types::readiness::service::{ServiceResponse, ServiceTarget};

/// A confirmed failure of one target.
struct FailedProbe<'a> {
    prober: &'a NodeName,
    active: &'a NodeName,
    ip: IpAddr,
    target: ServiceTarget,
    response: ServiceResponse,
    /// A host that the prober can reach while the address does not answer.
    neighbour: Option<IpAddr>,
}

impl ServiceAddress {
    /// Describes the first failure that any prober has seen.
    pub fn problem(&self) -> Option<String> {
        Some(self.describe(&self.first_failure(|_| true)?))
    }

    /// Describes a failure behind the route that this node has found itself, or has asked the witness
    /// for. Each node accepts such findings by itself, so a peer's is not repeated.
    pub fn route_problem(&self, me: &NodeName, grace: Duration) -> Option<String> {
        let route = self.route.as_ref()?;
        if self.run.as_ref()?.length < grace {
            return None;
        }
        let failure = self.first_failure(|prober| prober == me);
        let if_intended = match failure {
            Some(_) => format!(
                ". If the port was closed on purpose, run: systole cleanup {}",
                quoted(&self.label)
            ),
            None => String::new(),
        };
        let failure = failure.or_else(|| self.required_failure(me))?;

        let prober = if failure.prober == me {
            "this node"
        } else {
            failure.prober.as_str()
        };
        Some(format!(
            "{prober} cannot reach {} as a client: {} {}; check the provider and the firewall, or name the \
             public ports with `ports=`{if_intended}",
            route.subject,
            failure.target.at(failure.ip),
            super::symptom(failure.response)
        ))
    }

    /// Looks at the witness, and at the selected standbys.
    fn first_failure(&self, selects: impl Fn(&NodeName) -> bool) -> Option<FailedProbe<'_>> {
        for (prober, view) in self.views().filter(|(prober, _)| selects(prober)) {
            let mut failures = self.proven.failures(&view.results);
            // Behind a router, only the ports can answer.
            failures.retain(|(target, _)| self.route.is_none() || target.port().is_some());
            if let Some(&result) = failures.first() {
                return self.failed(prober, result, view.neighbour);
            }
        }
        let witness = self.run.as_ref()?.witness.as_ref()?;
        self.failed(&witness.name, *self.witness_failures().first()?, None)
    }

    /// Returns a port that must answer although it never has.
    fn required_failure<'a>(&'a self, me: &'a NodeName) -> Option<FailedProbe<'a>> {
        let results = &self.run.as_ref()?.views.get(me)?.results;
        self.failed(me, self.route.as_ref()?.unmet(results)?, None)
    }

    fn failed<'a>(
        &'a self,
        prober: &'a NodeName,
        (target, response): (ServiceTarget, ServiceResponse),
        neighbour: Option<IpAddr>,
    ) -> Option<FailedProbe<'a>> {
        let active = &self.run.as_ref()?.active;
        Some(FailedProbe {
            prober,
            active,
            ip: self.ip_on(active)?,
            target,
            response,
            neighbour,
        })
    }

    fn describe(&self, failure: &FailedProbe<'_>) -> String {
        let label = &self.label;
        let FailedProbe {
            prober, active, ip, ..
        } = failure;
        if (failure.target, failure.response) == OWN_ADDRESS_LOST {
            return format!(
                "{prober} can no longer probe {label} on {active}: {prober} has lost its own IP address in that \
                 subnet. Restore the address. If it was removed on purpose, run: systole cleanup {ip}"
            );
        }
        if failure.target == ServiceTarget::Address {
            let cause = match failure.neighbour {
                Some(host) => {
                    format!("{host} does answer, so check the switch port and the VLAN of {active}")
                }
                None => format!(
                    "no other host in that subnet answers either, so check the switch port and the VLAN of \
                     {prober} first"
                ),
            };
            return format!(
                "the service address {ip} on {active} does not answer {prober}; {cause}"
            );
        }

        let at = failure.target.at(*ip);
        let cause = match failure.response {
            ServiceResponse::Unsent => {
                return format!(
                    "{prober} cannot send its probe to {at}: check its outgoing firewall rules"
                );
            }
            ServiceResponse::WrongSource => {
                return format!(
                    "clients may not reach {label} on {active}: {at} answers from another address, so they drop \
                     the answer. Bind the server to {ip}, or make it answer from the address that was asked \
                     (Unbound: `interface-automatic: yes`)"
                );
            }
            ServiceResponse::Refused => {
                "refuses connections; check where the service listens".to_owned()
            }
            _ => format!(
                "does not answer {prober}; check the firewall and the routes (ip rule) of {active}"
            ),
        };
        format!(
            "clients may not reach {label} on {active}: {at} {cause}. If the port was closed on purpose, run: \
             systole cleanup {ip}"
        )
    }
}
