//! Accepts or refuses operator commands. See progress.rs for the response when a move completes.

use crate::beat::ClaimState;
use crate::cluster::Cluster;
use crate::copies::Leave;
use crate::group::Order;
use crate::group::placement;
use crate::heartbeat::operator as heartbeat;
use crate::input::{Answer, Ask, AskId, Which};
use crate::names::NodeName;
use crate::node::Course;
use crate::node::asks::{PATIENCE, Pending, Wanted};
use crate::node::maintenance::asking as maintenance;
use crate::node::{report, restart, unable};
use crate::output::{Event, Output};
use crate::peer::{Peer, Presence};
use crate::time::Moment;

/// Maximum number of move requests in progress. Further ones are refused.
const PENDING_MAX: usize = 64;

impl Cluster {
    pub(crate) fn asked(&mut self, id: AskId, ask: Ask) {
        if let Some(refused) = self.refuses_to_move(&ask) {
            return self.outbox.push(Output::Answer { id, answer: refused });
        }
        let answer = match ask {
            Ask::Status => Some(Answer::Status(Box::new(report::status(self)))),
            Ask::Shutdown => {
                if !self.life.is_leaving() {
                    (self.life.course, self.life.leaves_since) = (Course::Leaving, self.clock.now);
                    self.tell(Event::ShutdownBegun);
                }
                Some(Answer::Done { said: "shutting down; the groups are released first".into() })
            }
            Ask::Restart { within_ms } => restart::begin(self, id, within_ms),
            Ask::Maintain { groups, for_ms, why } => maintenance::begin(self, id, &groups, for_ms, why),
            Ask::EndMaintenance => Some(maintenance::end(self)),
            Ask::Cleanup { group } => Some(cleanup(self, group.as_deref())),
            Ask::Standby { which } => {
                let held = matching(self, which, |c, i| c.groups[i].here().is_held());
                match self.old_peer() {
                    Some(_) if !held.is_empty() => give_old(self, id, which, &held),
                    _ => order_away(self, id, &held, None),
                }
            }
            Ask::Takeover { which } => self.take_over(id, which),
            Ask::TakeoverNow => self.take_over_now(id, Leave::Off),
            Ask::AcceptLoss => self.take_over_now(id, Leave::Loss),
            Ask::Outdate { group } => self.asked_to_outdate(id, &group),
            Ask::Move { group, node } => order_move(self, id, &group, node),
        };
        if let Some(answer) = answer {
            self.outbox.push(Output::Answer { id, answer });
        }
    }

    fn take_over_now(&mut self, id: AskId, leave: Leave) -> Option<Answer> {
        self.give_leave(Some(leave));
        let answer = self.take_over(id, Which::All);
        // Mark peers as powered off only if the command was accepted, so that a refused command has no later effect.
        if answer.is_none() {
            self.peers.values_mut().for_each(|peer| peer.known_off = peer.presence == Presence::NeverHeard);
        }
        if matches!(answer, Some(Answer::Refused { .. })) {
            self.give_leave(None);
        } else {
            self.vouch();
            self.vouch_off();
        }
        answer
    }

    fn take_over(&mut self, id: AskId, which: Which) -> Option<Answer> {
        matching(self, which, |_, _| true).into_iter().for_each(|index| self.stays_by_hand(index));
        let mut absent = matching(self, which, |c, i| !c.groups[i].here().runs());
        // Skip groups that failed to stop here, unless no other group is selected: then the response reports them.
        let stuck = |i: &usize| self.groups[*i].here() == ClaimState::Blocked;
        if !absent.iter().all(stuck) {
            absent.retain(|i| !stuck(i));
        }
        // A legacy peer cannot hand over a group that is still stopping or blocked on this node.
        let elsewhere = absent.iter().any(|i| !self.groups[*i].here().is_held());
        match self.old_peer() {
            Some(_) if elsewhere => take_old(self, id, which, &absent),
            _ => order_here(self, id, &absent),
        }
    }

    /// Pins a group that an operator requests on the node where it already runs: cancels its failback, and accepts a
    /// peer's lead in ping nodes.
    fn stays_by_hand(&mut self, index: usize) {
        let home_lives = placement::is_home_alive(&self.groups[index], self);
        if let Some(hold) = self.groups[index].hold_mut() {
            hold.due_home &= !home_lives;
            self.accept_reach(index);
        }
    }

    /// Lifts the ban after a failure, because an operator requests the group on this node.
    fn is_tried_by_hand(&mut self, index: usize) {
        if self.groups[index].failures.failed.is_some() {
            let step = self.groups[index].try_again("an operator requested a start on this node");
            self.carry_out(index, step);
        }
    }
}

pub(super) fn matching(cluster: &Cluster, which: Which, also: impl Fn(&Cluster, usize) -> bool) -> Vec<usize> {
    let mine = |i: &usize| cluster.groups[*i].settings.home() == Some(&cluster.settings.me);
    let wanted = |i: &usize| match which {
        Which::All => true,
        Which::Local => mine(i),
        Which::Foreign | Which::Failback => !mine(i),
    };
    let all: Vec<usize> = (0..cluster.groups.len()).filter(wanted).filter(|i| also(cluster, *i)).collect();
    // Skip groups that follow a leader, so that they do not block the command. If no other group is selected, the
    // response reports them.
    let free = |i: &usize| !cluster.groups[*i].settings.follows;
    if all.iter().any(free) { all.into_iter().filter(free).collect() } else { all }
}

fn cleanup(cluster: &mut Cluster, key: Option<&str>) -> Answer {
    let chosen: Vec<usize> =
        (0..cluster.groups.len()).filter(|i| key.is_none_or(|k| cluster.groups[*i].settings.key == k)).collect();
    if let (true, Some(key)) = (chosen.is_empty(), key) {
        return unknown_group(cluster, key);
    }
    let mut cleaned = if key.is_none() { cluster.reset_fence_limits() } else { 0 };
    for index in chosen {
        let now = cluster.clock.now;
        let group = &mut cluster.groups[index];
        cleaned += group.forget_failures();
        group.account.refusal = None;
        if group.here() == ClaimState::Blocked {
            cleaned += 1;
            let step = group.retry_stop("retrying the failed stop after a cleanup", now);
            cluster.carry_out(index, step);
        }
    }
    cluster.voice.speak_now();
    Answer::Done { said: format!("{cleaned} failure(s) cleared on {}", cluster.settings.me) }
}

fn unknown_group(cluster: &Cluster, key: &str) -> Answer {
    Answer::Refused { why: no_group(cluster, key) }
}

pub(super) fn no_group(cluster: &Cluster, key: &str) -> String {
    let known: Vec<&str> = cluster.groups.iter().map(|g| g.settings.label()).collect();
    format!("no group is called {key:?}; the groups are {}", known.join(", "))
}

fn order_move(cluster: &mut Cluster, id: AskId, key: &str, node: NodeName) -> Option<Answer> {
    let Some(index) = cluster.groups.iter().position(|g| g.settings.key == key) else {
        return Some(unknown_group(cluster, key));
    };
    let label = cluster.groups[index].settings.label().to_owned();
    if node == cluster.settings.me {
        cluster.stays_by_hand(index);
        if cluster.groups[index].here() == ClaimState::Running {
            return Some(Answer::Done { said: format!("{label} runs on {node} already") });
        }
        if cluster.old_peer().is_some() {
            return alone_in_its_half(cluster, index, |c, which| take_old(c, id, which, &[index]));
        }
        return order_here(cluster, id, &[index]);
    }
    if cluster.groups[index].here().is_held() && cluster.old_peer() == Some(&node) {
        return alone_in_its_half(cluster, index, |c, which| give_old(c, id, which, &[index]));
    }
    if cluster.groups[index].here().is_held() {
        return order_away(cluster, id, &[index], Some(node));
    }
    let id = cluster.groups[index].settings.id;
    let runs = |peer: &Peer| peer.claim(id).is_some_and(|claim| claim.state == ClaimState::Running);
    if cluster.peers.get(&node).is_some_and(runs) {
        return Some(Answer::Done { said: format!("{label} runs on {node} already") });
    }
    let me = &cluster.settings.me;
    Some(Answer::Refused {
        why: format!("{label} does not run on {me}; run this command on its active node, or on {node}"),
    })
}

fn order_away(cluster: &mut Cluster, id: AskId, groups: &[usize], to: Option<NodeName>) -> Option<Answer> {
    if groups.is_empty() {
        return Some(Answer::Done { said: format!("none of these groups runs on {}", cluster.settings.me) });
    }
    let mut targets = Vec::new();
    for index in groups {
        let group = &cluster.groups[*index];
        // Accept a peer that has not acknowledged our heartbeats yet, but not one that is known to miss them: it would
        // never take over.
        let fit = |n: &&NodeName| {
            let peer = cluster.peers.get(*n).filter(|p| p.is_fit(group.settings.id));
            let peer = peer.filter(|p| cluster.known_to_hear_us(p) != Some(false));
            peer.is_some_and(|p| !cluster.is_cut_off(p, group)) && !placement::nobody_may_take(cluster)
        };
        let target = match &to {
            Some(to) => Some(to).filter(fit).cloned(),
            None => placement::successor(group, cluster)
                .filter(|name| fit(&name))
                .or_else(|| group.settings.nodes.iter().find(fit).cloned()),
        };
        let Some(target) = target else {
            return Some(Answer::Refused { why: unable::why_nobody(cluster, *index) });
        };
        targets.push((*index, target));
    }
    for (index, target) in targets {
        let group = &mut cluster.groups[index];
        // A group that is already stopping needs no order. The order would linger, and move the group when it comes
        // back.
        if group.here().runs() {
            group.order = Some(Order::To(target));
        }
    }
    wait_for(cluster, id, Wanted::Away, groups)
}

fn order_here(cluster: &mut Cluster, id: AskId, groups: &[usize]) -> Option<Answer> {
    if groups.is_empty() {
        return Some(Answer::Done { said: format!("all of these groups already run on {}", cluster.settings.me) });
    }
    if let Some(refused) = refuse_unfit(cluster, groups) {
        return Some(refused);
    }
    for index in groups {
        cluster.is_tried_by_hand(*index);
        cluster.groups[*index].order = Some(Order::Here);
    }
    wait_for(cluster, id, Wanted::Here, groups)
}

fn give_old(cluster: &mut Cluster, id: AskId, which: Which, groups: &[usize]) -> Option<Answer> {
    match heartbeat::give(cluster, which) {
        Ok(()) => wait_for(cluster, id, Wanted::Away, groups),
        Err(error) => Some(Answer::Refused { why: error.to_string() }),
    }
}

fn take_old(cluster: &mut Cluster, id: AskId, which: Which, groups: &[usize]) -> Option<Answer> {
    if let Some(refused) = refuse_unfit(cluster, groups) {
        return Some(refused);
    }
    groups.iter().for_each(|index| cluster.is_tried_by_hand(*index));
    match heartbeat::take(cluster, which) {
        Ok(()) => wait_for(cluster, id, Wanted::Here, groups),
        Err(error) => Some(Answer::Refused { why: error.to_string() }),
    }
}

/// Runs `go` if the group is the only local or the only foreign group. The legacy protocol moves these sets only as a
/// whole.
fn alone_in_its_half(
    cluster: &mut Cluster,
    index: usize,
    go: impl FnOnce(&mut Cluster, Which) -> Option<Answer>,
) -> Option<Answer> {
    let ours = cluster.is_ours(index);
    let count = (0..cluster.groups.len()).filter(|i| cluster.is_ours(*i) == ours).count();
    let (which, word) = if ours { (Which::Local, "local") } else { (Which::Foreign, "foreign") };
    if count > 1 {
        let why = format!(
            "a legacy Heartbeat peer can only move all {count} {word} groups together: run `systole standby \
             {word}` or `systole takeover {word}`"
        );
        return Some(Answer::Refused { why });
    }
    go(cluster, which)
}

/// Returns a refusal if a group cannot start on this node, or clients could not reach it. No operator can override
/// this.
fn refuse_unfit(cluster: &Cluster, groups: &[usize]) -> Option<Answer> {
    let (me, of) = (&cluster.settings.me, |index: &usize| &cluster.groups[*index]);
    groups.iter().find_map(|index| {
        let lost = || cluster.peers.values().any(|peer| cluster.hides_from_all(peer, of(index)));
        let why = match cluster.obstacle(*index) {
            Some(obstacle) => unable::unfit(of(index), obstacle),
            None => {
                let awaits = of(index).awaits_lead().or_else(|| cluster.why_outdated(*index));
                let awaits = awaits.or_else(|| cluster.switchover_blocker(*index).map(unable::replica_not_ready));
                awaits.or_else(|| lost().then(|| unable::nobody_answers(me)))?
            }
        };
        Some(Answer::Refused { why: format!("{} cannot run on {me}: {why}", of(index).settings.label()) })
    })
}

fn wait_for(cluster: &mut Cluster, id: AskId, wanted: Wanted, groups: &[usize]) -> Option<Answer> {
    if cluster.asks.pending.len() >= PENDING_MAX {
        return Some(Answer::Refused {
            why: format!("{PENDING_MAX} commands are already in progress; try again later"),
        });
    }
    let groups = groups.iter().map(|i| (*i, cluster.groups[*i].epochs.known)).collect();
    cluster.asks.pending.push(Pending {
        id,
        wanted,
        groups,
        deadline: cluster.clock.now + PATIENCE,
        worked_on: Moment::default(),
    });
    None
}
