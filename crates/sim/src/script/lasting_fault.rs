//! Lasting faults of links, nodes, agents and the witness. See actions.rs for their effects.

use systole_config::service_options::node_check::NodeCheckKind;

/// A fault with a start and an end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LastingFault {
    /// All links lose frames.
    Loss { per_mille: u64 },
    /// LANs deliver some frames twice.
    Duplicate { per_mille: u64 },
    /// All links corrupt some frames.
    Corrupt { per_mille: u64 },
    /// Serial links insert and drop bytes.
    Noise { per_mille: u64 },
    /// LANs delay each frame by up to this long.
    Delay { ms: u64 },
    /// One link drops all traffic, but keeps its carrier.
    Silent { link: usize },
    /// A node is cut off from all others.
    Alone { node: usize },
    /// A firewall drops all heartbeats from and to a node, and nothing else.
    Filtered { node: usize },
    /// A firewall drops the heartbeats from one node to another, and nothing else.
    FilteredTo { from: usize, to: usize },
    /// All traffic from one node to another is dropped.
    OneWay { from: usize, to: usize },
    /// Traffic from one node to another is dropped on one link.
    OneWayOn { from: usize, to: usize, link: usize },
    /// Two nodes are partitioned from each other.
    Pair { one: usize, other: usize },
    /// A cable is unplugged.
    Carrier { node: usize, link: usize },
    /// A switch port drops all traffic, but keeps its carrier.
    Port { node: usize, link: usize },
    /// The router answers nobody.
    Router,
    /// A group's agent or service is faulty on one node.
    Agent {
        misdeed: SimAgentFault,
        node: usize,
        group: usize,
    },
    /// Some frames come very much later than others.
    Tail { per_mille: u64 },
    /// Some frames arrive one to three keepalives late.
    Reorder { per_mille: u64 },
    /// A link alternates between working and losing everything (Gilbert-Elliott).
    Bursts { link: usize },
    /// A link loses and regains its carrier with this period.
    Flapping { node: usize, link: usize, ms: u64 },
    /// The heart process gets the CPU only briefly.
    Starved { node: usize },
    /// The heart process is busy with junk traffic most of the time, in short bursts.
    Flood { node: usize },
    /// Another host sends heartbeats with this node's name and a different UUID.
    Clone { node: usize },
    /// Memory is short: the heart process stalls on paging, and the kernel occasionally kills a
    /// daemon process.
    OutOfMemory { node: usize },
    /// A ping node stops answering all nodes, or only the node `by`, while heartbeats still pass.
    Unanswered { host: usize, by: Option<usize> },
    /// The application of a group has no leader.
    Leaderless { group: usize },
    /// On this node, the group's application does not answer when asked whether it is the leader.
    Mute { node: usize, group: usize },
    /// A `needs=` or `prefers=` check fails on a node.
    CheckFails {
        node: usize,
        group: usize,
        kind: NodeCheckKind,
    },
    /// The hands process cannot fork.
    ForkFails { node: usize },
    /// The node's disk is full, so all writes fail.
    DiskFull { node: usize },
    /// Nothing can be read or written.
    DiskUnreadable { node: usize },
    /// Writes hang, and the daemon cannot start.
    DiskHangs { node: usize },
    /// The witness is faulty.
    Witness(SimWitnessFault),
    /// The fence device that powers off `node` is broken.
    Fence { node: usize, fault: SimFenceFault },
    /// The node's key differs from that of its peers.
    WrongKey { node: usize },
}

/// A fault of the witness.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SimWitnessFault {
    /// No node reaches the witness.
    Down,
    /// One node cannot reach the witness.
    CutFrom { node: usize },
    /// Messages to and from the witness are each delayed by up to `ms`.
    Slow { ms: u64 },
    /// Half of the responses are lost, although their requests took effect.
    Mute,
    /// The witness's disk is full.
    Full,
    /// The store lets both nodes create the same entry.
    NotAtomic,
    /// The second node works on a copy of the store, as behind a caching mount.
    Cached,
    /// The store is backed up when the fault starts, and restored when it ends.
    Restored,
    /// A store accepts writes and does not keep them.
    LosesWrites,
    /// Another cluster with the same node names uses the store, and renews a lease in it.
    Shared,
}

/// A fault of a fence device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SimFenceFault {
    /// The device does not answer.
    Down,
    /// The fence device powers off a machine outside the cluster, and has therefore failed
    /// `systole fence test`.
    WrongPlug,
}

/// A fault of an agent or its service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SimAgentFault {
    /// Every start fails.
    StartFails,
    /// Every stop fails.
    StopFails,
    /// Agents hang until their timeout.
    Hangs,
    /// Agents take most of their timeout.
    Slow,
    /// Each job takes 1.5 s, and even an urgent stop removes the address only at its end.
    Overloaded,
    /// The start reports success and adds the address, but the service does not run.
    StartLies,
    /// The agent reports a running service as stopped. The address is still detected.
    StatusLies,
    /// The agent dies during its job, which is then cancelled.
    Dies,
    /// The service crashes at once, and again after each start.
    ServiceDies,
    /// The service hangs at once, and again after each start.
    ServiceHangs,
    /// The disk of the group's volume detaches.
    DiskDetaches,
    /// The service runs, and its port refuses clients.
    PortRefuses,
    /// The clients' network, which carries no heartbeats, does not reach this node.
    Unreachable,
    /// Somebody has started the service by hand.
    Stray,
    /// Every start fails, and the preflight check predicts that.
    PreflightFails,
    /// The preparation of a move fails.
    PrepareFails,
    /// The preparation of a move takes half a minute.
    PrepareSlow,
    /// The preparation of a move reports nothing.
    PrepareHangs,
    /// The last data of a voluntary stop do not reach the target.
    HandOverFails,
    /// The verification of a move reports nothing.
    VerifyHangs,
    /// The service answers on the node itself, but a firewall drops the probes that verify a move.
    Firewalled,
    /// The node's replies to probe requests are lost.
    ProbesLost,
    /// Every other reply of the node to a probe request comes too late.
    ProbesLate,
    /// For the first seconds after a move, the node reports that a working port is silent.
    ProbesLie,
    /// The node's firewall drops the probes of the witness, but not those of its peer.
    AdmitsOnlyPeer,
    /// The witness's replies to the node's probe requests are lost.
    WitnessProbesLost,
    /// Every other reply of the witness to the node comes too late.
    WitnessProbesLate,
    /// For the first seconds after a move to the node, the witness reports that a working port is silent.
    WitnessProbesLie,
}
