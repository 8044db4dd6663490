//! Tests of the `sd_notify` client.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::*;

fn heard(socket: &UnixDatagram) -> String {
    let mut buffer = [0_u8; 512];
    let n = socket.recv(&mut buffer).unwrap();
    String::from_utf8(buffer[..n].to_vec()).unwrap()
}

#[test]
fn sends_one_datagram_to_an_abstract_socket() {
    let name = format!("systole-notify-{}", std::process::id());
    let manager = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).unwrap()).unwrap();
    let notifier = SystemdNotifier::to(format!("@{name}").as_bytes()).unwrap();
    notifier.send(&[SystemdMessage::Ready, SystemdMessage::Status("two\nlines"), SystemdMessage::MainPid(7)]).unwrap();
    assert_eq!(heard(&manager), "READY=1\nSTATUS=two lines\nMAINPID=7");
}

#[test]
fn notifies_a_socket_path() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("notify");
    let manager = UnixDatagram::bind(&path).unwrap();
    let notifier = SystemdNotifier::to(path.as_os_str().as_bytes()).unwrap();
    notifier.send(&[SystemdMessage::Watchdog]).unwrap();
    assert_eq!(heard(&manager), "WATCHDOG=1");
    notifier.send(&[SystemdMessage::Stopping]).unwrap();
    assert_eq!(heard(&manager), "STOPPING=1");
}

#[test]
fn a_manager_that_is_gone_or_deaf_is_an_error_and_never_a_wait() {
    let name = format!("systole-deaf-{}", std::process::id());
    let notifier = SystemdNotifier::to(format!("@{name}").as_bytes()).unwrap();
    assert!(notifier.send(&[SystemdMessage::Ready]).is_err());
    let _deaf = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).unwrap()).unwrap();
    let full = (0..100_000).find_map(|_| notifier.send(&[SystemdMessage::Watchdog]).err()).unwrap();
    assert_eq!(full.kind(), io::ErrorKind::WouldBlock);
}

#[test]
fn an_address_of_another_kind_is_refused() {
    assert_eq!(SystemdNotifier::to(b"vsock:2:1").unwrap_err().kind(), io::ErrorKind::InvalidInput);
}
