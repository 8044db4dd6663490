//! Switches the groups over to the peer, like `systole standby`, when logind announces a system
//! shutdown.
//!
//! Unit ordering cannot achieve this. If our unit were ordered after its services, a script that
//! calls `systemctl stop` would wait for the daemon while the daemon waits for the script
//! (decisions/0026).

use crate::observe::boot::{self, BootState};
use rustix::io::FdFlags;
use std::future::poll_fn;
use std::pin::Pin;
use std::time::Duration;
use systole_drivers::requests::HeartRequest;
use systole_types::ClusterRequest;
use tokio::sync::{mpsc, oneshot};
use zbus::export::futures_core::Stream;
use zbus::proxy::{CacheProperties, MethodFlags};
use zbus::{Connection, OwnedFd, Proxy};

/// The reconnect interval. D-Bus and logind may start later than the daemon, or be restarted.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// A busy systemd must not use up the time that the peers wait for a restarting daemon.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns whether systemd is known to be shutting the machine down.
pub async fn is_under_way() -> bool {
    let state = tokio::time::timeout(QUERY_TIMEOUT, boot::state()).await;
    matches!(state, Ok(Ok(BootState::ShuttingDown)))
}

/// Moves this node's groups to the peer whenever logind announces a shutdown. Without logind,
/// systemd stops the daemon and the services at the same time.
pub async fn hand_over(requests: mpsc::Sender<HeartRequest>) {
    loop {
        // Ignore errors: a system without D-Bus or logind simply announces no shutdowns.
        let _ = listen(&requests).await;
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

async fn listen(requests: &mpsc::Sender<HeartRequest>) -> zbus::Result<()> {
    let bus = Connection::system().await?;
    let logind = zbus::proxy::Builder::<Proxy<'_>>::new(&bus)
        .destination("org.freedesktop.login1")
        .path("/org/freedesktop/login1")
        .interface("org.freedesktop.login1.Manager")
        .cache_properties(CacheProperties::No)
        .build()
        .await?;
    let mut announced = logind.receive_signal("PrepareForShutdown").await?;
    let mut delay = inhibit_shutdown(&logind).await?;
    loop {
        let signal = poll_fn(|cx| Pin::new(&mut announced).poll_next(cx)).await;
        let Some(signal) = signal else {
            return Err(zbus::Error::Failure(
                "the D-Bus connection was closed".to_owned(),
            ));
        };
        if signal.body().deserialize::<bool>()? {
            let (reply, answer) = oneshot::channel();
            let who = "logind (system shutdown)".to_owned();
            let request = HeartRequest {
                request: ClusterRequest::Evacuate,
                who,
                reply,
            };
            if requests.send(request).await.is_ok() {
                // Let the shutdown continue once the switchover has finished or been refused.
                let _ = answer.await;
            }
            delay = None;
        } else if delay.is_none() {
            // The shutdown was cancelled, so take the inhibitor lock again for the next one.
            delay = self::inhibit_shutdown(&logind).await?;
        }
    }
}

/// Takes an inhibitor lock, which delays a shutdown by at most `InhibitDelayMaxSec` while it is
/// open.
async fn inhibit_shutdown(logind: &Proxy<'_>) -> zbus::Result<Option<OwnedFd>> {
    let arguments = (
        "shutdown",
        "Systole",
        "Moving services to the peer node",
        "delay",
    );
    // Do not auto-start logind: if it is not running, it announces no shutdown anyway.
    let delay: Option<OwnedFd> = logind
        .call_with_flags("Inhibit", MethodFlags::NO_AUTO_START, &arguments)
        .await?;
    if let Some(delay) = &delay {
        // Close the inhibitor lock on exec, because a service that inherited it would delay the
        // next shutdown.
        rustix::io::fcntl_setfd(delay, FdFlags::CLOEXEC)
            .map_err(|e| zbus::Error::Failure(e.to_string()))?;
    }
    Ok(delay)
}
