//! Prepares a group's replicas for a switchover, while the source still serves.
//!
//! The calls only observe. They share no lock with the control loop or with a start, and so cannot
//! delay a failover.

use super::GroupReplicas;
use super::mirror::MirrorState;
use super::verbs::ReplicaScript;
use std::time::Duration;
use systole_types::switchover::PREPARE_TIMEOUT;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// How long a stop that can be undone waits for the last data of one script.
pub const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(5);
/// A round of catching up takes about as long as the hand-over would. One this short ends the
/// preparation.
const SHORT_ROUND: Duration = Duration::from_millis(500);
/// If the rounds no longer get shorter, there is no backlog left to wait for. Then this much is
/// accepted.
const TOLERABLE_ROUND: Duration = Duration::from_secs(3);
/// The number of rounds without an improvement after which none is expected.
const STEADY_ROUNDS: u32 = 4;

/// Why the data are not ready for a switchover. A script is named without its arguments, which may
/// be secret.
#[derive(Debug, thiserror::Error)]
pub enum PrepareError {
    #[error("{script} could not follow the peer after the move: {cause}")]
    CannotFollow { script: String, cause: String },
    #[error("{script}: {cause}")]
    Script { script: String, cause: String },
    #[error("{0}")]
    MirrorBlocked(String),
    #[error(
        "{script} stays {seconds} s behind, and the service would be down that long. Try again when less is written"
    )]
    StaysBehind { script: String, seconds: u64 },
    #[error("the preparation ended unexpectedly: {0}")]
    Task(#[from] tokio::task::JoinError),
}

/// What follows a round of catching up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RoundVerdict {
    Ready,
    Repeat,
    StaysBehind,
}

/// Tracks whether the rounds get shorter.
#[derive(Debug, Default)]
struct Rounds {
    best: Option<Duration>,
    since_best: u32,
}

impl Rounds {
    fn judge(&mut self, took: Duration) -> RoundVerdict {
        if self.best.is_none_or(|best| took < best * 4 / 5) {
            *self = Rounds {
                best: Some(took),
                since_best: 0,
            };
        } else {
            self.since_best += 1;
        }

        if took <= SHORT_ROUND || self.since_best >= STEADY_ROUNDS && took <= TOLERABLE_ROUND {
            RoundVerdict::Ready
        } else if self.since_best >= 2 * STEADY_ROUNDS {
            RoundVerdict::StaysBehind
        } else {
            RoundVerdict::Repeat
        }
    }
}

impl GroupReplicas {
    /// Checks that each driver with protocol 2 can run.
    pub async fn require_drivers(&self) -> Result<(), PrepareError> {
        for script in self.scripts().iter().filter(|script| script.has_protocol_2) {
            if let Some(cause) = script.why_unusable().await {
                return Err(PrepareError::Script {
                    script: script.public_name(),
                    cause,
                });
            }
        }
        Ok(())
    }

    /// Checks on the source that each driver can run, and could replicate from the target
    /// afterwards.
    pub async fn prepare_source(&self) -> Result<(), PrepareError> {
        self.require_drivers().await?;

        for script in self.scripts().iter().filter(|script| script.prepares) {
            if let Err(error) = script.prepare().await {
                return Err(PrepareError::CannotFollow {
                    script: script.public_name(),
                    cause: error.cause(),
                });
            }
        }
        Ok(())
    }

    /// Waits on the target until all replicas are close behind the source at the same time.
    pub async fn catch_up(&self, mut progress: impl FnMut(String)) -> Result<(), PrepareError> {
        let mirror = self.0.lock().control_loop.mirror.clone();
        let (sender, mut steps) = watch::channel(String::new());
        let mut scripts = self.scripts();
        scripts.retain(|script| script.prepares);

        let mut rounds = std::pin::pin!(repeat_rounds(&scripts, sender));
        let mut blocked = std::pin::pin!(mirror_blocker(mirror));
        loop {
            tokio::select! {
                biased;
                result = &mut rounds => return result,
                blocker = &mut blocked => return Err(PrepareError::MirrorBlocked(blocker)),
                Ok(()) = steps.changed() => progress(steps.borrow_and_update().clone()),
            }
        }
    }

    pub(super) fn scripts(&self) -> Vec<ReplicaScript> {
        let inner = self.0.lock();
        let databases = inner.control_loop.scripts.iter().map(|(script, _)| script);
        databases
            .chain(inner.mirror.iter().map(|mirror| &mirror.script))
            .cloned()
            .collect()
    }
}

async fn repeat_rounds(
    scripts: &[ReplicaScript],
    steps: watch::Sender<String>,
) -> Result<(), PrepareError> {
    let end = Instant::now() + PREPARE_TIMEOUT;
    // A volume that has caught up stays in sync, so the time of its call says nothing about the hand-over.
    let (volumes, lagging): (Vec<_>, Vec<_>) =
        scripts.iter().cloned().partition(|script| script.is_volume);
    round(&volumes, PREPARE_TIMEOUT, &steps).await?;

    let mut rounds = Rounds::default();
    loop {
        let begun = Instant::now();
        let slowest = round(&lagging, end.saturating_duration_since(begun), &steps).await?;
        let took = begun.elapsed();

        match rounds.judge(took) {
            RoundVerdict::Ready => return Ok(()),
            RoundVerdict::Repeat => {}
            RoundVerdict::StaysBehind => {
                return Err(PrepareError::StaysBehind {
                    script: slowest,
                    seconds: took.as_secs(),
                });
            }
        }
    }
}

/// Lets all scripts catch up at once, and returns the name of the slowest.
async fn round(
    scripts: &[ReplicaScript],
    limit: Duration,
    steps: &watch::Sender<String>,
) -> Result<String, PrepareError> {
    let mut calls = JoinSet::new();
    for script in scripts {
        let (script, steps) = (script.clone(), steps.clone());
        calls.spawn(async move {
            match script.catch_up(limit, steps).await {
                Ok(()) => Ok(script.public_name()),
                Err(error) => Err(PrepareError::Script {
                    script: script.public_name(),
                    cause: error.cause(),
                }),
            }
        });
    }

    let mut slowest = String::new();
    while let Some(finished) = calls.join_next().await {
        slowest = finished??;
    }
    Ok(slowest)
}

/// Waits until the mirror reports a problem that waiting does not solve.
async fn mirror_blocker(mirror: Option<watch::Receiver<MirrorState>>) -> String {
    let Some(mut mirror) = mirror else {
        return std::future::pending().await;
    };
    while mirror.changed().await.is_ok() {
        if let Some(blocker) = mirror.borrow_and_update().lasting_blocker() {
            return blocker;
        }
    }
    std::future::pending().await
}

#[cfg(test)]
#[test]
fn rounds_repeat_while_they_get_shorter() {
    use RoundVerdict::{Ready, Repeat, StaysBehind};

    for (milliseconds, last) in [
        (&[80_000, 9000, 2000, 900, 300][..], Ready),
        (&[1500; 5], Ready),
        (&[1500, 1500, 1500, 1500, 20_000, 1500], Ready),
        (&[4000; 9], StaysBehind),
        (
            &[
                20_000, 18_000, 16_000, 14_500, 13_000, 12_000, 11_000, 10_000, 9000, 8000,
            ],
            Repeat,
        ),
    ] {
        let mut rounds = Rounds::default();
        let mut verdicts: Vec<_> = milliseconds
            .iter()
            .map(|took| rounds.judge(Duration::from_millis(*took)))
            .collect();
        assert_eq!(verdicts.pop(), Some(last), "{milliseconds:?}");
        assert!(
            verdicts.iter().all(|verdict| *verdict == Repeat),
            "{milliseconds:?}"
        );
    }
}
