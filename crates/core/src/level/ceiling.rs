//! Protection levels 2 to 4: whether the cluster survives a partition, and whether its data is safe.

use super::{Evidence, GroupSafeguards, Limit, Safeguards, Storage};

/// The limit of a cluster in which no single fault causes a split brain.
pub fn ceiling(safeguards: &Safeguards, evidence: &Evidence) -> Limit {
    let (quorum, fence) = (safeguards.has_quorum(evidence), safeguards.has_fence(evidence));
    if !quorum && !fence {
        return match safeguards.nodes {
            _ if safeguards.quorum => Limit::QuorumInactive,
            _ if safeguards.relies_on_fences() => Limit::FenceUntested,
            2 => Limit::NoWitness,
            _ => Limit::NodeCount,
        };
    }
    let unsafe_storage = |group: &GroupSafeguards| match group.storage {
        Storage::None => None,
        Storage::SharedDisk if !fence => Some(Storage::SharedDisk),
        // A group can have a replica beside its shared disk.
        Storage::Replica | Storage::SharedDisk => (group.needs_grant && !quorum).then_some(Storage::Replica),
        Storage::Local | Storage::UnsafeSharedDisk | Storage::UnmanagedReplica | Storage::UnsafeReplica => {
            Some(group.storage)
        }
    };
    match safeguards.groups.iter().find_map(|group| Some((group, unsafe_storage(group)?))) {
        Some((group, storage)) => Limit::UnsafeData { group: group.label.clone(), storage },
        None if safeguards.groups.iter().all(|group| group.storage == Storage::None) => Limit::NoData,
        None if evidence.replica_not_ready => Limit::ReplicaNotReady,
        None => Limit::None,
    }
}
