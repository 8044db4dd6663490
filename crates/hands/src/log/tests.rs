//! Wording, formats and bad targets of the log.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::line::{LINE_MAX, LogLine};
use super::queue::Warn;
use super::{DaemonLog, limit, syslog};
use crate::tests::startup_message;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use systole_drivers::task::Locked;
use systole_drivers::testing::{LONG, block_until};
use systole_protocol::bridge::LogLevel;
use systole_protocol::text::clean;
use systole_sys::localtime::local_time;
use systole_types::{Event, LinkName, NodeName};

fn beta() -> NodeName {
    NodeName::new("beta").unwrap()
}

fn line(text: &str) -> LogLine {
    LogLine::new(1_795_368_774_250, LogLevel::Info, text, None, "alpha", 18)
}

#[test]
fn the_daemon_line_has_heartbeats_format() {
    let time = local_time(1_795_368_774);
    let stamp = format!(
        "Nov {:2} {:02}:{:02}:{:02}",
        time.day, time.hour, time.minute, time.second
    );
    assert_eq!(
        line("text").heartbeat(),
        format!("{stamp} alpha heartbeat: [18]: info: text")
    );
    let warn = LogLine {
        level: LogLevel::Warn,
        ..line("text")
    };
    assert!(warn.heartbeat().ends_with("[18]: WARN: text"));
    let shown = super::stdout::human(&warn, false);
    assert_eq!(
        shown,
        format!(
            "{:02}:{:02}:{:02}  WARN: text\n",
            time.hour, time.minute, time.second
        )
    );
    assert_eq!(super::stdout::journal(&warn), "<4>text\n");
}

#[test]
fn json_is_one_object_with_the_event() {
    let event = Event::HandsUp;
    let text = LogLine::new(
        1_795_368_774_250,
        LogLevel::Info,
        "it said \"ready\"",
        Some(&event),
        "alpha",
        18,
    )
    .json();
    let value: serde_json::Value = serde_json::from_str(&text).unwrap();
    assert_eq!(value["text"], "it said \"ready\"");
    assert_eq!(value["event"]["event"], "hands_up");
    assert_eq!(value["at_ms"], 1_795_368_774_250_u64);
    assert!(!text.contains('\n'));
}

#[test]
fn nothing_foreign_goes_into_a_line_as_it_is_and_no_line_is_long() {
    let forged = line("a\nNov 22 17:32:54 alpha heartbeat: [18]: info: forged\x1b[2J\u{202e}\0");
    assert_eq!(
        forged.text,
        "a\\nNov 22 17:32:54 alpha heartbeat: [18]: info: forged\\u{1b}[2J\\u{202e}\\u{0}"
    );
    let node = "n".repeat(99);
    for text in ["\u{1}".repeat(5000), "é".repeat(5000), "x".repeat(1 << 20)] {
        let long = LogLine::new(0, LogLevel::Notice, &text, None, &node, u32::MAX);
        assert!(
            long.heartbeat().len() < LINE_MAX,
            "{}",
            long.heartbeat().len()
        );
        assert!(long.text.ends_with("..."));
    }
    assert_eq!(clean("abcdef", 6), "abcdef");
    assert_eq!(clean("abcdefg", 6), "abc...");
}

#[test]
fn a_repeated_line_is_held_back_and_counted() {
    let mut limit = limit::RepeatLimiter::default();
    let begun = Instant::now();
    let passed = (0..10)
        .filter(|_| limit.pass(begun, LogLevel::Info, "again"))
        .count();
    assert_eq!(passed, 3);
    assert!(limit.pass(begun, LogLevel::Info, "another"));
    assert_eq!(limit.next_due(), Some(begun + limit::WINDOW));
    assert!(limit.due(begun).is_empty());
    assert_eq!(
        limit.due(begun + limit::WINDOW),
        [(LogLevel::Info, "(repeated 7 more times) again".to_owned())]
    );
    assert_eq!(limit.next_due(), None);
    assert!(
        limit.pass(begun + limit::WINDOW, LogLevel::Info, "again"),
        "a new window begins"
    );
}

#[test]
fn a_flood_of_different_lines_does_not_evict_a_repeat_count() {
    let mut limit = limit::RepeatLimiter::default();
    let begun = Instant::now();
    limit.pass(begun, LogLevel::Info, "once");
    let later = begun + Duration::from_secs(1);
    for _ in 0..4 {
        limit.pass(later, LogLevel::Warn, "again");
    }

    for number in 0..1000 {
        assert!(limit.pass(later, LogLevel::Info, &format!("group {number}")));
    }

    assert_eq!(limit.next_due(), Some(later + limit::WINDOW));
    assert!(limit.due(begun + limit::WINDOW).is_empty());
    assert_eq!(
        limit.due(later + limit::WINDOW),
        [(LogLevel::Warn, "(repeated 1 more time) again".to_owned())]
    );
}

/// Opens a log with syslog at `dev_log`. Also returns the list that collects its warnings.
fn open(
    dir: &Path,
    change: impl FnOnce(&mut systole_protocol::bridge::StartupMessage),
    dev_log: &Path,
) -> (DaemonLog, Arc<Mutex<Vec<String>>>) {
    let mut startup = startup_message(dir);
    change(&mut startup);
    let warnings = Arc::new(Mutex::new(Vec::new()));
    let kept = warnings.clone();
    let warn: Warn = Arc::new(move |text: &str| kept.lock().unwrap().push(text.to_owned()));
    (DaemonLog::open_with(&startup, dev_log, &warn), warnings)
}

#[test]
fn reload_switches_the_log_file() {
    let dir = tempfile::tempdir().unwrap();
    let [first, second] = ["first", "second"].map(|name| dir.path().join(name));
    let (mut log, _) = open(
        dir.path(),
        |startup| startup.configuration.logging.logfile = Some(first.clone()),
        Path::new("/nonexistent"),
    );
    log.line(LogLevel::Info, "before");

    let mut configuration = startup_message(dir.path()).configuration;
    configuration.logging.logfile = Some(second.clone());
    log.configure(&configuration);
    log.line(LogLevel::Info, "after");
    log.close(LONG);

    for (file, text) in [(first, "before"), (second, "after")] {
        let written = std::fs::read_to_string(file).unwrap();
        assert!(
            written.lines().count() == 1 && written.contains(text),
            "{written}"
        );
    }
}

#[test]
fn logfile_gets_all_but_debug_and_debugfile_all() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("ha-log");
    let debug = dir.path().join("ha-debug");
    let files = |startup: &mut systole_protocol::bridge::StartupMessage| {
        startup.configuration.logging.logfile = Some(file.clone());
        startup.configuration.logging.debugfile = Some(debug.clone());
    };
    let (mut log, warnings) = open(dir.path(), files, Path::new("/nonexistent"));
    log.line(LogLevel::Info, "one");
    log.line(LogLevel::Debug, "two");
    log.event(
        1_795_368_774_000,
        &Event::LinkUp {
            node: beta(),
            link: LinkName("eth0".into()),
        },
    );
    log.close(LONG);
    let text = std::fs::read_to_string(&file).unwrap();
    assert_eq!(text.lines().count(), 2, "{text}");
    assert!(
        text.lines()
            .next()
            .unwrap()
            .ends_with(" alpha heartbeat: [18]: info: one"),
        "{text}"
    );
    assert!(
        text.ends_with("heartbeat: [18]: info: Link beta:eth0 up.\n"),
        "{text}"
    );
    assert_eq!(std::fs::read_to_string(&debug).unwrap().lines().count(), 3);
    assert!(warnings.lock().unwrap().is_empty());
}

#[test]
fn a_bad_target_is_named_once_and_the_others_go_on() {
    let dir = tempfile::tempdir().unwrap();
    let missing = dir.path().join("no/such/ha-log");
    let good = dir.path().join("ha-debug");
    let files = |startup: &mut systole_protocol::bridge::StartupMessage| {
        startup.configuration.logging.logfile = Some(missing.clone());
        startup.configuration.logging.debugfile = Some(good.clone());
        startup.configuration.logging.facility = Some("local0".into());
    };
    let (mut log, warnings) = open(dir.path(), files, &dir.path().join("no-dev-log"));
    for n in 0..5 {
        log.line(LogLevel::Info, &format!("line {n}"));
    }
    log.close(LONG);
    assert_eq!(std::fs::read_to_string(&good).unwrap().lines().count(), 5);
    let mut warnings = warnings.lock().unwrap().clone();
    warnings.sort();
    assert_eq!(warnings.len(), 2, "{warnings:?}");
    assert!(
        warnings[0].contains("ha-log") && warnings[0].contains("does not exist; create it"),
        "{warnings:?}"
    );
    assert!(warnings[1].contains("syslog"), "{warnings:?}");
}

#[test]
fn a_full_disk_is_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let full = |startup: &mut systole_protocol::bridge::StartupMessage| {
        startup.configuration.logging.logfile = Some("/dev/full".into())
    };
    let (mut log, warnings) = open(dir.path(), full, Path::new("/nonexistent"));
    log.line(LogLevel::Info, "one");
    log.line(LogLevel::Info, "two");
    log.close(LONG);
    let warnings = warnings.lock().unwrap().clone();
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    assert!(warnings[0].contains("No space left"), "{warnings:?}");
}

#[test]
fn a_rotated_logfile_is_followed() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("ha-log");
    let mut file = super::files::LogFile::new(&path, LogLevel::Info, Locked::new(true));
    super::queue::LogSink::write(&mut file, &line("old")).unwrap();
    std::fs::rename(&path, dir.path().join("ha-log.1")).unwrap();
    super::queue::LogSink::write(&mut file, &line("new")).unwrap();
    assert!(
        std::fs::read_to_string(&path)
            .unwrap()
            .ends_with("info: new\n")
    );
    assert!(
        std::fs::read_to_string(dir.path().join("ha-log.1"))
            .unwrap()
            .ends_with("info: old\n")
    );
}

#[test]
fn an_existing_logfile_is_as_private_as_the_configuration() {
    use std::os::unix::fs::PermissionsExt;

    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("ha-log");
    std::fs::write(&path, "").unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)).unwrap();
    let setting = Locked::new(true);
    let mut file = super::files::LogFile::new(&path, LogLevel::Info, setting.clone());
    for (is_public, mode) in [(true, 0o644), (false, 0o640)] {
        *setting.lock() = is_public;
        super::queue::LogSink::write(&mut file, &line("text")).unwrap();
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, mode);
    }
}

fn received(socket: &UnixDatagram) -> String {
    // Poll without blocking, because signals from other tests would interrupt a read with a
    // timeout.
    socket.set_nonblocking(true).unwrap();
    let mut bytes = [0; 4096];
    let mut n = 0;
    block_until("a datagram arrives", || {
        socket.recv(&mut bytes).map(|length| n = length).is_ok()
    });
    String::from_utf8(bytes[..n].to_vec()).unwrap()
}

#[test]
fn syslog_gets_datagrams_and_its_restart_loses_only_what_came_meanwhile() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    let socket = UnixDatagram::bind(&path).unwrap();
    let mut target = syslog::Syslog::new(&path, syslog::facility("local0").unwrap(), false);
    let mut write = |text: &str| super::queue::LogSink::write(&mut target, &line(text));
    write("one").unwrap();
    let expected = format!("<134>{} heartbeat: [18]: info: one", line("").stamp());
    assert_eq!(received(&socket), expected);
    drop(socket);
    // A process that another test is starting holds a copy of the socket until its exec.
    block_until("the socket is closed", || {
        UnixDatagram::unbound().unwrap().connect(&path).is_err()
    });
    std::fs::remove_file(&path).unwrap();
    assert!(write("two").is_err());
    let socket = UnixDatagram::bind(&path).unwrap();
    write("three").unwrap();
    assert!(received(&socket).ends_with("info: three"));
    write("four").unwrap();
    assert!(received(&socket).ends_with("info: four"));
}

#[test]
fn syslog_may_also_be_a_stream() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    let socket = std::os::unix::net::UnixListener::bind(&path).unwrap();
    let mut target = syslog::Syslog::new(&path, syslog::facility("local0").unwrap(), false);
    let mut write = |text: &str| super::queue::LogSink::write(&mut target, &line(text)).unwrap();
    write("one");
    write("two");
    drop(target);
    let mut got = String::new();
    std::io::Read::read_to_string(&mut socket.accept().unwrap().0, &mut got).unwrap();
    let lines: Vec<&str> = got.split_terminator('\0').collect();
    assert!(
        lines.len() == 2 && lines[0].ends_with("info: one") && lines[1].ends_with("info: two"),
        "{got:?}"
    );
}

#[test]
fn lost_lines_are_counted_when_the_target_is_back() {
    let dir = tempfile::tempdir().unwrap();
    let dev_log = dir.path().join("dev-log");
    let facility = |startup: &mut systole_protocol::bridge::StartupMessage| {
        startup.configuration.logging.facility = Some("daemon".into())
    };
    let (mut log, warnings) = open(dir.path(), facility, &dev_log);
    log.line(LogLevel::Info, "lost");
    block_until("the loss is reported", || {
        !warnings.lock().unwrap().is_empty()
    });
    let socket = UnixDatagram::bind(&dev_log).unwrap();
    log.line(LogLevel::Info, "back");
    assert!(received(&socket).ends_with("info: back"));
    assert!(received(&socket).ends_with("WARN: 1 earlier log line could not be written here"));
    log.close(LONG);
}

#[test]
fn facilities_are_those_of_syslog() {
    for (word, number) in [
        ("kern", 0),
        ("daemon", 3),
        ("LOCAL7", 23),
        ("authpriv", 10),
        ("security", 4),
    ] {
        assert_eq!(syslog::facility(word), Some(number));
    }
    assert_eq!(syslog::facility("local8"), None);
    assert_eq!(syslog::facility("none"), None);
}
