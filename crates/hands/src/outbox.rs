//! Writes messages to the heart process. Messages that it relays to peers are paced, because the
//! heart processes of both nodes drop those above a rate limit.

use std::collections::VecDeque;
use std::time::Duration;
use systole_protocol::bridge::ToHeart;
use systole_types::MessageBody;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{Instant, sleep_until};

/// The interval between messages for peers. The heart process relays at most a hundred a second.
const GAP: Duration = Duration::from_millis(15);
/// The queue limit. Dropping is safe, because any message between nodes may be lost.
const WAITING_MAX: usize = 64;

/// Writes `messages` to the heart process until its socket or the channel closes.
pub async fn write(mut heart: impl AsyncWrite + Unpin, mut messages: UnboundedReceiver<ToHeart>) {
    let mut for_peers = VecDeque::new();
    let mut next_at = Instant::now();
    loop {
        let message = tokio::select! {
            () = sleep_until(next_at), if !for_peers.is_empty() => for_peers.pop_front(),
            message = messages.recv() => match message {
                Some(message) if is_limited(&message) && (Instant::now() < next_at || !for_peers.is_empty()) => {
                    for_peers.push_back(message);
                    for_peers.truncate(WAITING_MAX);
                    continue;
                }
                message => message,
            },
        };
        let Some(message) = message else { return };
        let Ok(mut line) = serde_json::to_vec(&message) else {
            continue;
        };
        line.push(b'\n');
        if heart.write_all(&line).await.is_err() {
            return;
        }
        if is_limited(&message) {
            next_at = Instant::now() + GAP;
        }
    }
}

fn is_limited(message: &ToHeart) -> bool {
    matches!(
        message,
        ToHeart::Lines {
            body: MessageBody::Lines { .. },
            ..
        }
    )
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::peer_messages::PeerMessage;
    use systole_types::NodeName;
    use tokio::io::{AsyncBufReadExt, BufReader};

    #[tokio::test(start_paused = true)]
    async fn messages_for_peers_are_spaced_out_and_delay_no_other() {
        let (near, far) = tokio::io::duplex(4096);
        let (sender, messages) = tokio::sync::mpsc::unbounded_channel();
        let to = |node| ToHeart::Lines {
            to: NodeName::new(node).unwrap(),
            body: PeerMessage::Died.body(),
        };
        [to("beta"), to("gamma"), ToHeart::Alive]
            .into_iter()
            .for_each(|message| sender.send(message).unwrap());
        tokio::spawn(write(near, messages));
        let mut lines = BufReader::new(far).lines();
        let begun = Instant::now();
        for (message, is_late) in [
            (to("beta"), false),
            (ToHeart::Alive, false),
            (to("gamma"), true),
        ] {
            let read: ToHeart =
                serde_json::from_str(&lines.next_line().await.unwrap().unwrap()).unwrap();
            assert_eq!((read, begun.elapsed() >= GAP), (message, is_late));
        }
    }
}
