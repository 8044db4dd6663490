//! Tests for `#@ profile`, and for the requirements that timeouts place on links and hosts.

use super::*;
use crate::common::{GOOD_AUTHKEYS, sources};
use systole_config::profile::LongestSilence;

#[test]
fn profile_supplies_unset_timeouts() {
    let without: String = GOOD_HA_CF
        .lines()
        .filter(|l| {
            !["keepalive", "warntime", "deadtime", "initdead"]
                .iter()
                .any(|time| l.starts_with(time))
        })
        .map(|l| format!("{l}\n"))
        .collect();
    let ms = |span: std::time::Duration| span.as_millis();
    for (word, expected) in [
        ("tutorial", [2000, 6000, 10_000, 60_000]),
        ("default", [200, 1000, 2000, 30_000]),
        ("fast", [10, 20, 30, 30_000]),
    ] {
        let timing = configuration(&format!(
            "#@ profile {word}\nbaud 460800\nserial /dev/ttyS1\n{without}"
        ))
        .core
        .timing;
        let times = [
            timing.keepalive(),
            timing.warntime(),
            timing.deadtime(),
            timing.initdead(),
        ]
        .map(ms);
        assert_eq!(times, expected, "{word}");
    }
    // Values that conflict with an explicit deadtime are derived from it, so the user need not set
    // them too.
    for (lines, expected) in [
        ("default\ndeadtime 5", [200, 1000, 5000, 30_000]),
        ("default\ndeadtime 40", [200, 20_000, 40_000, 40_000]),
        (
            "tutorial\ndeadtime 5\nkeepalive 1",
            [1000, 2500, 5000, 12_000],
        ),
    ] {
        let own = configuration(&format!("#@ profile {lines}\n{without}"))
            .core
            .timing;
        assert_eq!(
            [
                own.keepalive(),
                own.warntime(),
                own.deadtime(),
                own.initdead()
            ]
            .map(ms),
            expected,
            "{lines}"
        );
    }
    // An explicit directive overrides the profile, and `check` notes this.
    let text = format!("#@ profile default\nkeepalive 400ms\n{without}");
    assert_eq!(ms(configuration(&text).core.timing.keepalive()), 400);
    let reported: Vec<_> = read(&with_ha_cf(&text), &nico())
        .diagnostics
        .iter()
        .map(brief)
        .collect();
    assert_eq!(reported, ["note profile-overridden ha.cf:2:11"]);
}

#[test]
fn the_fast_profile_is_refused_on_one_link_and_without_real_time() {
    let one_link = "error profile-needs-links ha.cf:1:4";
    for (lines, expected) in [
        ("profile fast\nbcast eth0", &[one_link][..]),
        (
            "profile fast\nbcast eth0\nbaud 460800\nserial /dev/ttyS0",
            &[],
        ),
        // At the default baud rate, a serial link carries six heartbeats per second.
        (
            "profile fast\nbcast eth0\nserial /dev/ttyS0",
            &[one_link, "warning line-too-slow ha.cf:3:8"],
        ),
        (
            "profile default\nbcast eth0\nbaud 9600\nserial /dev/ttyS0",
            &[],
        ),
        (
            "profile fast\nbcast eth0\nmcast eth0 225.0.0.1 694 1 0\nrealtime off",
            &[one_link, "error profile-needs-realtime ha.cf:1:4"],
        ),
        ("profile fsat\nbcast eth0", &["error bad-value ha.cf:1:12"]),
    ] {
        let text = format!("#@ {lines}\nnode nico.test.local dracofeu\nauto_failback on\n");
        let found = read(&with_ha_cf(&text), &nico()).diagnostics;
        let reported: Vec<_> = found
            .iter()
            .map(brief)
            .filter(|d| !d.starts_with("note"))
            .collect();
        assert_eq!(reported, expected, "{lines}");
    }
}

#[test]
fn a_serial_line_that_keeps_up_with_one_group_may_not_with_hundreds() {
    let ha_cf = "#@ profile default\nbcast eth0\nserial /dev/ttyS0\nnode nico.test.local dracofeu\nauto_failback on\n";
    let is_slow = |groups: u8| {
        let haresources: String = (1..=groups)
            .map(|n| format!("nico.test.local 10.1.0.{n}/16/eth0\n"))
            .collect();
        let files = sources(
            ha_cf.as_bytes(),
            haresources.as_bytes(),
            GOOD_AUTHKEYS.as_bytes(),
        );
        read(&files, &nico())
            .diagnostics
            .iter()
            .any(|found| found.code == "line-too-slow")
    };
    assert_eq!([1, 200].map(is_slow), [false, true]);
}

#[test]
fn with_a_witness_a_serial_link_must_also_renew_the_lease() {
    let is_slow = |lines: &str| {
        let ha_cf = format!(
            "keepalive 500ms\ndeadtime 2500ms\n{lines}\nbcast eth0\nserial /dev/ttyS0\nnode nico.test.local dracofeu\n"
        );
        let found = read(&with_ha_cf(&ha_cf), &nico()).diagnostics;
        found.iter().any(|found| found.code == "line-too-slow")
    };
    let cases = [
        "",
        "#@ witness dir:/nas",
        "#@ witness dir:/nas\nbaud 115200",
    ];
    assert_eq!(cases.map(is_slow), [false, true, false]);
}

#[test]
fn deadtime_below_an_observed_gap_gets_a_warning() {
    let mut machine = nico();
    machine.longest_gaps = [("dracofeu".to_owned(), silence(14, None))].into();
    let reported = |text: &str| {
        read(&with_ha_cf(text), &machine)
            .diagnostics
            .iter()
            .map(brief)
            .collect::<Vec<_>>()
    };
    assert_eq!(
        reported(GOOD_HA_CF),
        ["warning deadtime-below-silences ha.cf:2:10"]
    );
    machine.longest_gaps = [("stranger".to_owned(), silence(14, None))].into();
    assert_eq!(read(&with_ha_cf(GOOD_HA_CF), &machine).diagnostics.len(), 0);
}

#[test]
fn the_interval_of_an_earlier_keepalive_is_no_lateness() {
    let warnings = |length_s| {
        let mut machine = nico();
        machine.longest_gaps = [("dracofeu".to_owned(), silence(length_s, Some(14)))].into();
        read(&with_ha_cf(GOOD_HA_CF), &machine).diagnostics.len()
    };
    assert_eq!([14, 21, 22].map(warnings), [0, 0, 1]);
}

fn silence(length_s: u64, keepalive_s: Option<u64>) -> LongestSilence {
    let seconds = std::time::Duration::from_secs;
    LongestSilence {
        length: seconds(length_s),
        keepalive: keepalive_s.map(seconds),
    }
}
