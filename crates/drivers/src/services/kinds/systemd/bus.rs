//! The D-Bus connection to systemd.

use std::future::poll_fn;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::sync::{Mutex, oneshot};
use zbus::export::futures_core::Stream;
use zbus::proxy::{CacheProperties, SignalStream};
use zbus::{Connection, Message, Proxy};

const SERVICE: &str = "org.freedesktop.systemd1";
const MANAGER: &str = "org.freedesktop.systemd1.Manager";
/// The D-Bus interface that all unit types share.
pub const UNIT: &str = "org.freedesktop.systemd1.Unit";
/// The standard D-Bus interface for properties.
pub const PROPERTIES: &str = "org.freedesktop.DBus.Properties";

/// The system bus, connected when first needed and again after it was lost.
#[derive(Debug, Clone, Default)]
pub struct SystemdBus {
    connection: Arc<Mutex<Option<Connection>>>,
    /// The bus address and root directory of a separate systemd, for tests.
    other: Option<(String, PathBuf)>,
}

impl SystemdBus {
    /// Creates the bus of a separate systemd whose root directory is `root`, for tests.
    #[cfg(test)]
    pub fn below(root: PathBuf) -> SystemdBus {
        let address = format!(
            "unix:path={}",
            root.join("run/dbus/system_bus_socket").display()
        );
        SystemdBus {
            other: Some((address, root)),
            ..SystemdBus::default()
        }
    }

    /// Returns the root directory of this systemd.
    pub fn root(&self) -> &Path {
        self.other.as_ref().map_or(Path::new("/"), |(_, root)| root)
    }

    async fn connect(&self) -> zbus::Result<Connection> {
        match &self.other {
            None => Connection::system().await,
            Some((address, _)) => {
                zbus::connection::Builder::address(address.as_str())
                    .build()
                    .await
            }
        }
    }

    /// Returns a proxy for systemd's manager, connecting if necessary.
    pub async fn manager(&self) -> zbus::Result<Proxy<'static>> {
        let mut connection = self.connection.lock().await;
        let live = match connection.as_ref().filter(|c| !c.is_closed()) {
            Some(live) => live.clone(),
            None => {
                let new = self.connect().await?;
                let manager = proxy(&new, "/org/freedesktop/systemd1", MANAGER).await?;
                // Without a subscriber systemd sends no signals at all.
                manager.call::<_, _, ()>("Subscribe", &()).await?;
                connection.insert(new).clone()
            }
        };
        proxy(&live, "/org/freedesktop/systemd1", MANAGER).await
    }

    /// Keeps a unit loaded during `work`. systemd unloads an inactive, unreferenced unit and loses
    /// its condition results. It would then reread the unit files for every query, which delays a
    /// failover.
    pub async fn with_unit_loaded<T>(
        &self,
        name: &str,
        work: impl Future<Output = zbus::Result<T>>,
    ) -> zbus::Result<T> {
        let manager = self.manager().await?;
        let name = name.to_owned();
        let (referenced, is_referenced) = oneshot::channel();
        let (in_use, is_unused) = oneshot::channel::<()>();

        // A separate task holds the reference, so that it is released even if the caller is
        // cancelled.
        let reference = tokio::spawn(async move {
            if manager.call::<_, _, ()>("RefUnit", &name).await.is_ok() {
                let _ = referenced.send(());
                let _ = is_unused.await;
                let _ = manager.call::<_, _, ()>("UnrefUnit", &name).await;
            }
        });

        let _ = is_referenced.await;
        let result = work.await;
        drop(in_use);
        let _ = reference.await;
        result
    }
}

/// Returns a proxy for a systemd object, without a property cache.
pub async fn proxy(
    connection: &Connection,
    path: &str,
    interface: &'static str,
) -> zbus::Result<Proxy<'static>> {
    let builder = zbus::proxy::Builder::new(connection)
        .destination(SERVICE)
        .path(path.to_owned());
    builder
        .interface(interface)
        .cache_properties(CacheProperties::No)
        .build()
        .await
}

/// Returns the default for a property that this unit type or systemd version lacks. A lost
/// connection remains an error.
pub fn or_default<T: Default>(unit: &Proxy<'_>, property: zbus::Result<T>) -> zbus::Result<T> {
    match property {
        Err(_) if !unit.connection().is_closed() => Ok(T::default()),
        other => other,
    }
}

/// Waits for the next signal on any of the streams.
pub async fn next(signals: &mut [SignalStream<'_>]) -> zbus::Result<Message> {
    let gone = || zbus::Error::Failure("the connection to D-Bus was lost".to_owned());
    let any = poll_fn(|cx| {
        let mut polled = signals
            .iter_mut()
            .map(|signals| Pin::new(signals).poll_next(cx));
        polled.find(Poll::is_ready).unwrap_or(Poll::Pending)
    });
    any.await.ok_or_else(gone)
}

/// Awaits `call` and returns the signals that arrived meanwhile. They must be drained, because zbus
/// stops reading replies when a signal queue is full.
pub async fn while_draining<T>(
    signals: &mut [SignalStream<'_>],
    call: impl Future<Output = zbus::Result<T>>,
) -> (zbus::Result<T>, Vec<Message>) {
    let mut call = std::pin::pin!(call);
    let mut seen = Vec::new();
    loop {
        tokio::select! {
            biased;
            answer = &mut call => return (answer, seen),
            signal = next(signals) => match signal {
                Ok(signal) => seen.push(signal),
                Err(error) => return (Err(error), seen),
            },
        }
    }
}

/// A request to systemd that had no result.
#[derive(Debug, thiserror::Error)]
pub enum BusError {
    #[error("D-Bus request to systemd failed: {0}")]
    Request(zbus::Error),
    #[error("timed out after {0:?} waiting for systemd")]
    Timeout(Duration),
}

/// Runs `work` with a timeout.
pub async fn within<T>(
    limit: Duration,
    work: impl Future<Output = zbus::Result<T>>,
) -> Result<T, BusError> {
    match tokio::time::timeout(limit, work).await {
        Ok(result) => result.map_err(BusError::Request),
        Err(_) => Err(BusError::Timeout(limit)),
    }
}

/// Whether `error` is the D-Bus error whose name ends in `name`.
pub fn is_method_error(error: &zbus::Error, name: &str) -> bool {
    matches!(error, zbus::Error::MethodError(full, ..) if full.as_str().ends_with(name))
}
