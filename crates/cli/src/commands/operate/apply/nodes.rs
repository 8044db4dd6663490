//! The command's connection to the participants. Requests are repeated while packets are lost or a
//! daemon restarts.

use super::local::{self, LEASE, POLL_INTERVAL};
use super::transaction::REPORT_MAX;
use crate::commands::client::{ApplyQuery, ClientError, ControlClient};
use crate::commands::plan::interrupt;
use anyhow::{Context, bail, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use std::collections::BTreeMap;
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};
use systole_hands::control::apply::outdated;
use systole_host::paths::Paths;
use systole_protocol::apply::{
    self, ApplyPhase, ApplyRefusal, ApplyRequest, ApplyResponse, ApplyStep, CHUNK, UploadedFile,
};
use systole_protocol::text::clean;
use systole_types::NodeName;

/// The wait for a node that is not expected to restart.
const SHORT_TIMEOUT: Duration = Duration::from_secs(10);
const RENEWAL_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug, thiserror::Error)]
#[error("{} refused: {}", .0, clean(&.1.to_string(), 1000))]
struct NodeRefused(NodeName, ApplyRefusal);

/// The nodes that this command has reserved.
pub struct Participants<'a> {
    paths: &'a Paths,
    me: NodeName,
    tokens: BTreeMap<NodeName, u64>,
    renewed: Instant,
}

impl<'a> Participants<'a> {
    /// Starts without any reserved node.
    pub fn new(paths: &'a Paths, me: NodeName) -> Self {
        Participants {
            paths,
            me,
            tokens: BTreeMap::new(),
            renewed: Instant::now(),
        }
    }

    /// Reserves a node.
    pub fn begin(&mut self, node: &NodeName) -> anyhow::Result<()> {
        let request = ApplyRequest::Begin {
            origin: self.me.clone(),
            run: local::random_number()?,
        };
        let ApplyResponse::Begun { token } = self.request(node, &request, SHORT_TIMEOUT)? else {
            return Err(unexpected(node));
        };
        self.tokens.insert(node.clone(), token);
        Ok(())
    }

    /// Sends a file in chunks.
    pub fn upload(
        &mut self,
        node: &NodeName,
        file: UploadedFile,
        text: &[u8],
    ) -> anyhow::Result<()> {
        for (index, chunk) in text.chunks(CHUNK).enumerate() {
            let step = ApplyStep::Upload {
                file,
                offset: index * CHUNK,
                base64: BASE64_STANDARD.encode(chunk),
            };
            self.step(node, step, SHORT_TIMEOUT)?;
        }
        Ok(())
    }

    /// Sends a value that version 0.4 does not know. Returns false if the node runs that version, or
    /// the local daemon that relays the request does.
    pub fn offer(
        &mut self,
        node: &NodeName,
        file: UploadedFile,
        value: &impl serde::Serialize,
    ) -> anyhow::Result<bool> {
        let Err(error) = self.upload(node, file, &serde_json::to_vec(value)?) else {
            return Ok(true);
        };
        match (error.downcast_ref(), error.downcast_ref()) {
            (Some(NodeRefused(_, ApplyRefusal::Invalid)), _) | (_, Some(ClientError::Outdated)) => {
                Ok(false)
            }
            _ => Err(error),
        }
    }

    /// Requests a step, and returns the phase in which it ends.
    pub fn run(&mut self, node: &NodeName, step: &ApplyStep) -> anyhow::Result<ApplyPhase> {
        loop {
            match self.step(node, step.clone(), LEASE.get())? {
                ApplyResponse::Phase(ApplyPhase::Working) => pause()?,
                ApplyResponse::Phase(phase) => return Ok(phase),
                _ => return Err(unexpected(node)),
            }
        }
    }

    /// Fetches the text that explains a node's phase.
    pub fn report(&mut self, node: &NodeName) -> anyhow::Result<String> {
        let mut text = Vec::new();
        loop {
            let step = ApplyStep::Report { offset: text.len() };
            let ApplyResponse::Report { base64 } = self.step(node, step, SHORT_TIMEOUT)? else {
                return Err(unexpected(node));
            };
            if base64.is_empty() || text.len() > REPORT_MAX {
                return Ok(String::from_utf8_lossy(&text).into_owned());
            }
            text.extend(
                BASE64_STANDARD
                    .decode(base64)
                    .map_err(|_| unexpected(node))?,
            );
        }
    }

    /// Checks that all these nodes are reachable and can commit.
    pub fn confirm_installed(&mut self, nodes: &[NodeName]) -> anyhow::Result<()> {
        nodes
            .iter()
            .try_for_each(|node| self.expect(node, &ApplyStep::Poll, ApplyPhase::Installed))
    }

    /// Commits on every node, even if that fails on one.
    pub fn commit(&mut self, nodes: &[NodeName]) -> anyhow::Result<()> {
        let mut outcome = Ok(());
        for node in nodes {
            outcome = outcome.and(self.expect(node, &ApplyStep::Commit, ApplyPhase::Committed));
            self.tokens.remove(node);
        }
        outcome
    }

    /// Ends all open transactions, and waits for the confirmations. Otherwise one lost packet would
    /// refuse a command on that node until the lease expires.
    pub fn release(mut self) {
        let started = Instant::now();
        let mut open = std::mem::take(&mut self.tokens);
        loop {
            open.retain(|node, token| {
                let request = ApplyRequest::Step {
                    token: *token,
                    step: ApplyStep::RollBack,
                };
                matches!(
                    self.send_once(node, &request),
                    Ok(ApplyResponse::NoResponse | ApplyResponse::Phase(ApplyPhase::Working))
                )
            });
            if open.is_empty() || started.elapsed() >= SHORT_TIMEOUT || pause().is_err() {
                return;
            }
        }
    }

    /// Keeps the nodes that wait for their turn from rolling back.
    pub fn renew_leases(&mut self) {
        if self.renewed.elapsed() < RENEWAL_INTERVAL {
            return;
        }
        for (node, &token) in &self.tokens {
            let step = ApplyStep::Poll;
            // The lease outlasts many lost renewals.
            let _ = self.send_once(node, &ApplyRequest::Step { token, step });
        }
        self.renewed = Instant::now();
    }

    fn expect(
        &mut self,
        node: &NodeName,
        step: &ApplyStep,
        phase: ApplyPhase,
    ) -> anyhow::Result<()> {
        ensure!(
            self.run(node, step)? == phase,
            "{node} lost contact with this command, and has rolled back. Check the network, then run `systole \
             apply` again"
        );
        Ok(())
    }

    fn step(
        &mut self,
        node: &NodeName,
        step: ApplyStep,
        timeout: Duration,
    ) -> anyhow::Result<ApplyResponse> {
        let token = *self
            .tokens
            .get(node)
            .with_context(|| format!("{node} is unreachable"))?;
        self.request(node, &ApplyRequest::Step { token, step }, timeout)
    }

    fn request(
        &mut self,
        node: &NodeName,
        request: &ApplyRequest,
        timeout: Duration,
    ) -> anyhow::Result<ApplyResponse> {
        let started = Instant::now();
        let mut has_answered = false;
        while started.elapsed() < if has_answered { LEASE.get() } else { timeout } {
            self.renew_leases();
            match self.send_once(node, request)? {
                ApplyResponse::Refused(refusal) => bail!(NodeRefused(node.clone(), refusal)),
                ApplyResponse::NotReady => has_answered = true,
                ApplyResponse::NoResponse => {}
                response => return Ok(response),
            }
            pause()?;
        }
        // Forget the node, so that the rollback of the others does not wait for it again.
        if let Some(token) = self.tokens.remove(node) {
            // If only this request went unanswered, the node need not stay reserved for its lease.
            let step = ApplyStep::RollBack;
            let _ = self.send_once(node, &ApplyRequest::Step { token, step });
            bail!(
                "{node} has stopped answering. Check that systoled runs there, and that the node is reachable"
            );
        }
        ensure!(
            !has_answered,
            "{node} did not become ready; see the log of systoled there"
        );
        bail!(
            "{node} does not answer on any network link. Check that it is up, that its version has `systole \
             apply`, and that it encrypts its heartbeats (a `sealed` key in authkeys)"
        )
    }

    fn send_once(
        &self,
        node: &NodeName,
        request: &ApplyRequest,
    ) -> Result<ApplyResponse, ClientError> {
        // The local participant must stay reachable if its daemon does not come back.
        if *node == self.me && matches!(request, ApplyRequest::Step { .. }) {
            let Ok(stream) = UnixStream::connect(apply::socket(&self.paths.run_dir)) else {
                return Ok(ApplyResponse::Refused(ApplyRefusal::UnknownTransaction));
            };
            let response = local::send(&stream, request).and_then(|()| local::receive(&stream));
            return Ok(response.unwrap_or(ApplyResponse::NoResponse));
        }
        match ControlClient::of(self.paths).request(ApplyQuery {
            node: node.clone(),
            request: request.clone(),
        }) {
            Err(
                ClientError::NoDaemon { .. }
                | ClientError::Closed
                | ClientError::Timeout { .. }
                | ClientError::Io(_),
            ) => Ok(ApplyResponse::NoResponse),
            // An upgrade does not restart the daemon, and an earlier one accepts any participant.
            Ok(ApplyResponse::Begun { token }) if *node == self.me => {
                Ok(outdated::confirm_begin(&self.paths.run_dir, token))
            }
            response => response,
        }
    }
}

fn pause() -> anyhow::Result<()> {
    std::thread::sleep(POLL_INTERVAL);
    interrupt::check()
}

fn unexpected(node: &NodeName) -> anyhow::Error {
    anyhow::anyhow!("unexpected response from {node}; check that all nodes run the same version")
}
