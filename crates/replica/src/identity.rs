//! Tells whose a process or a local socket is. Any user can choose a process's name and listen on
//! a free port, but nobody can choose a user ID or a system unit.

use crate::error::{IoContext, Result};
use crate::files;
use rustix::process::{Pid, Uid, geteuid};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::AsFd;
use std::path::PathBuf;
use systole_io::process::credentials::Credentials;
use systole_sys::netlink;

/// Whether `user` is root or the account that this thread acts as. Only these may run the database.
pub fn is_trusted(user: Uid) -> bool {
    user.is_root() || user == geteuid()
}

/// A process, which may exit at any time. Each question then returns `None` or false.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Process(pub Pid);

impl Process {
    /// Parses a process ID.
    pub fn parse(text: &str) -> Option<Process> {
        Pid::from_raw(text.parse().ok().filter(|pid| *pid > 0)?).map(Process)
    }

    /// Lists the processes in `/proc`.
    pub fn all() -> Result<Vec<Process>> {
        let entries = files::list("/proc")?.into_iter();
        Ok(entries
            .filter_map(|path| Process::parse(&files::name(&path)))
            .collect())
    }

    /// Returns the path of an entry in the process's directory in `/proc`.
    pub fn file(self, name: &str) -> PathBuf {
        format!("/proc/{}/{name}", self.0.as_raw_pid()).into()
    }

    /// Returns the real user ID, which a set-user-ID program does not change.
    pub fn owner(self) -> Option<Uid> {
        Some(Uid::from_raw(Credentials::read(self.file("status"))?.user))
    }

    /// Returns the system unit that contains the process, such as `mariadb.service`.
    pub fn unit(self) -> Option<String> {
        let groups = files::read_text(self.file("cgroup")).ok()?;
        // `hidepid` can hide process 1, whose group matters only in some containers.
        let init = files::read_text("/proc/1/cgroup").unwrap_or_default();
        system_unit(&groups, &init).map(str::to_owned)
    }

    /// Whether the process has yet to exit. Unlike `/proc`, this cannot be hidden.
    pub fn exists(self) -> bool {
        rustix::process::test_kill_process(self.0) != Err(rustix::io::Errno::SRCH)
    }

    /// Moves the calling process beside this one, if that is in `unit`. systemd then ends both together.
    pub fn admit_to_unit(self, unit: &str) -> Result<()> {
        for line in files::read_text(self.file("cgroup"))?.lines() {
            let (mounts, group) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
                [_, "name=systemd", group] => (&["/systemd"][..], group),
                [_, "", group] => (&["", "/unified"][..], group),
                _ => continue,
            };
            for mount in mounts {
                let members = format!("/sys/fs/cgroup{mount}{group}/cgroup.procs");
                if group.ends_with(unit) && files::exists(&members)? {
                    std::fs::write(&members, "0").context("write", &members)?;
                }
            }
        }
        Ok(())
    }
}

/// Returns the path in systemd's hierarchy from the text of `/proc/PID/cgroup`.
fn systemd_group(groups: &str) -> Option<&str> {
    let path_in = |hierarchy| {
        groups.lines().find_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
            (controllers == hierarchy).then_some(path)
        })
    };
    path_in("name=systemd").or_else(|| path_in(""))
}

/// Returns the first component that is not a slice. Below it, a user or a container can create
/// groups of any name.
fn system_unit<'a>(groups: &'a str, groups_of_init: &str) -> Option<&'a str> {
    let top = systemd_group(groups_of_init).and_then(|path| path.strip_suffix("/init.scope"));
    let path = systemd_group(groups)?.strip_prefix(top.unwrap_or_default())?;
    path.strip_prefix('/')?
        .split('/')
        .find(|name| !name.ends_with(".slice"))
        .filter(|name| name.ends_with(".service") || name.ends_with(".scope"))
}

/// Returns the user who listens at the other end of a connected Unix socket.
pub fn unix_listener(connection: impl AsFd) -> Result<Uid> {
    let credentials = rustix::net::sockopt::socket_peercred(connection);
    Ok(credentials.context("find the owner of", "a socket")?.uid)
}

/// Returns the user who has accepted a TCP connection within this host. The kernel knows that only
/// from `accept` to `close`, so call this after the server's first message.
pub fn tcp_acceptor(connection: &TcpStream) -> Result<Option<Uid>> {
    let ends = || Ok::<_, std::io::Error>((connection.peer_addr()?, connection.local_addr()?));
    let (server, client) = ends().context("find the owner of", "a TCP connection")?;
    tcp_owner(server, client)
}

/// Returns the user who holds one end of a TCP connection within this host.
pub fn tcp_owner(end: SocketAddr, other_end: SocketAddr) -> Result<Option<Uid>> {
    let owner =
        netlink::tcp_owner(end, other_end).context("find the owner of", "a TCP connection")?;
    Ok(owner.map(Uid::from_raw))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::account::Account;
    use std::net::TcpListener;
    use std::os::unix::net::{UnixListener, UnixStream};
    use std::os::unix::process::CommandExt;

    #[test]
    fn a_unit_of_a_user_or_a_container_is_not_a_system_unit() {
        let unit = |path: &str| system_unit(path, "0::/init.scope\n").map(str::to_owned);
        for (groups, expected) in [
            ("0::/system.slice/db.service\n", Some("db.service")),
            ("0::/a.slice/a-b.slice/db.service/x\n", Some("db.service")),
            (
                "1:name=systemd:/a.slice/db.service\n0::/\n",
                Some("db.service"),
            ),
            (
                "0::/user.slice/user@33.service/system.slice/db.service\n",
                Some("user@33.service"),
            ),
            ("0::/docker/1f/system.slice/db.service\n", None),
            ("0::/../system.slice/db.service\n", None),
            ("0::/\n", None),
        ] {
            assert_eq!(unit(groups).as_deref(), expected, "{groups}");
        }
        assert_eq!(
            system_unit("0::/lxc/a/a.slice/db.service\n", "0::/lxc/a/init.scope\n"),
            Some("db.service")
        );
    }

    #[test]
    fn a_process_belongs_to_the_user_who_started_it() {
        let user = Account::NOBODY.uid;
        let mut child = std::process::Command::new("sleep")
            .arg("60")
            .uid(user.as_raw())
            .spawn()
            .unwrap();
        let process = Process::parse(&child.id().to_string()).unwrap();
        let seen = (Process::all().unwrap().contains(&process), process.owner());
        child.kill().unwrap();
        child.wait().unwrap();

        assert_eq!(seen, (true, Some(user)));
        assert_eq!(process.owner(), None);
    }

    #[test]
    fn a_unix_socket_belongs_to_the_user_who_listens() {
        let directory = Account::NOBODY.directory();
        let path = directory.path().join("socket");
        let _listener = Account::NOBODY.run(|| UnixListener::bind(&path).unwrap());
        let owner = unix_listener(UnixStream::connect(&path).unwrap()).unwrap();
        assert_eq!(owner, Account::NOBODY.uid);
        assert!(!is_trusted(owner));
    }

    #[test]
    fn a_tcp_connection_has_an_owner_only_while_it_is_accepted() {
        let listener = Account::NOBODY.run(|| TcpListener::bind("127.0.0.1:0").unwrap());
        let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        assert_eq!(tcp_acceptor(&client).unwrap(), None);

        let accepted = Account::NOBODY.run(|| listener.accept().unwrap());
        assert_eq!(tcp_acceptor(&client).unwrap(), Some(Account::NOBODY.uid));

        drop(accepted);
        assert_eq!(tcp_acceptor(&client).unwrap(), None);
    }
}
