//! Tests of keepalived's command line.

use super::KeepalivedOptions;

#[test]
fn options_are_read_in_all_their_forms() {
    for (line, file, config_id, without_vrrp) in [
        ("--dont-fork -D", None, None, false),
        ("-f /a -i one", Some("/a"), Some("one"), false),
        ("-nlf/etc/a -p/run/f.pid", Some("/etc/a"), None, false),
        ("--use-file=/a --config-id one", Some("/a"), Some("one"), false),
        ("-nC", None, None, true),
        ("--config-test -é -f", None, None, true),
    ] {
        assert_eq!(
            KeepalivedOptions::parse(line.split(' ')),
            KeepalivedOptions { file, config_id, without_vrrp },
            "{line}"
        );
    }
}
