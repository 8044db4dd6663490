//! Serves one connection of the control socket.

use super::ControlContext;
use crate::shared_observer::SharedObserver;
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;
use systole_config::{ResourceGroup, group_aliases, service_names};
use systole_drivers::lines;
use systole_drivers::requests::{CachedStatus, HeartRequest};
use systole_protocol::decision::GroupDecisions;
use systole_protocol::level::{LevelFaults, ProtectionLevel};
use systole_protocol::time::ms;
use systole_protocol::{
    ControlReply, ControlRequest, ControlResponse, HandsRequest, NodeFindings, REQUEST_MAX,
    RequestKind, parse_request, refused, resolve_group,
};
use systole_types::{ClusterRequest, ClusterResponse, MoveRequest};
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedWriteHalf, UCred};
use tokio::sync::mpsc::Sender;
use tokio::sync::{oneshot, watch};

/// If the heart process does not respond within this time, the cached status is returned.
const STATUS_WITHIN: Duration = Duration::from_secs(2);
/// A client that neither sends nor reads for this long is disconnected.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, thiserror::Error)]
#[error("unknown node {node}; the nodes are {known}")]
struct UnknownNodeError {
    node: systole_types::NodeName,
    known: String,
}

/// The state that all connections share.
#[derive(Debug, Clone)]
pub struct ConnectionContext {
    requests: Sender<HeartRequest>,
    cached_status: watch::Receiver<CachedStatus>,
    timeout: Duration,
    control: ControlContext,
}

impl ConnectionContext {
    /// Creates a context with the default timeout.
    pub fn new(
        requests: Sender<HeartRequest>,
        known: watch::Receiver<CachedStatus>,
    ) -> ConnectionContext {
        ConnectionContext {
            requests,
            cached_status: known,
            timeout: CLIENT_TIMEOUT,
            control: ControlContext::empty(),
        }
    }

    /// Sets the daemon state from which control requests are answered.
    pub fn with(self, control: ControlContext) -> ConnectionContext {
        ConnectionContext { control, ..self }
    }

    /// Completes a status from the heart process with the problems that this process has found and,
    /// if requested, the protection level.
    fn complete_status(&self, mut reply: ControlReply, with_level: bool) -> ControlResponse {
        let ClusterResponse::Status(status) = &mut reply.answer else {
            return ControlResponse::from_reply(reply);
        };
        status.safeguards.extend(self.control.fences.checks());

        self.control.data_figures.add_to(status);
        let mut found = NodeFindings::default();
        if let Some(observer) = self.control.observer.as_ref().map(SharedObserver::lock) {
            observer.complete(status);
            status.safeguards.extend(observer.safeguards());
            found = observer.findings();
        }
        let fences = self.control.fences.statuses();
        let mut level = None;
        let mut services = BTreeMap::new();
        if let Some(configuration) = self.control.configuration() {
            services = service_names(&configuration.groups);
            if with_level {
                let faults = LevelFaults::of(status, &found, &fences);
                level = ProtectionLevel::of(&configuration.safeguards(), faults);
            }
        }
        let protection = self
            .control
            .key_reloader
            .as_ref()
            .and_then(|proves| proves.protection());
        let version = Some(systole_protocol::VERSION.to_owned());
        let notes = self
            .control
            .readiness
            .as_ref()
            .map(|readiness| readiness.notes(status));
        ControlResponse {
            protection,
            notes,
            services,
            found,
            fences,
            level,
            version,
            ..ControlResponse::from_reply(reply)
        }
    }

    /// Resolves the group names in a request to keys, and a short node name to the full one.
    ///
    /// # Errors
    /// There is no such node.
    fn resolve_names(
        &self,
        mut request: ClusterRequest,
    ) -> Result<ClusterRequest, UnknownNodeError> {
        let Some(configuration) = self.control.configuration() else {
            return Ok(request);
        };

        if let ClusterRequest::Move { node, .. }
        | ClusterRequest::Drain { node, .. }
        | ClusterRequest::Force(MoveRequest::Move { node, .. }) = &mut request
        {
            let nodes = &configuration.core.nodes;
            let all: Vec<&str> = nodes.iter().map(|node| node.as_str()).collect();
            let known = systole_config::find_node(nodes, node.as_str());
            *node = known.cloned().ok_or_else(|| UnknownNodeError {
                node: node.clone(),
                known: all.join(", "),
            })?;
        }
        let groups = match &mut request {
            ClusterRequest::Move { group, .. }
            | ClusterRequest::Force(MoveRequest::Move { group, .. })
            | ClusterRequest::Outdate { group }
            | ClusterRequest::StopGroup { group }
            | ClusterRequest::StartGroup { group }
            | ClusterRequest::RestartGroup { group }
            | ClusterRequest::Cleanup { group: Some(group) } => std::slice::from_mut(group),
            ClusterRequest::Maintain { groups, .. } => groups,
            _ => &mut [],
        };
        let aliases = group_aliases(&configuration.groups);
        let keys: Vec<&str> = aliases.values().map(String::as_str).collect();
        groups
            .iter_mut()
            .for_each(|group| *group = resolve_group(group, &keys, &aliases));
        Ok(request)
    }

    /// Sets the client timeout.
    #[cfg(test)]
    pub fn with_timeout(self, timeout: Duration) -> ConnectionContext {
        ConnectionContext { timeout, ..self }
    }
}

/// Serves one client until it leaves.
///
/// # Errors
/// Fails if the connection breaks or the client times out.
pub async fn serve(stream: UnixStream, context: ConnectionContext) -> io::Result<()> {
    let peer = stream.peer_cred()?;
    let (reading, mut writing) = stream.into_split();
    let mut reading = BufReader::new(reading);
    let mut unfinished = Vec::new();
    loop {
        let line = tokio::time::timeout(
            context.timeout,
            lines::next(&mut reading, &mut unfinished, REQUEST_MAX),
        )
        .await?;
        let line = match line {
            Ok(Some(line)) => line,
            Ok(None) => return Ok(()),
            Err(error) => {
                let why =
                    format!("a request must be one line of at most {REQUEST_MAX} bytes: {error}");
                return write(
                    &mut writing,
                    &ControlResponse::from_reply(refused(why)),
                    &context,
                )
                .await;
            }
        };
        let response = match parse_request(&line) {
            Ok(request) => answer(request, &peer, &context, &writing).await,
            Err(reply) => Some(ControlResponse::from_reply(reply)),
        };
        let Some(response) = response else {
            return Ok(());
        };
        write(&mut writing, &response, &context).await?;
    }
}

/// Returns whether the client may make changes. The socket's mode also admits read-only users.
pub(super) fn may_act(peer: &UCred) -> bool {
    peer.uid() == 0 || peer.uid() == rustix::process::geteuid().as_raw()
}

/// Handles one request. Returns `None` if the client disconnects first.
async fn answer(
    request: ControlRequest,
    peer: &UCred,
    context: &ConnectionContext,
    client: &OwnedWriteHalf,
) -> Option<ControlResponse> {
    let done = |message: &str| {
        ControlResponse::from_reply(ControlReply {
            age_ms: 0,
            answer: ClusterResponse::Done {
                said: message.into(),
            },
        })
    };
    let refuse = |why| ControlResponse::from_reply(refused(why));
    let be_root = |to| {
        refuse(format!(
            "user {} has read-only access; {to}, run the command as root (sudo)",
            peer.uid()
        ))
    };
    let control = &context.control;
    Some(match request.wanted {
        RequestKind::Cluster(ClusterRequest::Status) => context.complete_status(
            reply(ClusterRequest::Status, peer, context, client).await?,
            request.level,
        ),
        RequestKind::Explain(_) => {
            let response = context.complete_status(
                reply(ClusterRequest::Status, peer, context, client).await?,
                request.level,
            );
            let mut decisions = control.decisions.as_ref().map(|decisions| decisions.all());
            if !may_act(peer) {
                decisions
                    .iter_mut()
                    .flatten()
                    .for_each(GroupDecisions::hide_arguments);
            }
            let mut aliases = BTreeMap::new();
            let mut names = BTreeMap::new();
            if let Some(configuration) = control.configuration() {
                aliases = group_aliases(&configuration.groups);
                names = configured_names(&configuration.groups);
            }
            ControlResponse {
                decisions,
                incidents: control.incidents.as_ref().map(|log| log.borrow().clone()),
                certificates: control
                    .observer
                    .iter()
                    .flat_map(|observer| observer.lock().certificates())
                    .collect(),
                group_aliases: aliases,
                names,
                ..response
            }
        }
        RequestKind::Want(HandsRequest::History) => {
            let answer = reply(ClusterRequest::Status, peer, context, client)
                .await?
                .answer;
            let nodes = if let ClusterResponse::Status(status) = answer {
                status.nodes
            } else {
                Vec::new()
            };
            ControlResponse {
                history: Some(control.peer_exchange.as_ref()?.histories(&nodes).await),
                ..done("told")
            }
        }
        RequestKind::Want(HandsRequest::HistoryRevision) => done(
            &control
                .peer_exchange
                .as_ref()?
                .history_revision()
                .to_string(),
        ),
        RequestKind::Want(HandsRequest::OwnerPolled) => {
            control.readiness.as_ref()?.routes.owner_polls.record();
            done("recorded")
        }
        RequestKind::Want(HandsRequest::Probes) => ControlResponse {
            probes: Some(control.observer.as_ref()?.lock().probed()),
            ..done("told")
        },
        // Lines of haresources may hold secrets.
        RequestKind::Compare(_) if !may_act(peer) => be_root("to compare configurations"),
        _ if !may_act(peer) => be_root("to make changes"),
        RequestKind::Compare(_) => ControlResponse {
            compared: Some(control.peer_exchange.as_ref()?.fetch_configurations().await),
            ..done("compared")
        },
        RequestKind::Want(HandsRequest::Reload) => {
            let reloaded = control
                .reloader
                .as_ref()?
                .reload(control.changes.as_ref()?, requester(peer));
            match reloaded.await {
                Ok(outcome) => {
                    // Its failure is a finding.
                    let _ = control.page.as_ref()?.reconcile().await;
                    ControlResponse {
                        reload: Some(outcome),
                        ..done("read")
                    }
                }
                Err(why) => refuse(why.to_string()),
            }
        }
        RequestKind::AwaitChange(goal) => {
            let me = &control.reloader.as_ref()?.me;
            let reached = control.changes.as_ref()?.reach(goal, me);
            match while_connected(reached, client).await? {
                Ok(()) => done("reached"),
                Err(why) => refuse(why.to_string()),
            }
        }
        RequestKind::Drill(report) => {
            control.readiness.as_ref()?.report_drill(report);
            done("recorded")
        }
        RequestKind::Release(words) => {
            control.changes.as_ref()?.release(words);
            done("released")
        }
        RequestKind::Want(HandsRequest::Reports) => ControlResponse {
            reports: Some(control.peer_exchange.as_ref()?.reports().await),
            ..done("collected")
        },
        RequestKind::Want(HandsRequest::TestNotification) => ControlResponse {
            notified: Some(control.recipients.as_ref()?.test().await),
            ..done("tried")
        },
        RequestKind::Apply { node, request } => ControlResponse {
            apply: Some(control.apply.as_ref()?.request(node, &request).await),
            ..done("relayed")
        },
        RequestKind::Want(HandsRequest::Keys) => {
            match (
                control.key_reloader.as_ref()?.reload().await,
                control.page.as_ref()?.reconcile().await,
            ) {
                (Ok(message), Ok(_)) => done(&message),
                (Ok(message), Err(why)) => {
                    done(&format!("{message}; cannot serve the status page: {why}"))
                }
                (Err(why), _) => refuse(why.to_string()),
            }
        }
        RequestKind::Cluster(ask) => match context.resolve_names(ask) {
            Ok(ask) => ControlResponse::from_reply(reply(ask, peer, context, client).await?),
            Err(why) => refuse(why.to_string()),
        },
    })
}

/// Returns the `name=` of each group that has one, by key.
fn configured_names(groups: &[ResourceGroup]) -> BTreeMap<String, String> {
    groups
        .iter()
        .filter_map(|group| Some((group.key.clone(), group.name.clone()?)))
        .collect()
}

/// Names a client for the log.
fn requester(peer: &UCred) -> String {
    match peer.pid() {
        Some(pid) => format!("user {}, process {pid}", peer.uid()),
        None => format!("user {}", peer.uid()),
    }
}

/// Forwards a request to the heart process. Returns `None` if the client disconnects first.
async fn reply(
    request: ClusterRequest,
    peer: &UCred,
    context: &ConnectionContext,
    client: &OwnedWriteHalf,
) -> Option<ControlReply> {
    let who = requester(peer);
    let status = request == ClusterRequest::Status;
    let (sender, answer) = oneshot::channel();
    if context
        .requests
        .try_send(HeartRequest {
            request,
            who,
            reply: sender,
        })
        .is_err()
    {
        return Some(refused("too many requests at once; try again".into()));
    }
    if status {
        Some(status_within(answer, context).await)
    } else {
        done(answer, client).await
    }
}

async fn status_within(
    answer: oneshot::Receiver<ClusterResponse>,
    context: &ConnectionContext,
) -> ControlReply {
    match tokio::time::timeout(STATUS_WITHIN, answer).await {
        Ok(Ok(answer)) => ControlReply { age_ms: 0, answer },
        _ => match &*context.cached_status.borrow() {
            Some((at, status)) => {
                let age_ms = ms(at.elapsed());
                ControlReply {
                    age_ms,
                    answer: ClusterResponse::Status(status.clone()),
                }
            }
            // A non-zero age lets the client distinguish this timeout from a refusal.
            None => {
                let why = "the main process of systoled does not answer; see its log".into();
                ControlReply {
                    age_ms: ms(STATUS_WITHIN),
                    ..refused(why)
                }
            }
        },
    }
}

/// Waits for an action to finish, for as long as the client stays connected.
async fn done(
    answer: oneshot::Receiver<ClusterResponse>,
    client: &OwnedWriteHalf,
) -> Option<ControlReply> {
    Some(match while_connected(answer, client).await? {
        Ok(answer) => ControlReply { age_ms: 0, answer },
        Err(_) => refused(
            "systoled exited before the request was completed; its log shows how far it got".into(),
        ),
    })
}

/// Awaits `work`. Returns `None` if the client disconnects first.
async fn while_connected<T>(work: impl Future<Output = T>, client: &OwnedWriteHalf) -> Option<T> {
    let mut work = std::pin::pin!(work);
    loop {
        if let Ok(result) = tokio::time::timeout(Duration::from_secs(1), &mut work).await {
            return Some(result);
        }

        // A client may close its writing side and still read; only one that closed both is gone.
        let ready = client.ready(tokio::io::Interest::WRITABLE).await;
        if ready.is_ok_and(|ready| ready.is_write_closed()) {
            return None;
        }
    }
}

async fn write(
    writing: &mut OwnedWriteHalf,
    response: &ControlResponse,
    context: &ConnectionContext,
) -> io::Result<()> {
    let mut line = serde_json::to_vec(response)?;
    line.push(b'\n');
    tokio::time::timeout(context.timeout, writing.write_all(&line)).await?
}
