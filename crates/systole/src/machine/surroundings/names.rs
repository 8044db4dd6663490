//! Where the name of this machine is resolved. Told by the files that the C library reads; nobody
//! is asked.

use std::fs;
use std::path::Path;

/// Is a name server the first that can tell the address of this name?
pub fn needs_server(name: &str, etc: &Path) -> bool {
    let text = |file: &str| fs::read_to_string(etc.join(file)).unwrap_or_default();
    let code = |line: &str| line.split('#').next().unwrap_or_default().to_owned();
    let (hosts, switch) = (text("hosts"), text("nsswitch.conf"));
    let in_hosts = || {
        hosts.lines().map(code).any(|line| line.split_whitespace().skip(1).any(|own| own.eq_ignore_ascii_case(name)))
    };
    let sources = switch.lines().map(code).find_map(|line| Some(line.trim_start().strip_prefix("hosts:")?.to_owned()));
    for source in sources.as_deref().unwrap_or("files dns").split_whitespace() {
        match source {
            "files" if in_hosts() => return false,
            // Each of them knows the machine itself.
            "myhostname" | "resolve" => return false,
            "dns" => return true,
            _ => {}
        }
    }
    false
}

#[cfg(test)]
#[test]
fn a_name_server_is_needed_where_nobody_here_knows_the_name() {
    #![allow(clippy::unwrap_used)]
    let etc = tempfile::tempdir().unwrap();
    for (hosts, switch, needed) in [
        ("127.0.0.1 localhost\n127.0.1.1 Alpha.site alpha\n", "hosts: files dns", false),
        ("127.0.0.1 localhost # alpha\n", "hosts: files dns", true),
        ("127.0.0.1 localhost\n", "hosts:\tfiles myhostname dns", false),
        ("127.0.0.1 localhost\n", "hosts: files resolve [!UNAVAIL=return] dns", false),
        ("127.0.0.1 localhost\n", "hosts: files dns myhostname", true),
        ("127.0.1.1 alpha\n", "# nothing", false),
        ("", "", true),
    ] {
        fs::write(etc.path().join("hosts"), hosts).unwrap();
        fs::write(etc.path().join("nsswitch.conf"), switch).unwrap();
        assert_eq!(needs_server("alpha", etc.path()), needed, "{hosts} {switch}");
    }
}
