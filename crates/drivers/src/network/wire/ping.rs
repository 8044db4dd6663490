//! Pings a host from a chosen local address.

use crate::network::sockets::ReadReadiness;
use std::net::Ipv4Addr;
use std::time::Duration;
use systole_sys::icmp::EchoSocket;

const TRIES: u16 = 3;
const TIMEOUT: Duration = Duration::from_millis(300);

/// Whether `host` answers one of three pings from the address `from`.
pub async fn answers(host: Ipv4Addr, from: Ipv4Addr) -> std::io::Result<bool> {
    let mut echo = EchoSocket::open_at((std::process::id() & 0xffff) as u16, from)?;
    let arrivals = ReadReadiness::at(&echo)?;
    for sequence in 0..TRIES {
        // A missing route counts as a missing answer.
        let _ = echo.send(host, sequence, b"systole");
        let end = tokio::time::Instant::now() + TIMEOUT;
        while let Ok(arrived) = tokio::time::timeout_at(end, arrivals.next()).await {
            arrived?;
            while let Some(reply) = echo.receive()? {
                if reply.from == host {
                    return Ok(true);
                }
            }
        }
    }
    Ok(false)
}
