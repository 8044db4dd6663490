//! Problems with the quorum, and descriptions of the quorum and its voters.

use super::{Trouble, degraded, down};
use crate::time::span;
use systole_core::status::{VoiceStatus, VoicesStatus};
use systole_core::{NodeState, Rule, Status};

pub(super) fn of_voices(voices: &VoicesStatus) -> Vec<Trouble> {
    let mut all = Vec::new();
    if voices.stands_back {
        all.push(down!(
            "this node has lost quorum and removed its service addresses until a peer or the witness answers; \
             check its network"
        ));
    }
    if voices.vouched {
        all.push(degraded!(
            "this node is running without quorum (forced by takeover --now, or the other nodes were shut down); \
             bring a node or the witness back"
        ));
    }
    all.extend(voices.voices.iter().filter_map(|VoiceStatus { name, witness, trouble, .. }| {
        let why = trouble.as_ref()?;
        Some(match witness {
            true => degraded!("the witness {name} is not usable: {why}; for details, run: systole witness test"),
            false => degraded!("the quorum does not work because of node {name}: {why}"),
        })
    }));
    all
}

/// Describes the quorum in one line: the votes that this node can reach, and the state of the witness.
pub fn quorum(status: &Status) -> String {
    let Some(quorum) = &status.voices else { return "none (no witness is configured)".to_owned() };
    let votes = 1 + quorum.voices.iter().filter(|voter| is_available(voter, status)).count();
    let total = 1 + quorum.voices.len();
    let state = match quorum.rule {
        _ if quorum.vouched => "overridden, so this node decides alone".to_owned(),
        Rule::Majority => format!("{votes} of {total} votes (2 needed)"),
        other => rule(other).to_owned(),
    };
    let Some(witness) = quorum.voices.iter().find(|voter| voter.witness) else { return state };
    let view = match &witness.out {
        _ if witness.trouble.is_some() => "does not work",
        _ if witness.word_ms.is_none() => "has not answered yet",
        Some(node) => &format!("votes to exclude {node}"),
        None if votes == total && quorum.rule == Rule::Majority => "sees both nodes",
        None => "is reachable",
    };
    format!("{state}; witness {} {view}", witness.name)
}

/// Returns true if this node can count on the voter's vote.
fn is_available(voter: &VoiceStatus, status: &Status) -> bool {
    let is_reachable = if voter.witness {
        voter.word_ms.is_some()
    } else {
        let node = status.nodes.iter().find(|node| node.name.as_str() == voter.name);
        node.is_some_and(|node| matches!(node.state, NodeState::Up | NodeState::Active) && node.hears_us != Some(false))
    };
    is_reachable && voter.trouble.is_none() && voter.out.as_ref() != Some(&status.node)
}

/// Describes the state of the quorum under a rule.
pub fn rule(rule: Rule) -> &'static str {
    match rule {
        Rule::Pair => "inactive, so a partition can cause a split brain",
        Rule::Rising => "being activated",
        Rule::Majority => "active (2 of 3 votes needed)",
        Rule::Falling => "being deactivated",
    }
}

/// Describes a voter's latest vote and its age.
pub fn word(voice: &VoiceStatus) -> String {
    let Some(age) = voice.word_ms.map(span) else { return "has not answered yet".to_owned() };
    let says = voice
        .out
        .as_ref()
        .map_or_else(|| "votes to exclude no node".to_owned(), |out| format!("votes to exclude {out}"));
    format!("{says} (last answer {age} ago)")
}
