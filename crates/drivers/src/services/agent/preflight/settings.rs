//! The configuration tests of well-known servers, such as `nginx -t`.

use crate::process::ProgramCall;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The configuration test of one server.
struct ConfigTest {
    /// The name of the server's program, or of its script or unit. A version number may follow.
    server: &'static str,
    /// The program that runs the test, if it is not the server itself.
    tester: Option<&'static str>,
    /// The arguments that make the program test the configuration, such as `-t`.
    arguments: &'static [&'static str],
    start_arguments: StartArguments,
    /// The arguments to append if the start arguments are unknown.
    default_arguments: &'static [&'static str],
}

/// What a test takes from the arguments with which the server starts.
enum StartArguments {
    /// Wrapper scripts take none.
    None,
    All,
    /// Only the file that follows this option. With `-t`, the server has another root directory, and is
    /// not tested.
    FileAfter(&'static str),
}

impl ConfigTest {
    const fn by_itself(server: &'static str, arguments: &'static [&'static str]) -> ConfigTest {
        ConfigTest {
            server,
            tester: None,
            arguments,
            start_arguments: StartArguments::All,
            default_arguments: &[],
        }
    }

    const fn by(mut self, tester: &'static str, start_arguments: StartArguments) -> ConfigTest {
        self.tester = Some(tester);
        self.start_arguments = start_arguments;
        self
    }

    const fn or(mut self, default_arguments: &'static [&'static str]) -> ConfigTest {
        self.default_arguments = default_arguments;
        self
    }
}

const ALL: [ConfigTest; 13] = [
    ConfigTest::by_itself("apachectl", &["configtest"]).by("apachectl", StartArguments::None),
    ConfigTest::by_itself("apache2ctl", &["configtest"]).by("apache2ctl", StartArguments::None),
    ConfigTest::by_itself("apache2", &["-t"]),
    ConfigTest::by_itself("httpd", &["-t"]),
    ConfigTest::by_itself("nginx", &["-t", "-q"]),
    ConfigTest::by_itself("haproxy", &["-c"]).or(&["-f", "/etc/haproxy/haproxy.cfg"]),
    ConfigTest::by_itself("lighttpd", &["-tt"]).or(&["-f", "/etc/lighttpd/lighttpd.conf"]),
    ConfigTest::by_itself("php-fpm", &["-t"]),
    ConfigTest::by_itself("dnsmasq", &["--test"])
        .or(&["--conf-dir=/etc/dnsmasq.d,.dpkg-dist,.dpkg-old,.dpkg-new"]),
    ConfigTest::by_itself("named", &[]).by("named-checkconf", StartArguments::FileAfter("-c")),
    ConfigTest::by_itself("unbound", &[]).by("unbound-checkconf", StartArguments::FileAfter("-c")),
    ConfigTest::by_itself("smbd", &["-s", "-l"]).by("testparm", StartArguments::FileAfter("-s")),
    ConfigTest::by_itself("postfix", &["check"]).by("postfix", StartArguments::None),
];

fn find_test(name: &str) -> Option<&'static ConfigTest> {
    ALL.iter().find(|test| {
        let version = name.strip_prefix(test.server);
        version.is_some_and(|rest| rest.chars().all(|c| c.is_ascii_digit() || c == '.'))
    })
}

fn installed(name: &str) -> Option<PathBuf> {
    let places = ["/usr/sbin", "/usr/bin", "/usr/local/sbin"].map(|dir| Path::new(dir).join(name));
    places.into_iter().find(|program| program.exists())
}

/// Returns the configuration test, such as `nginx -t`, for a service that is started as
/// `program arguments`.
pub fn config_test(
    program: &Path,
    arguments: &[String],
    deadline: Duration,
) -> Option<ProgramCall> {
    let name = program.file_name()?.to_str()?;
    let test = find_test(name)?;
    let more = match test.start_arguments {
        StartArguments::None => &[],
        StartArguments::All => arguments,
        StartArguments::FileAfter(_) if arguments.iter().any(|word| word == "-t") => return None,
        StartArguments::FileAfter(option) => {
            let pair = arguments.windows(2).find(|pair| pair[0] == option);
            pair.map_or(&[][..], |pair| &pair[1..])
        }
    };
    let tester = match test.tester {
        Some(tester) if tester != name => installed(tester)?,
        _ => program.to_owned(),
    };

    let more = more.iter().map(String::as_str);
    Some(ProgramCall::plain(
        tester,
        test.arguments.iter().copied().chain(more),
        deadline,
    ))
}

/// Returns the configuration test for a script or unit that is named after a well-known server, such as
/// `nginx`, and whose start arguments are unknown.
pub fn config_test_by_name(name: &str, deadline: Duration) -> Option<ProgramCall> {
    let name = match name {
        // Apache needs the environment that apachectl sets up.
        "apache2" | "httpd" => "apachectl",
        "bind9" => "named",
        other => other,
    };
    let test = find_test(name)?;
    let program = installed(test.tester.unwrap_or(name))?;
    let arguments = test.arguments.iter().chain(test.default_arguments);
    Some(ProgramCall::plain(program, arguments, deadline))
}

/// Returns the test for a unit that starts its server through a helper, so that the program does not
/// reveal it.
pub fn config_test_of_wrapper(unit: &str, deadline: Duration) -> Option<ProgramCall> {
    match unit {
        "postfix.service" | "postfix@-.service" => config_test_by_name("postfix", deadline),
        "dnsmasq.service" => config_test_by_name("dnsmasq", deadline),
        _ => None,
    }
}
