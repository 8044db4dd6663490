//! The shutdown of this machine, which logind announces before it begins: the groups go to the other node while their
//! services still run, as with `systole standby`.
//! Not here: what systemd does afterwards to whatever is left (agent/systemd/stop.rs).
//!
//! No order between units does the same. Were our unit ordered after the services it runs, then each script that calls
//! `systemctl stop` would wait for our own end, and we for the script (decisions/0026).

use super::asks::Request;
use rustix::io::FdFlags;
use std::future::poll_fn;
use std::pin::Pin;
use std::time::Duration;
use systole_core::{Ask, Which};
use tokio::sync::{mpsc, oneshot};
use zbus::export::futures_core::Stream;
use zbus::proxy::{CacheProperties, MethodFlags};
use zbus::{Connection, OwnedFd, Proxy};

/// Bus and logind may start after us, and be restarted.
const AGAIN: Duration = Duration::from_secs(10);

/// Hands over whenever a shutdown is announced. Where there is no logind, systemd stops us and the services at once.
pub async fn hand_over(requests: mpsc::Sender<Request>) {
    loop {
        // Without a bus or logind nothing is announced; that is no fault.
        let _ = listen(&requests).await;
        tokio::time::sleep(AGAIN).await;
    }
}

async fn listen(requests: &mpsc::Sender<Request>) -> zbus::Result<()> {
    let bus = Connection::system().await?;
    let logind = zbus::proxy::Builder::<Proxy<'_>>::new(&bus)
        .destination("org.freedesktop.login1")
        .path("/org/freedesktop/login1")
        .interface("org.freedesktop.login1.Manager")
        .cache_properties(CacheProperties::No)
        .build()
        .await?;
    let mut announced = logind.receive_signal("PrepareForShutdown").await?;
    let mut delay = delay(&logind).await?;
    loop {
        let signal = poll_fn(|cx| Pin::new(&mut announced).poll_next(cx)).await;
        let Some(signal) = signal else {
            return Err(zbus::Error::Failure("the D-Bus connection was closed".to_owned()));
        };
        if signal.body().deserialize::<bool>()? {
            let (reply, answer) = oneshot::channel();
            let who = "logind (system shutdown)".to_owned();
            let request = Request { ask: Ask::Standby { which: Which::All }, who, reply };
            if requests.send(request).await.is_ok() {
                // Refused or done: there is nothing more to wait for.
                let _ = answer.await;
            }
            delay = None;
        } else if delay.is_none() {
            // The shutdown was called off.
            delay = self::delay(&logind).await?;
        }
    }
}

/// While it is open, logind waits with a shutdown, for `InhibitDelayMaxSec` at most.
async fn delay(logind: &Proxy<'_>) -> zbus::Result<Option<OwnedFd>> {
    let words = ("shutdown", "Systole", "Moving services to the peer node", "delay");
    // Not started for this: where it does not run, it announces nothing.
    let delay: Option<OwnedFd> = logind.call_with_flags("Inhibit", MethodFlags::NO_AUTO_START, &words).await?;
    if let Some(delay) = &delay {
        // A service that inherits it would hold up the next shutdown.
        rustix::io::fcntl_setfd(delay, FdFlags::CLOEXEC).map_err(|e| zbus::Error::Failure(e.to_string()))?;
    }
    Ok(delay)
}
