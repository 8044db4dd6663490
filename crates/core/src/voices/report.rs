//! The voices for `systole status`.
//! Not here: its printing.

use crate::cluster::Cluster;
use crate::peer::Peer;
use crate::status::{VoiceStatus, VoicesStatus};
use crate::time::{Moment, ms};
use crate::vote::{Seat, ThirdVoice};

impl Cluster {
    pub(crate) fn voices_status(&self) -> Option<VoicesStatus> {
        let third = self.third_voice()?;
        let age = |at: Option<Moment>| at.map(|at| ms(self.clock.now.since(at)));
        let named = |seat: Option<Seat>| self.settings.nodes.iter().find(|node| Some(self.seat(node)) == seat).cloned();
        let node = |peer: &Peer| VoiceStatus {
            name: peer.name.to_string(),
            witness: false,
            word_ms: age(peer.heard.last),
            out: named(self.word_of(peer).and_then(|word| word.out)),
            trouble: self.trouble_of(peer, third),
        };
        let witness = match third {
            ThirdVoice::Node => None,
            ThirdVoice::Machine(name) => Some((name.to_string(), self.voices.contact.out)),
            ThirdVoice::Folder { name, .. } => {
                let barred = self.voices.row.barred.then_some(&self.settings.me);
                let won = self.partner().filter(|_| self.voices.row.won).map(|peer| &peer.name);
                Some((name.clone(), barred.or(won).map(|node| self.seat(node))))
            }
        };
        let witness = witness.map(|(name, out)| VoiceStatus {
            name,
            witness: true,
            word_ms: age(self.voices.contact.answered),
            out: named(out),
            trouble: self.witness_trouble(),
        });
        let left =
            |from: Option<Moment>| from.map_or(0, |at| ms((at + self.settings.timing.lease()).since(self.clock.now)));
        Some(VoicesStatus {
            rule: self.rule(),
            voices: self.peers.values().map(node).chain(witness).collect(),
            lease_ms: self.lease_from().map(left),
            stands_back: !self.voices.withheld.is_empty(),
            vouched: self.voices.vouched,
        })
    }

    fn witness_trouble(&self) -> Option<String> {
        let other = || "it is not the folder that both nodes saw: it was emptied, or is not mounted".to_owned();
        let trouble = self.voices.contact.trouble.clone().or_else(|| (!self.is_agreed_folder()).then(other));
        trouble.or_else(|| self.is_witness_lost().then(|| "it does not answer".to_owned()))
    }

    /// Why the third voice cannot count because of a living peer.
    fn trouble_of(&self, peer: &Peer, third: &ThirdVoice) -> Option<String> {
        if self.knows_no_rule(peer) {
            return Some(
                "its ha.cf names another third voice or other times, or it runs an earlier version".to_owned(),
            );
        }
        let word = self.word_of(peer).filter(|_| peer.is_alive())?;
        if word.folder.zip(self.voices.row.newest).is_some_and(|(theirs, ours)| theirs.mark != ours.mark) {
            return Some(format!("it finds another folder than this node as {third}"));
        }
        // It gets as long as this node needed to trust the witness, and the time to say so.
        let since = self.voices.contact.steady_since.max(peer.alive_since())?;
        let overdue = self.reaches_witness() && self.clock.now.since(since) > self.deadtime() * 2 + self.patience();
        (overdue && !word.reaches).then(|| format!("it does not reach {third}, or cannot write its state directory"))
    }
}
