//! Other machines on the networks on which this node beats: is a silent peer there, and who outside the cluster answers?
//! Here is when they are asked. Not here: who has service addresses (address/), what follows from an answer (core).

mod acquaintances;
mod examining;
mod segment;
#[cfg(test)]
mod tests;
mod view;

use crate::bridge::ToHeart;
use segment::Segments;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use systole_config::Configuration;
use systole_core::{Input, NodeName, Reply};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::watch;
use tokio::time::Instant;

/// Between two rounds of questions while somebody wants to know. The router is asked in each, others in one of so many: ports that
/// count ARP frames allow few.
const ROUND: Duration = Duration::from_millis(150);
const TURNS: u32 = 7;
/// Between two looks at what was heard by itself, at other times.
const LEISURE: Duration = Duration::from_secs(30);
/// After the start the neighbours are made out in so many rounds, with so much time between them.
const FIRST: u32 = 5;
const SECOND: Duration = Duration::from_secs(1);
/// While they are asked all the time, the interfaces are looked at in one of so many rounds.
const RARELY: u32 = 200;

/// On which interfaces heart wants to know who answers, and who is of the cluster.
#[derive(Debug, Clone, Default)]
struct Look {
    interfaces: Vec<String>,
    nodes: Vec<IpAddr>,
}

/// What the inbox has of all this. It ends when dropped.
#[derive(Debug)]
pub struct Neighbours {
    segments: Arc<Segments>,
    look: watch::Sender<Look>,
    to_heart: UnboundedSender<ToHeart>,
}

impl Neighbours {
    /// Begins to listen who is there.
    pub fn new(configuration: &Configuration, to_heart: UnboundedSender<ToHeart>) -> Neighbours {
        let segments = Arc::new(Segments::new(configuration));
        let (look, looks) = watch::channel(Look::default());
        tokio::spawn(get_acquainted(Arc::clone(&segments), looks, to_heart.clone()));
        Neighbours { segments, look, to_heart }
    }

    /// Finds out within `span` whether the machine with these addresses is there, and tells heart.
    pub fn examine(&self, node: NodeName, addresses: Vec<IpAddr>, span: Duration) {
        let (segments, to_heart) = (Arc::clone(&self.segments), self.to_heart.clone());
        tokio::spawn(async move {
            let pulse = segments.examine(&addresses, span).await;
            // A closed queue means that heart is gone.
            let _ = to_heart.send(ToHeart::News(Input::Reply(Reply::Examined { node, pulse })));
        });
    }

    /// From now on heart is told in each round who answers on these interfaces; `nodes` are addresses of the cluster.
    pub fn look_on(&self, interfaces: Vec<String>, nodes: Vec<IpAddr>) {
        self.look.send_replace(Look { interfaces, nodes });
    }
}

/// Goes on until nobody can want to know any more.
async fn get_acquainted(segments: Arc<Segments>, mut looks: watch::Receiver<Look>, to_heart: UnboundedSender<ToHeart>) {
    let mut asked = Vec::new();
    for round in 0_u32.. {
        segments.listen();
        for (interface, hosts) in segments.outsiders(&asked, &looks.borrow().nodes) {
            let _ = to_heart.send(ToHeart::News(Input::Reply(Reply::Outside { interface, hosts })));
        }
        let Look { interfaces, nodes } = looks.borrow_and_update().clone();
        if interfaces.is_empty() || round < FIRST || round % RARELY == 0 {
            segments.look_around();
        }
        segments.ask(&interfaces, &nodes, round);
        asked = interfaces;
        let pause = match asked.is_empty() {
            false => ROUND,
            true if round < FIRST => SECOND,
            true => LEISURE,
        };
        let end = Instant::now() + pause;
        loop {
            tokio::select! {
                () = tokio::time::sleep_until(end) => break,
                changed = looks.changed() => match changed {
                    // Whoever was just asked has his time to answer.
                    Ok(()) if asked.is_empty() => break,
                    Ok(()) => {}
                    Err(_) => return,
                },
            }
        }
    }
}
