//! Tests of serial ports and their lock files, on pseudo-terminals.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::*;
use crate::pty::{Pty, lose_carrier, null_modem};
use crate::testing::{LONG, until, wait_for};
use std::fs;

/// Opens a port at 19200 baud without a lock file.
fn line(pty: &Pty) -> SerialLink {
    SerialLink::open_locking::<&str>(&pty.path, 19200, &[]).unwrap()
}

fn read(link: &mut SerialLink) -> Vec<u8> {
    let fd = link.as_fd().try_clone_to_owned().unwrap();
    let mut buf = [0_u8; 4096];
    let n = wait_for(&fd, || link.read(&mut buf).unwrap());
    buf[..n].to_vec()
}

/// Copies one chunk between the two ends of the simulated cable.
fn carry(from: &Pty, to: &Pty) {
    let mut buf = [0_u8; 4096];
    let n = rustix::io::read(&from.master, &mut buf).unwrap();
    assert_eq!(rustix::io::write(&to.master, &buf[..n]).unwrap(), n);
}

#[test]
fn bytes_cross_the_cable_unchanged_both_ways() {
    let ends = null_modem().unwrap();
    let mut a = line(&ends[0]);
    let mut b = line(&ends[1]);
    // Send all 256 byte values: none may be translated, stripped, echoed or treated as a control
    // character.
    let all: Vec<u8> = (0..=255).collect();
    assert_eq!(a.write(&all).unwrap(), all.len());
    carry(&ends[0], &ends[1]);
    let mut got = read(&mut b);
    while got.len() < all.len() {
        got.extend(read(&mut b));
    }
    assert_eq!(got, all);
    assert_eq!(b.read(&mut [0; 10]).unwrap(), None);
    assert_eq!(a.read(&mut [0; 10]).unwrap(), None, "an echo");
    b.write(b">>>\n").unwrap();
    carry(&ends[1], &ends[0]);
    assert_eq!(read(&mut a), b">>>\n");
}

#[test]
fn port_is_raw_with_flow_control() {
    let pty = Pty::open().unwrap();
    let link = SerialLink::open_locking::<&str>(&pty.path, 115_200, &[]).unwrap();
    let set = tcgetattr(&link.fd).unwrap();
    assert_eq!((set.input_speed(), set.output_speed()), (115_200, 115_200));
    let wanted =
        ControlModes::CS8 | ControlModes::CLOCAL | ControlModes::CREAD | ControlModes::CRTSCTS;
    assert!(set.control_modes.contains(wanted));
    assert!(
        !set.control_modes
            .intersects(ControlModes::PARENB | ControlModes::CSTOPB)
    );
    assert!(
        !set.input_modes.intersects(
            InputModes::ISTRIP | InputModes::IGNCR | InputModes::ICRNL | InputModes::IXON
        )
    );
    for baud in BAUDS {
        let mut line = tcgetattr(&link.fd).unwrap();
        make_raw(&mut line, baud).unwrap();
        assert_eq!(line.output_speed(), baud);
    }
}

#[test]
fn what_was_there_before_is_thrown_away() {
    let pty = Pty::open().unwrap();
    rustix::io::write(&pty.master, b"old generation").unwrap();
    let mut link = line(&pty);
    assert_eq!(link.read(&mut [0; 100]).unwrap(), None);
    rustix::io::write(&pty.master, b"new").unwrap();
    assert_eq!(read(&mut link), b"new");
}

#[test]
fn a_stuck_line_takes_no_more_and_never_blocks() {
    let pty = Pty::open().unwrap();
    let mut link = line(&pty);
    // Nobody reads at the other end.
    let written = (0..1000)
        .map(|_| link.write(&[b'x'; 512]).unwrap())
        .take_while(|n| *n > 0)
        .sum::<usize>();
    // A further write may succeed: the kernel moves bytes to the other end's input buffer in the
    // background.
    assert!(
        (1..1000 * 512).contains(&written),
        "{written} bytes were taken"
    );
    // A pty has no output queue, so check only that querying and flushing succeed.
    link.queued_output().unwrap();
    link.discard_output().unwrap();
    assert_eq!(link.queued_output().unwrap(), 0);
}

#[test]
fn a_hang_up_is_an_error() {
    let pty = Pty::open().unwrap();
    let mut link = line(&pty);
    drop(pty);
    // Wait for the hang-up: a child process of another test may hold a copy of the pty's master
    // until it calls exec.
    let fd = link.as_fd().try_clone_to_owned().unwrap();
    let error = wait_for(&fd, || link.read(&mut [0; 10]).err());
    assert_eq!(error.kind(), io::ErrorKind::BrokenPipe);
    assert_eq!(
        link.write(b"x").unwrap_err().kind(),
        io::ErrorKind::BrokenPipe
    );
}

#[test]
fn carrier_is_monitored_once_data_arrive() {
    let pty = Pty::open().unwrap();
    let mut link = line(&pty);
    assert!(!link.reports_power(), "nobody has spoken yet");
    assert!(
        !lose_carrier(&link.fd).unwrap(),
        "a signal that means nothing hangs nothing up"
    );
    rustix::io::write(&pty.master, b"here").unwrap();
    assert_eq!(read(&mut link), b"here");
    assert!(link.reports_power());
    assert!(lose_carrier(&link.fd).unwrap());
    let fd = link.as_fd().try_clone_to_owned().unwrap();
    assert_eq!(
        wait_for(&fd, || link.read(&mut [0; 10]).err()).kind(),
        io::ErrorKind::BrokenPipe
    );
    // After reopening, the carrier is ignored for a while, so that a loose contact cannot cause
    // endless hang-ups.
    let mut link = link.open_again().unwrap();
    rustix::io::write(&pty.master, b"back").unwrap();
    assert_eq!(read(&mut link), b"back");
    assert!(!link.reports_power() && !lose_carrier(&link.fd).unwrap());
    assert!(
        tcgetattr(&link.fd)
            .unwrap()
            .control_modes
            .contains(ControlModes::CLOCAL)
    );
}

#[test]
fn a_port_that_the_kernel_never_hangs_up_ends_when_its_signal_falls() {
    let pty = Pty::open().unwrap();
    let mut link = line(&pty);
    let up = std::sync::Arc::new(std::sync::atomic::AtomicBool::new(true));
    let signal = std::sync::Arc::clone(&up);
    let fallen: power::CarrierPoll = Box::new(move |_| !signal.load(Ordering::Relaxed));
    link.incoming =
        reader::start_with_poll(link.fd.try_clone().unwrap(), false, Some(fallen)).unwrap();
    for word in [&b"here"[..], b"and here"] {
        rustix::io::write(&pty.master, word).unwrap();
        assert_eq!(read(&mut link), word);
    }
    assert!(link.reports_power());
    up.store(false, Ordering::Relaxed);
    let fd = link.as_fd().try_clone_to_owned().unwrap();
    assert_eq!(
        wait_for(&fd, || link.read(&mut [0; 10]).err()).kind(),
        io::ErrorKind::BrokenPipe
    );
}

#[test]
fn an_open_port_is_looked_at_without_disturbing_it() {
    let pty = Pty::open().unwrap();
    let mut link = line(&pty);
    assert_eq!(
        modem_signals(&pty.path).unwrap(),
        None,
        "a pseudo terminal has no signals"
    );
    rustix::io::write(&pty.master, b"on").unwrap();
    assert_eq!(read(&mut link), b"on");
    assert!(
        modem_signals(Path::new("/dev/ttyNONE"))
            .unwrap_err()
            .to_string()
            .contains("no such device")
    );
}

#[test]
fn dropping_the_link_stops_its_reader_thread() {
    let pty = Pty::open().unwrap();
    let link = line(&pty);
    let Pty {
        master,
        path: _,
        _line: kept_open,
    } = pty;
    drop((kept_open, link));
    let mut fds = [crate::wait::PollFd::new(
        &master,
        crate::wait::PollFlags::IN,
    )];
    crate::wait::poll(&mut fds, Some(LONG)).unwrap();
    assert!(crate::wait::broken(&fds[0]), "somebody still holds it");
}

#[test]
fn open_errors_name_the_cause() {
    let open = |path: &str, baud| {
        SerialLink::open_locking::<&str>(Path::new(path), baud, &[])
            .unwrap_err()
            .to_string()
    };
    let text = open("/dev/ttyNONE", 19200);
    assert!(
        text.contains("/dev/ttyNONE") && text.contains("no such device"),
        "{text}"
    );
    let text = open("/dev/null", 19200);
    assert!(text.contains("not a serial port"), "{text}");
    let text = open("/dev/ttyS0", 12345);
    assert!(text.contains("12345") && text.contains("19200"), "{text}");
}

fn lock_name(pty: &Pty) -> String {
    format!(
        "LCK..{}",
        pty.path
            .strip_prefix("/dev")
            .unwrap()
            .display()
            .to_string()
            .replace('/', "")
    )
}

#[test]
fn the_lock_is_there_while_the_line_is_open() {
    let dir = tempfile::tempdir().unwrap();
    let pty = Pty::open().unwrap();
    let file = dir.path().join(lock_name(&pty));
    let missing = dir.path().join("no-such-directory");
    let link =
        SerialLink::open_locking(&pty.path, 19200, &[missing.as_path(), dir.path()]).unwrap();
    assert!(link.locked());
    assert_eq!(
        fs::read_to_string(&file).unwrap(),
        format!("{:>10}\n", std::process::id())
    );
    // Opening the same port through a symbolic link must find the same lock.
    let alias = dir.path().join("modem");
    std::os::unix::fs::symlink(&pty.path, &alias).unwrap();
    let text = SerialLink::open_locking(&alias, 19200, &[dir.path()])
        .unwrap_err()
        .to_string();
    assert!(text.contains("this process already uses it"), "{text}");
    drop(link);
    assert!(!file.exists());
    assert_eq!(
        fs::read_dir(dir.path()).unwrap().count(),
        1,
        "only the alias is left"
    );
}

#[test]
fn a_user_without_access_to_the_line_cannot_lock_it() {
    use rustix::fs::{Mode, OFlags};
    use std::os::unix::fs::{MetadataExt, lchown, symlink};

    let dir = tempfile::tempdir().unwrap();
    let pty = Pty::open().unwrap();
    let file = dir.path().join(lock_name(&pty));
    let open = || SerialLink::open_locking(&pty.path, 19200, &[dir.path()]).unwrap();
    // With musl, the standard library drops `O_PATH` from custom flags.
    let handle = rustix::fs::open(&pty.path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty());
    let mut other = std::process::Command::new("sleep")
        .arg("1000")
        .stdin(handle.unwrap())
        .spawn()
        .unwrap();
    until(|| {
        fs::read(format!("/proc/{}/cmdline", other.id()))
            .unwrap()
            .starts_with(b"sleep\0")
    });

    for text in ["no number".to_owned(), other.id().to_string()] {
        fs::write(&file, text).unwrap();
        lchown(&file, Some(65534), None).unwrap();
        let link = open();
        assert!(link.locked());
        assert_eq!(file.metadata().unwrap().mode() & 0o007, 0);
    }
    other.kill().unwrap();
    other.wait().unwrap();

    symlink("/etc/passwd", &file).unwrap();
    assert!(open().locked());
    rustix::fs::mkfifoat(rustix::fs::CWD, &file, 0o600.into()).unwrap();
    assert!(open().locked());
    fs::create_dir(&file).unwrap();
    assert!(!open().locked());
}

/// Writes a lock file dated one hour ago.
fn old_lock(file: &Path, pid: u32) {
    fs::write(file, format!("{pid:>10}\n")).unwrap();
    let hour = std::time::Duration::from_secs(3600);
    fs::File::open(file)
        .unwrap()
        .set_modified(std::time::SystemTime::now() - hour)
        .unwrap();
}

#[test]
fn a_lock_counts_while_its_process_has_the_line() {
    let dir = tempfile::tempdir().unwrap();
    let pty = Pty::open().unwrap();
    let file = dir.path().join(lock_name(&pty));
    let open = || SerialLink::open_locking(&pty.path, 19200, &[dir.path()]);
    let sleep = |input: std::process::Stdio| {
        std::process::Command::new("sleep")
            .arg("1000")
            .stdin(input)
            .spawn()
    };
    let mut terminal = sleep(fs::File::open(&pty.path).unwrap().into()).unwrap();
    let mut other = sleep(std::process::Stdio::null()).unwrap();
    // `spawn` returns before the exec has closed the child's copies of our descriptors.
    until(|| {
        fs::read(format!("/proc/{}/cmdline", other.id()))
            .unwrap()
            .starts_with(b"sleep\0")
    });
    old_lock(&file, terminal.id());
    let refused = open().unwrap_err();
    assert_eq!(refused.kind(), io::ErrorKind::ResourceBusy);
    assert!(
        refused
            .to_string()
            .contains(&format!("process {} uses it", terminal.id())),
        "{refused}"
    );
    assert!(file.exists());
    // The lock's process ID has been reused by an unrelated program.
    old_lock(&file, other.id());
    drop(open().unwrap());
    // A fresh lock is respected even if its owner has not opened the port yet.
    fs::write(&file, format!("{:>10}\n", other.id())).unwrap();
    assert_eq!(open().unwrap_err().kind(), io::ErrorKind::ResourceBusy);
    // The lock's owner is a zombie.
    other.kill().unwrap();
    until(|| {
        fs::read_to_string(format!("/proc/{}/stat", other.id()))
            .unwrap()
            .contains(") Z ")
    });
    drop(open().unwrap());
    // Another Systole process is recognised by its flock, even before it opens the port.
    old_lock(&file, terminal.id());
    terminal.kill().unwrap();
    terminal.wait().unwrap();
    let held = fs::File::open(&file).unwrap();
    held.try_lock().unwrap();
    assert!(open().unwrap_err().to_string().contains("uses it"));
    // Unlock explicitly: closing the file does not release the flock while another test's child
    // process has a copy of the descriptor.
    held.unlock().unwrap();
    drop(open().unwrap());
    other.wait().unwrap();
    // Stale locks: one with our own process ID, and one whose owner died before writing it.
    for left in [format!("{:>10}\n", std::process::id()), String::new()] {
        fs::write(&file, left).unwrap();
        drop(open().unwrap());
    }
    fs::write(&file, "minicom").unwrap();
    assert!(
        open()
            .unwrap_err()
            .to_string()
            .contains("contains no process ID")
    );
}
