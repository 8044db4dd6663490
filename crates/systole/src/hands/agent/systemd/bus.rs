//! The way to systemd: the system bus.
//! Not here: what is asked.

use std::future::poll_fn;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::sync::Mutex;
use zbus::export::futures_core::Stream;
use zbus::proxy::{CacheProperties, SignalStream};
use zbus::{Connection, Message, Proxy};

const SERVICE: &str = "org.freedesktop.systemd1";
const MANAGER: &str = "org.freedesktop.systemd1.Manager";
pub const UNIT: &str = "org.freedesktop.systemd1.Unit";
pub const PROPERTIES: &str = "org.freedesktop.DBus.Properties";

/// The system bus, connected when first needed and again after it was lost.
#[derive(Debug, Clone, Default)]
pub struct Bus {
    connection: Arc<Mutex<Option<Connection>>>,
    /// Of another systemd than that of this machine: the address of its bus, and its root.
    other: Option<(String, PathBuf)>,
}

impl Bus {
    /// The bus of a systemd that has another root.
    #[cfg(test)]
    pub fn below(root: PathBuf) -> Bus {
        let address = format!("unix:path={}", root.join("run/dbus/system_bus_socket").display());
        Bus { other: Some((address, root)), ..Bus::default() }
    }

    /// Where the files of its machine begin.
    pub fn root(&self) -> &Path {
        self.other.as_ref().map_or(Path::new("/"), |(_, root)| root)
    }

    async fn connect(&self) -> zbus::Result<Connection> {
        match &self.other {
            None => Connection::system().await,
            Some((address, _)) => zbus::connection::Builder::address(address.as_str()).build().await,
        }
    }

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

    /// Keeps a unit loaded during `work`. systemd forgets an inactive unit that nobody refers to, and with it what its
    /// conditions were. It then reads the files again for each question, while a takeover waits.
    pub async fn keeping<T>(&self, name: &str, work: impl Future<Output = zbus::Result<T>>) -> zbus::Result<T> {
        let manager = self.manager().await?;
        let kept = manager.call::<_, _, ()>("RefUnit", &name).await.is_ok();
        let result = work.await;
        if kept {
            let _ = manager.call::<_, _, ()>("UnrefUnit", &name).await;
        }
        result
    }
}

pub async fn proxy(connection: &Connection, path: &str, interface: &'static str) -> zbus::Result<Proxy<'static>> {
    let builder = zbus::proxy::Builder::new(connection).destination(SERVICE).path(path.to_owned());
    builder.interface(interface).cache_properties(CacheProperties::No).build().await
}

/// The next signal of any of these.
pub async fn next(signals: &mut [SignalStream<'_>]) -> zbus::Result<Message> {
    let gone = || zbus::Error::Failure("the connection to D-Bus was lost".to_owned());
    let any = poll_fn(|cx| {
        let mut polled = signals.iter_mut().map(|signals| Pin::new(signals).poll_next(cx));
        polled.find(Poll::is_ready).unwrap_or(Poll::Pending)
    });
    any.await.ok_or_else(gone)
}

/// Waits for an answer while signals go on being taken, as the library reads no answer either when too many of them wait;
/// gives those that came meanwhile.
pub async fn beside<T>(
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

pub async fn within<T>(limit: Duration, work: impl Future<Output = zbus::Result<T>>) -> Result<T, String> {
    match tokio::time::timeout(limit, work).await {
        Ok(result) => result.map_err(|error| format!("systemd does not answer over D-Bus: {error}")),
        Err(_) => Err(format!("no result within {limit:?}")),
    }
}

pub fn is(error: &zbus::Error, name: &str) -> bool {
    matches!(error, zbus::Error::MethodError(full, ..) if full.as_str().ends_with(name))
}
