//! Whether a web server is dead of which nobody has said what its pages are to be: nobody listens, or it hangs.
//! Not here: what its pages say, which is the affair of the application; how often it is asked (watching.rs).

use super::{FIRST, Question, STARVED};
use crate::hands::agent::process::Turn;
use crate::machine::listening;
use crate::timer::Timer;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Visitors have given up by then.
pub const SLOW: Timer = Timer::new("web-server-slow", Duration::from_secs(30));
/// However busy it is, it has said something within this time: what its pages wait for has limits of its own, a minute mostly.
pub const SILENT: Duration = Duration::from_secs(120);

/// `None`: it lives, or nothing can be said. The kernel accepts connections for a server that stands still, so one that keeps its
/// visitors waiting is looked at: does anything of it run? `patience`: how long one that runs may say nothing.
pub async fn fault(question: &Question, at: SocketAddr, deadline: Duration, patience: Duration) -> Option<String> {
    let (from, turn) = (Instant::now(), Turn::default());
    let mut asked = Box::pin(question.ask(deadline, &turn));
    let mut turns = None;
    loop {
        let round = Instant::now();
        match timeout(deadline, &mut asked).await {
            Ok(Ok(())) => return None,
            // It may just be reading new settings.
            Ok(Err(_)) if from.elapsed() < deadline => {
                sleep(FIRST.min(deadline)).await;
                asked = Box::pin(question.ask(deadline, &turn));
                continue;
            }
            Ok(Err(why)) => return Some(format!("{why}, for {deadline:?}")),
            // This machine did not run.
            Err(_) if round.elapsed() > deadline + STARVED => return None,
            Err(_) => {}
        }
        let before = std::mem::replace(&mut turns, listening::turns(at));
        let silent = || format!("no answer from {question} within {} s", from.elapsed().as_secs());
        if before.is_some() && before == turns {
            return Some(format!("{}, and nothing of it has run meanwhile", silent()));
        }
        if from.elapsed() >= patience.max(deadline) {
            return Some(silent());
        }
    }
}

#[cfg(test)]
mod tests;
