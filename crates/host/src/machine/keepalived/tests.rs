//! Tests of keepalived's command line and autostart.

use super::{KeepalivedOptions, shared_after_boot};
use std::fs;
use std::net::IpAddr;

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

#[test]
fn stopped_keepalived_shares_an_address_only_if_it_is_enabled() -> std::io::Result<()> {
    let root = tempfile::tempdir()?;
    let directory = root.path().join("etc/keepalived");
    fs::create_dir_all(&directory)?;
    fs::write(directory.join("keepalived.conf"), "vrrp_instance a {\nvirtual_ipaddress {\n192.0.2.80\n}\n}\n")?;
    let shared = |host| shared_after_boot(root.path(), &[IpAddr::from([192, 0, 2, host])]).len();
    assert_eq!(shared(80), 0);
    let wants = root.path().join("etc/systemd/system/multi-user.target.wants");
    fs::create_dir_all(&wants)?;
    std::os::unix::fs::symlink("/lib/systemd/system/keepalived.service", wants.join("keepalived.service"))?;
    assert_eq!([shared(80), shared(81)], [1, 0]);
    Ok(())
}
