//! Finds listening sockets and their processes, in the caller's network namespace.

use super::processes::ProcessStat;
use rustix::io::Errno;
use rustix::net::{self, AddressFamily, SocketFlags, SocketType};
use std::fs::{read_dir, read_link};
use std::io::{BufRead, BufReader};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// The `TCP_LISTEN` state in /proc/net/tcp. The kernel lists these sockets first.
const LISTENS: &str = "0A";
/// The state of a socket without a peer in /proc/net/udp.
const UNCONNECTED: &str = "07";

/// Returns whether the address is in use. A loopback address stands for the wildcard address. This
/// tries to bind, because listing the sockets can take 10 ms, which is too slow during a failover.
pub fn is_taken(at: SocketAddr) -> bool {
    let bind_address = match at.ip() {
        ip if !ip.is_loopback() => at,
        IpAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, at.port()).into(),
        IpAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, at.port()).into(),
    };
    let family = if bind_address.is_ipv4() {
        AddressFamily::INET
    } else {
        AddressFamily::INET6
    };
    let tried = net::socket_with(family, SocketType::STREAM, SocketFlags::CLOEXEC, None).and_then(
        |socket| {
            // Ignore sockets in `TIME_WAIT`, which do not block a server.
            net::sockopt::set_socket_reuseaddr(&socket, true)?;
            net::bind(&socket, &bind_address)
        },
    );
    match tried {
        // Only root can bind low ports, so other users fall back to the socket table.
        Err(Errno::ACCESS) => !sockets(at).is_empty(),
        tried => tried == Err(Errno::ADDRINUSE),
    }
}

/// Every listening socket, with its inode.
pub fn listeners() -> impl Iterator<Item = (SocketAddr, String)> {
    let listeners: Vec<_> = match systole_sys::netlink::tcp_listeners() {
        Ok(listeners) => listeners
            .into_iter()
            .map(|(at, inode)| (at, inode.to_string()))
            .collect(),
        Err(_) => listeners_in_proc().collect(),
    };
    listeners.into_iter()
}

/// The fallback for kernels without `tcp_diag`. It is slow, because the kernel scans its whole
/// table of connections.
fn listeners_in_proc() -> impl Iterator<Item = (SocketAddr, String)> {
    ["tcp", "tcp6"]
        .into_iter()
        .flat_map(|table| rows(table).map_while(|line| socket_in_state(&line, LISTENS)))
}

/// Every UDP socket that takes datagrams from anybody, with its inode.
pub fn udp_listeners() -> impl Iterator<Item = (SocketAddr, String)> {
    ["udp", "udp6"]
        .into_iter()
        .flat_map(|table| rows(table).filter_map(|line| socket_in_state(&line, UNCONNECTED)))
}

/// The inode of every listening Unix socket.
///
/// # Errors
/// The kernel's table cannot be read.
pub fn unix_listeners() -> std::io::Result<Vec<String>> {
    const ACCEPTS_CONNECTIONS: &str = "00010000";
    let table = std::fs::read("/proc/thread-self/net/unix")?;

    let mut inodes = Vec::new();
    for line in String::from_utf8_lossy(&table).lines() {
        let columns: Vec<_> = line.split_whitespace().collect();
        if let [_, _, _, ACCEPTS_CONNECTIONS, _, _, inode, ..] = columns[..] {
            inodes.push(inode.to_owned());
        }
    }
    Ok(inodes)
}

/// Reads a table of sockets. That of IPv6 may not exist.
fn rows(table: &str) -> impl Iterator<Item = String> + use<> {
    let file = std::fs::File::open(format!("/proc/thread-self/net/{table}"));
    let lines = file
        .into_iter()
        .flat_map(|file| BufReader::new(file).lines());
    lines.map_while(Result::ok).skip(1)
}

/// Returns the address of a socket that listens on `port`.
pub fn address_on_port(port: u16) -> Option<SocketAddr> {
    listeners().map(|(at, _)| at).find(|at| at.port() == port)
}

/// Returns the listening sockets that conflict with `at`, as `socket:[INODE]`.
pub fn sockets(at: SocketAddr) -> Vec<String> {
    let conflicts = |(local, _): &(SocketAddr, String)| {
        let everywhere = local.ip().is_unspecified() || at.ip().is_loopback();
        local.port() == at.port() && (everywhere || local.ip() == at.ip())
    };
    listeners()
        .filter(conflicts)
        .map(|(_, inode)| format!("socket:[{inode}]"))
        .collect()
}

/// Returns whether the process has one of the sockets open.
pub fn has(pid: i32, sockets: &[String]) -> bool {
    open_files(pid).any(|link| sockets.contains(&link))
}

/// The targets of a process's file descriptors.
pub fn open_files(pid: i32) -> impl Iterator<Item = String> {
    let open = read_dir(format!("/proc/{pid}/fd"))
        .into_iter()
        .flatten()
        .flatten();
    open.filter_map(|entry| {
        read_link(entry.path())
            .ok()?
            .into_os_string()
            .into_string()
            .ok()
    })
}

/// Sums the context switches of the processes that listen on `at`. The sum grows when a live server
/// handles a request. Returns `None` if there is no such process, or if one is runnable and may
/// just be waiting for a CPU.
pub fn context_switches(at: SocketAddr) -> Option<u64> {
    let sockets = sockets(at);
    let listen = ProcessStat::all()
        .into_iter()
        .filter(|process| has(process.pid, &sockets));
    let threads = |process: ProcessStat| {
        read_dir(format!("/proc/{}/task", process.pid))
            .into_iter()
            .flatten()
            .flatten()
    };
    let all: Option<Vec<u64>> = listen
        .flat_map(threads)
        .filter_map(|thread| std::fs::read_to_string(thread.path().join("status")).ok())
        .map(|status| thread_context_switches(&status))
        .collect();
    all.filter(|switches| !switches.is_empty())
        .map(|switches| switches.iter().sum())
}

/// Reads a thread's context switches from its `status` file. Returns `None` while it is runnable.
fn thread_context_switches(status: &str) -> Option<u64> {
    let value = |name: &str| {
        status
            .lines()
            .find_map(|line| line.strip_prefix(name))
            .map(str::trim)
    };
    let count = |name| value(name).and_then(|count| count.parse::<u64>().ok());
    let is_runnable = value("State:")?.starts_with('R');
    (!is_runnable)
        .then_some(count("voluntary_ctxt_switches:")? + count("nonvoluntary_ctxt_switches:")?)
}

/// Parses a line of /proc/net/tcp or udp into the local address and inode, if the socket is in this
/// state.
fn socket_in_state(line: &str, state: &str) -> Option<(SocketAddr, String)> {
    let mut words = line.split_whitespace().skip(1);
    let (address, port) = words.next()?.split_once(':')?;
    if words.nth(1)? != state {
        return None;
    }
    let part = |at: usize| u32::from_str_radix(address.get(at * 8..at * 8 + 8)?, 16).ok();
    let ip: IpAddr = match address.len() {
        8 => Ipv4Addr::from(part(0)?.to_ne_bytes()).into(),
        _ => {
            let mut bytes = [0; 16];
            for (at, to) in bytes.as_chunks_mut().0.iter_mut().enumerate() {
                *to = part(at)?.to_ne_bytes();
            }
            Ipv6Addr::from(bytes).to_canonical()
        }
    };
    Some((
        SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?),
        words.nth(5)?.to_owned(),
    ))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;
    use std::net::{TcpListener, TcpStream};
    use systole_drivers::testing::{in_private_network, ip};

    #[test]
    fn netlink_and_proc_list_the_same_listeners_and_no_connections() {
        in_private_network(|| async {
            ip("link set lo up");
            let _servers = ["127.0.0.1:80", "[::]:443", "[::ffff:127.0.0.2]:8080"]
                .map(|at| TcpListener::bind(at).unwrap());
            let _client = TcpStream::connect("127.0.0.1:80").unwrap();
            let found: BTreeSet<_> = listeners().collect();
            let addresses: Vec<_> = found.iter().map(|(at, _)| at.to_string()).collect();
            assert_eq!(addresses, ["127.0.0.1:80", "127.0.0.2:8080", "[::]:443"]);
            assert_eq!(found, listeners_in_proc().collect());
        });
    }
}
