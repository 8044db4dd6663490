//! Generates core inputs from fuzz bytes. Names, generations, sequence numbers and claims are
//! usually plausible, but not always.

use super::clusters::{GENERATIONS, KEYS, LINKS, NAMES, PINGS, name, uuid};
use super::invariants::OutputChecker;
use super::votes::{node_index, store_head, vote};
use super::{moves, replicas};
use arbitrary::{Result, Unstructured};
use systole_core::Cluster;
use systole_types::message::LegacyGroupSet;
use systole_types::overrides::{Override, OverrideEntry, OverrideSet};
use systole_types::vote::QuorumRecord;
use systole_types::{
    AddressPlacement, ArpProbeResult, Beat, Claim, ClaimState, ClusterRequest, EntryOrigin,
    ExternalHost, Fitness, Generation, GroupCondition, GroupId, GroupSelection, HostCheckResult,
    HostProbeChange, HostProbeProtocol, Input, JobId, JobOutcome, LeaderState, LinkName,
    MaintenanceRecord, Message, MessageBody, MoveRequest, NeighbourReport, NeighbourResult,
    NetworkResponse, NodeName, NodeState, PeerAck, PowerSignal, RejectReason, RequestId,
    RestartWait, Sequence, Uuid,
};

type Bytes<'a, 'b> = &'a mut Unstructured<'b>;

/// Words that Heartbeat puts into `info`, and some that it does not.
const INFOS: [&str; 8] = [
    "me",
    "other",
    "done",
    "shutdown",
    "standby",
    "req_our_resources",
    "",
    "\u{fc}\u{2028}",
];
const HOLDS: [LegacyGroupSet; 4] = [
    LegacyGroupSet::None,
    LegacyGroupSet::Local,
    LegacyGroupSet::Foreign,
    LegacyGroupSet::All,
];

/// Generates the next input.
pub fn input(
    bytes: Bytes<'_, '_>,
    cluster: &Cluster,
    checker: &mut OutputChecker,
) -> Result<Input> {
    Ok(match bytes.int_in_range(0..=17)? {
        16 | 17 => replicas::input(bytes, checker)?,
        0..=7 => Input::Received {
            link: link(bytes)?,
            message: message(bytes, cluster, checker)?,
        },
        8 => Input::LinkChanged {
            link: link(bytes)?,
            open: bytes.arbitrary()?,
            why: info(bytes)?,
        },
        9 => Input::CarrierChanged {
            interface: link(bytes)?.0.as_ref().to_owned(),
            carrier: bytes.arbitrary()?,
        },
        10 if bytes.ratio(3, 4)? => moves::input(bytes, checker)?,
        10 => Input::Pinged {
            node: name(bytes.choose(&PINGS)?),
        },
        11 => hands(bytes)?,
        12 | 13 => job_done(bytes, checker)?,
        14 => {
            checker.next_request += 1;
            Input::Requested {
                id: RequestId(checker.next_request),
                request: request(bytes)?,
            }
        }
        _ if bytes.ratio(1, 4)? => Input::AddressesExpired,
        _ if bytes.ratio(1, 4)? => Input::Refused {
            link: link(bytes)?,
            node: name(bytes.choose(&NAMES)?),
            why: *bytes.choose(&[RejectReason::Key, RejectReason::Version])?,
            placed: bytes.arbitrary()?,
        },
        _ if bytes.ratio(1, 6)? => Input::Unreachable { link: link(bytes)? },
        _ if bytes.ratio(1, 3)? => external_signal(bytes)?,
        _ if bytes.ratio(1, 3)? => Input::Reply(NetworkResponse::Probed {
            group: group(bytes)?,
            result: arp_result(bytes)?,
        }),
        _ if bytes.ratio(1, 6)? => {
            let interfaces = vec![(link(bytes)?.0.as_ref().to_owned(), bytes.arbitrary()?)];
            let lacks = if bytes.ratio(1, 2)? {
                Some(info(bytes)?)
            } else {
                None
            };
            Input::Placed {
                group: group(bytes)?,
                placement: AddressPlacement { interfaces, lacks },
            }
        }
        _ if bytes.ratio(1, 6)? => {
            let lead = *bytes.choose(&[
                LeaderState::Here,
                LeaderState::NotHere,
                LeaderState::Unclear,
            ])?;
            Input::LeaderChecked {
                group: group(bytes)?,
                lead,
                said: info(bytes)?,
            }
        }
        _ if bytes.ratio(1, 3)? => {
            let failures = systole_types::node_check::CheckFailures {
                needs: bytes.int_in_range(0..=1)?,
                prefers: bytes.int_in_range(0..=2)?,
                weight: None,
            };
            Input::NodeChecked {
                group: group(bytes)?,
                failures,
                reason: info(bytes)?,
            }
        }
        _ => Input::Stalled {
            for_ms: *bytes.choose(&[0, 1, 100, 250, 2_000, 60_000, u64::MAX])?,
        },
    })
}

/// Generates an input from a link's power signal, a probe or the witness store.
fn external_signal(bytes: Bytes<'_, '_>) -> Result<Input> {
    Ok(match bytes.int_in_range(0..=5)? {
        5 => Input::RuleWritten {
            agreed: QuorumRecord {
                number: bytes.int_in_range(0..=8)?,
                store: None,
                spares: node_index(bytes)?,
            },
        },
        4 => {
            let found = (
                store_head(bytes)?,
                *bytes.choose(&[
                    EntryOrigin::ThisRequest,
                    EntryOrigin::Against,
                    EntryOrigin::Otherwise,
                ])?,
            );
            Input::Reply(NetworkResponse::Store {
                answer: if bytes.ratio(7, 8)? {
                    Ok(found)
                } else {
                    Err(info(bytes)?)
                },
            })
        }
        3 => Input::Reply(NetworkResponse::HostProbe {
            node: Some(node(bytes)?.1),
            echo: *bytes.choose(&[
                HostProbeChange::Missing,
                HostProbeChange::Answers(HostProbeProtocol::Icmp),
            ])?,
        }),
        0 => Input::Power {
            link: link(bytes)?,
            power: *bytes.choose(&[PowerSignal::On, PowerSignal::Lost, PowerSignal::Unreported])?,
        },
        1 => {
            let none = HostCheckResult::None {
                witnessed: bytes.arbitrary()?,
            };
            Input::Reply(NetworkResponse::HostChecked {
                node: node(bytes)?.1,
                result: *bytes.choose(&[none, HostCheckResult::Beats, HostCheckResult::Unknown])?,
            })
        }
        _ => {
            let host = |id| {
                Ok(ExternalHost {
                    id,
                    address: info(bytes)?,
                    router: id == 1,
                    answers: bytes.arbitrary()?,
                })
            };
            let hosts = (1..4).map(host).collect::<Result<_>>()?;
            Input::Reply(NetworkResponse::Outside {
                interface: LINKS[0].to_owned(),
                hosts,
            })
        }
    })
}

fn arp_result(bytes: Bytes<'_, '_>) -> Result<ArpProbeResult> {
    Ok(match bytes.int_in_range(0..=3)? {
        0 | 1 => ArpProbeResult::Silent,
        2 => ArpProbeResult::Answered {
            address: "192.0.2.1".into(),
            by: info(bytes)?,
            serves: bytes.arbitrary()?,
        },
        _ => ArpProbeResult::Useless { why: info(bytes)? },
    })
}

fn hands(bytes: Bytes<'_, '_>) -> Result<Input> {
    if bytes.ratio(1, 4)? {
        return Ok(Input::HandsDown);
    }
    let lasts = GroupCondition::Lasts { for_s: 5 };
    let conditions = [
        GroupCondition::Stopped,
        GroupCondition::Stopped,
        GroupCondition::Partial,
        GroupCondition::Running,
        lasts,
        GroupCondition::Changed { for_s: Some(5) },
    ];
    let mut found = Vec::new();
    for key in KEYS {
        if bytes.ratio(7, 8)? {
            found.push((GroupId::of_key(key), *bytes.choose(&conditions)?));
        }
    }
    Ok(Input::HandsUp { found })
}

fn job_done(bytes: Bytes<'_, '_>, checker: &OutputChecker) -> Result<Input> {
    let known: Vec<(JobId, GroupId)> = checker
        .jobs
        .iter()
        .map(|(group, job)| (job.id, *group))
        .collect();
    let (id, group) = match known.is_empty() || bytes.ratio(1, 8)? {
        true => (JobId(bytes.int_in_range(0..=9)?), group(bytes)?),
        false => *bytes.choose(&known)?,
    };
    let outcome = match bytes.int_in_range(0..=7)? {
        0..=2 => JobOutcome::Done,
        3 => JobOutcome::NotHandedOver {
            why: "late".to_owned(),
        },
        4 => JobOutcome::Failed { why: info(bytes)? },
        5 => JobOutcome::Stuck { why: info(bytes)? },
        6 => JobOutcome::Cancelled,
        _ => JobOutcome::Found(*bytes.choose(&[
            GroupCondition::Stopped,
            GroupCondition::Partial,
            GroupCondition::Running,
        ])?),
    };
    Ok(Input::JobDone { id, group, outcome })
}

fn request(bytes: Bytes<'_, '_>) -> Result<ClusterRequest> {
    let which = *bytes.choose(&[
        GroupSelection::All,
        GroupSelection::Local,
        GroupSelection::Foreign,
        GroupSelection::Failback,
    ])?;
    let key = || {
        KEYS.iter()
            .chain(&["web"])
            .map(|key| (*key).to_owned())
            .collect::<Vec<_>>()
    };
    Ok(match bytes.int_in_range(0..=15)? {
        12 => ClusterRequest::Drain {
            node: node(bytes)?.1,
            on: bytes.arbitrary()?,
        },
        13 => ClusterRequest::StopGroup {
            group: bytes.choose(&key())?.clone(),
        },
        14 => ClusterRequest::StartGroup {
            group: bytes.choose(&key())?.clone(),
        },
        15 => ClusterRequest::RestartGroup {
            group: bytes.choose(&key())?.clone(),
        },
        10 => ClusterRequest::AcceptLoss,
        11 => ClusterRequest::Outdate {
            group: bytes.choose(&key())?.clone(),
        },
        8 => ClusterRequest::Maintain {
            groups: if bytes.ratio(1, 2)? {
                Vec::new()
            } else {
                vec![bytes.choose(&key())?.clone()]
            },
            for_ms: *bytes.choose(&[None, Some(0), Some(5000), Some(u64::MAX)])?,
            why: info(bytes)?,
        },
        9 => ClusterRequest::EndMaintenance,
        7 => ClusterRequest::Restart {
            within_ms: *bytes.choose(&[None, Some(0), Some(5000), Some(u64::MAX)])?,
        },
        0 => ClusterRequest::Standby { which },
        1 => bytes
            .choose(&[
                ClusterRequest::Force(MoveRequest::Standby { which }),
                ClusterRequest::Force(MoveRequest::Takeover { which }),
                ClusterRequest::Evacuate,
            ])?
            .clone(),
        2 => ClusterRequest::Takeover { which },
        3 => ClusterRequest::TakeoverNow,
        4 => ClusterRequest::Move {
            group: bytes.choose(&key())?.clone(),
            node: node(bytes)?.1,
        },
        5 => ClusterRequest::Cleanup {
            group: if bytes.ratio(1, 2)? {
                None
            } else {
                Some(bytes.choose(&key())?.clone())
            },
        },
        // Keep shutdowns rare, because little happens after one.
        _ if bytes.ratio(1, 3)? => ClusterRequest::Shutdown,
        _ => ClusterRequest::Status,
    })
}

fn message(
    bytes: Bytes<'_, '_>,
    cluster: &Cluster,
    checker: &mut OutputChecker,
) -> Result<Message> {
    let (index, from) = node(bytes)?;
    let uuid = match bytes.int_in_range(0..=7)? {
        0..=5 => Some(uuid(index)),
        6 => None,
        _ => Some(*bytes.choose(&[Uuid([0; 16]), Uuid([99; 16])])?),
    };
    let to = if bytes.ratio(3, 4)? {
        None
    } else {
        Some(node(bytes)?.1)
    };
    let body = body(bytes, cluster, checker)?;
    let numbered = !matches!(
        body,
        MessageBody::Ack { .. } | MessageBody::Rexmit { .. } | MessageBody::RexmitRefused { .. }
    );
    let generation = match bytes.int_in_range(0..=7)? {
        0..=4 => Some(Generation(GENERATIONS[2] + index as u64)),
        5 => Some(Generation(GENERATIONS[2] + 10 + bytes.int_in_range(0..=2)?)),
        6 => Some(Generation(*bytes.choose(&GENERATIONS)?)),
        _ => None,
    };
    let sequence = if numbered {
        number(bytes, &mut checker.last_sequences[index])?
    } else {
        None
    };
    Ok(Message {
        from,
        uuid,
        to,
        to_uuid: None,
        generation,
        sequence: sequence.map(Sequence),
        body,
    })
}

/// Generates a peer's sequence number: usually the next, sometimes a gap, a repeat or an extreme
/// value.
fn number(bytes: Bytes<'_, '_>, last: &mut u64) -> Result<Option<u64>> {
    Ok(Some(match bytes.int_in_range(0..=11)? {
        0..=5 => {
            *last = last.wrapping_add(1);
            *last
        }
        6 | 7 => {
            *last = last.wrapping_add(bytes.int_in_range(2..=30)?);
            *last
        }
        8 => last.saturating_sub(bytes.int_in_range(0..=30)?),
        9 => {
            *last = *bytes.choose(&[1, 300, 10_000, u64::MAX - 20])?;
            *last
        }
        10 => *bytes.choose(&[0, 1, u64::MAX])?,
        _ => return Ok(None),
    }))
}

fn body(bytes: Bytes<'_, '_>, cluster: &Cluster, checker: &OutputChecker) -> Result<MessageBody> {
    let hold = *bytes.choose(&HOLDS)?;
    Ok(match bytes.int_in_range(0..=23)? {
        0..=8 => status(bytes, cluster, checker)?,
        9 | 10 => MessageBody::Ack {
            sequence: own_sequence(bytes, cluster)?,
        },
        11 => MessageBody::Rexmit {
            first: own_sequence(bytes, cluster)?,
            last: own_sequence(bytes, cluster)?,
        },
        12 => MessageBody::RexmitRefused {
            first: Sequence(bytes.int_in_range(0..=40)?),
            info: info(bytes)?,
        },
        13 => MessageBody::ReqNodes,
        14 => MessageBody::RepNodes {
            nodes: vec![node(bytes)?.1],
            deleted: Vec::new(),
        },
        15 => MessageBody::Starting,
        16 | 17 => MessageBody::Resource {
            hold,
            full: bytes.arbitrary()?,
            stable: bytes.arbitrary()?,
            info: if bytes.ratio(1, 2)? {
                Some(info(bytes)?)
            } else {
                None
            },
        },
        18 => MessageBody::AskResources {
            hold,
            info: info(bytes)?,
        },
        19 => MessageBody::Takeover { hold },
        20 => MessageBody::ShutDone,
        21 => legacy(bytes)?,
        22 => ipfail(bytes)?,
        _ => MessageBody::Other {
            kind: "hello".to_owned(),
        },
    })
}

fn legacy(bytes: Bytes<'_, '_>) -> Result<MessageBody> {
    let key = (*bytes.choose(&KEYS)?).to_owned();
    Ok(match bytes.int_in_range(0..=2)? {
        0 => MessageBody::IpRequest { key },
        1 => MessageBody::IpRequestReply {
            key,
            we_own: bytes.arbitrary()?,
            ok: bytes.arbitrary()?,
        },
        _ => MessageBody::Stonith {
            node: name(bytes.choose(&NAMES)?).into(),
            result: "OK".to_owned(),
        },
    })
}

fn ipfail(bytes: Bytes<'_, '_>) -> Result<MessageBody> {
    let client = if bytes.ratio(7, 8)? {
        "ipfail".to_owned()
    } else {
        info(bytes)?
    };
    Ok(match bytes.int_in_range(0..=4)? {
        0 => MessageBody::QueryClient {
            client,
            asker: info(bytes)?,
        },
        1 => MessageBody::RespondClient {
            client,
            asker: info(bytes)?,
            online: bytes.arbitrary()?,
        },
        2 => MessageBody::PingCount {
            count: *bytes.choose(&[0, 1, 2, u64::MAX])?,
        },
        3 => MessageBody::YouAreDead,
        _ => MessageBody::AbortGiveup,
    })
}

fn status(bytes: Bytes<'_, '_>, cluster: &Cluster, checker: &OutputChecker) -> Result<MessageBody> {
    use NodeState::{Active, Dead, Init, Ping, Up};
    let beat = if bytes.ratio(3, 4)? {
        Some(std::sync::Arc::new(beat(bytes, cluster, checker)?))
    } else {
        None
    };
    Ok(MessageBody::Status {
        state: *bytes.choose(&[Active, Up, Init, Dead, Ping])?,
        deadtime_ms: *bytes.choose(&[Some(1_000), None, Some(0), Some(u64::MAX)])?,
        flow_control: bytes.arbitrary()?,
        beat,
    })
}

fn beat(bytes: Bytes<'_, '_>, cluster: &Cluster, checker: &OutputChecker) -> Result<Beat> {
    let mut acks = Vec::new();
    if bytes.ratio(7, 8)? {
        let generation = match bytes.ratio(7, 8)? {
            true => cluster.generation(),
            false => Generation(*bytes.choose(&GENERATIONS)?),
        };
        acks.push(PeerAck {
            node: name(NAMES[0]),
            generation,
            sequence: own_sequence(bytes, cluster)?,
        });
    }
    if bytes.ratio(1, 4)? {
        acks.push(PeerAck {
            node: name(NAMES[2]),
            generation: Generation(GENERATIONS[2]),
            sequence: Sequence(7),
        });
    }
    let mut claims = Vec::new();
    for key in KEYS {
        if bytes.ratio(7, 8)? {
            claims.push(claim(bytes, key)?);
        }
    }
    Ok(Beat {
        version: if bytes.ratio(7, 8)? { 1 } else { 2 },
        configuration: if bytes.ratio(7, 8)? { 0x1234_5678 } else { 0 },
        stalled_ms: *bytes.choose(&[0, 0, 0, 3_000, u32::MAX])?,
        leaving: bytes.ratio(1, 8)?,
        back_within_ms: *bytes.choose(&[None, None, None, Some(0), Some(5000), Some(u32::MAX)])?,
        waits: if bytes.ratio(3, 4)? {
            vec![]
        } else {
            vec![RestartWait {
                node: name(NAMES[0]),
                for_ms: 30_000,
            }]
        },
        pings: *bytes.choose(&[None, None, Some(0), Some(1), Some(2), Some(u16::MAX)])?,
        neighbours: if bytes.ratio(3, 4)? {
            None
        } else {
            Some(neighbour_report(bytes)?)
        },
        maintenance: if bytes.ratio(7, 8)? {
            None
        } else {
            Some(maintenance_record(bytes)?)
        },
        vote: if bytes.ratio(1, 4)? {
            None
        } else {
            Some(vote(bytes)?)
        },
        grants: replicas::announcements(bytes)?,
        replicas: replicas::reports(bytes)?,
        checks: Vec::new(),
        readiness: moves::readiness_report(bytes)?,
        moves: moves::reports(bytes, checker)?,
        overrides: overrides(bytes)?,
        acks,
        claims,
    })
}

fn neighbour_report(bytes: Bytes<'_, '_>) -> Result<NeighbourReport> {
    let seen = (1..4)
        .map(|id| {
            Ok(NeighbourResult {
                id,
                answers: bytes.arbitrary()?,
            })
        })
        .collect::<Result<_>>()?;
    Ok(NeighbourReport {
        misses: bytes.arbitrary()?,
        seen,
    })
}

fn maintenance_record(bytes: Bytes<'_, '_>) -> Result<MaintenanceRecord> {
    Ok(MaintenanceRecord {
        number: *bytes.choose(&[0, 1, 64, 129, u64::MAX])?,
        left_ms: *bytes.choose(&[0, 5000, 3_600_000, u32::MAX])?,
        echo_ms: *bytes.choose(&[0, 5000, u32::MAX])?,
        groups: if bytes.ratio(1, 2)? {
            Vec::new()
        } else {
            vec![group(bytes)?]
        },
        why: info(bytes)?,
    })
}

fn claim(bytes: Bytes<'_, '_>, key: &str) -> Result<Claim> {
    use ClaimState::{Blocked, Idle, Running, Starting, Stopping, Want};
    let fitnesses = [
        Fitness::Fit,
        Fitness::Fit,
        Fitness::NoCarrier,
        Fitness::Failed,
        Fitness::Unable,
    ];
    Ok(Claim {
        group: GroupId::of_key(key),
        state: *bytes.choose(&[Idle, Running, Want, Starting, Stopping, Blocked])?,
        epoch: *bytes.choose(&[0, 1, 2, 3, u64::MAX - 1, u64::MAX])?,
        fitness: *bytes.choose(&fitnesses)?,
        to: if bytes.ratio(3, 4)? {
            None
        } else {
            Some(node(bytes)?.1)
        },
    })
}

/// Generates a sequence number at or near this node's latest.
fn own_sequence(bytes: Bytes<'_, '_>, cluster: &Cluster) -> Result<Sequence> {
    let newest = cluster.newest_beat().0;
    Ok(Sequence(match bytes.int_in_range(0..=7)? {
        0..=3 => newest,
        4 => newest.saturating_sub(bytes.int_in_range(0..=60)?),
        5 => newest.saturating_add(bytes.int_in_range(1..=3)?),
        _ => *bytes.choose(&[0, 1, u64::MAX])?,
    }))
}

/// Picks a node, favouring the first peer so that two-node runs reach deep states.
fn node(bytes: Bytes<'_, '_>) -> Result<(usize, NodeName)> {
    let index = *bytes.choose(&[1, 1, 1, 2, 2, 3, 0, 4])?;
    Ok((index, name(NAMES[index])))
}

fn link(bytes: Bytes<'_, '_>) -> Result<LinkName> {
    Ok(LinkName(
        (*bytes.choose(&[LINKS[0], LINKS[0], LINKS[1], "eth7"])?).into(),
    ))
}

fn group(bytes: Bytes<'_, '_>) -> Result<GroupId> {
    Ok(GroupId::of_key(bytes.choose(&KEYS)?))
}

fn info(bytes: Bytes<'_, '_>) -> Result<String> {
    Ok((*bytes.choose(&INFOS)?).to_owned())
}

fn overrides(bytes: Bytes) -> Result<OverrideSet> {
    let mut set = OverrideSet::default();
    let subject = match bytes.int_in_range(0..=15)? {
        14 => Override::Drain(node(bytes)?.1),
        15 => Override::Stop(GroupId::of_key(bytes.choose(&KEYS)?)),
        _ => return Ok(set),
    };
    set.insert(OverrideEntry {
        subject,
        version: *bytes.choose(&[0, 1, 2, u32::MAX])?,
        on: bytes.arbitrary()?,
    });
    Ok(set)
}
