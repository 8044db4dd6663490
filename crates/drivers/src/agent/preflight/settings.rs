//! The configuration tests of well-known servers, such as `nginx -t`.

use crate::agent::process::ProgramCall;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The command line of one configuration test.
struct ConfigTest {
    program: &'static str,
    /// The arguments that select the test.
    words: &'static [&'static str],
    /// Whether to append the service's start arguments. Wrapper scripts take none.
    more: bool,
    /// The arguments to append if the start arguments are unknown.
    usual: &'static [&'static str],
}

const ALL: [ConfigTest; 7] = [
    ConfigTest { program: "apachectl", words: &["configtest"], more: false, usual: &[] },
    ConfigTest { program: "apache2ctl", words: &["configtest"], more: false, usual: &[] },
    ConfigTest { program: "apache2", words: &["-t"], more: true, usual: &[] },
    ConfigTest { program: "httpd", words: &["-t"], more: true, usual: &[] },
    ConfigTest { program: "nginx", words: &["-t", "-q"], more: true, usual: &[] },
    ConfigTest { program: "haproxy", words: &["-c"], more: true, usual: &["-f", "/etc/haproxy/haproxy.cfg"] },
    ConfigTest { program: "lighttpd", words: &["-tt"], more: true, usual: &["-f", "/etc/lighttpd/lighttpd.conf"] },
];

fn find_test(name: &str) -> Option<&'static ConfigTest> {
    ALL.iter().find(|own| own.program == name)
}

/// Returns the test for a service that is started as `program arguments`.
pub fn config_test(program: &Path, arguments: &[String], deadline: Duration) -> Option<ProgramCall> {
    let own = find_test(program.file_name()?.to_str()?)?;
    let arguments = if own.more { arguments } else { &[] };
    let more = arguments.iter().map(String::as_str);
    Some(ProgramCall::plain(program.to_owned(), own.words.iter().copied().chain(more), deadline))
}

/// Returns the test for the program after which a script is named.
pub fn config_test_by_name(name: &str, deadline: Duration) -> Option<ProgramCall> {
    // Apache needs the environment that apachectl sets up.
    let name = if matches!(name, "apache2" | "httpd") { "apachectl" } else { name };
    let own = find_test(name)?;
    let program = ["/usr/sbin", "/usr/bin", "/usr/local/sbin"].map(|dir| PathBuf::from(dir).join(name));
    let program = program.into_iter().find(|program| program.exists())?;
    Some(ProgramCall::plain(program, own.words.iter().chain(own.usual), deadline))
}
