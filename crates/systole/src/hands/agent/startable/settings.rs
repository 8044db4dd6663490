//! Programs that say whether they could run by their settings, and change nothing for it.
//! Not here: when they are asked.

use crate::hands::agent::process::Call;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How one of them is asked.
struct Own {
    program: &'static str,
    /// With these words it only looks.
    words: &'static [&'static str],
    /// Whether the words with which it is started follow them; a wrapper takes none.
    more: bool,
    /// What follows where nobody knows how it is started.
    usual: &'static [&'static str],
}

const ALL: [Own; 7] = [
    Own { program: "apachectl", words: &["configtest"], more: false, usual: &[] },
    Own { program: "apache2ctl", words: &["configtest"], more: false, usual: &[] },
    Own { program: "apache2", words: &["-t"], more: true, usual: &[] },
    Own { program: "httpd", words: &["-t"], more: true, usual: &[] },
    Own { program: "nginx", words: &["-t", "-q"], more: true, usual: &[] },
    Own { program: "haproxy", words: &["-c"], more: true, usual: &["-f", "/etc/haproxy/haproxy.cfg"] },
    Own { program: "lighttpd", words: &["-tt"], more: true, usual: &["-f", "/etc/lighttpd/lighttpd.conf"] },
];

fn own(name: &str) -> Option<&'static Own> {
    ALL.iter().find(|own| own.program == name)
}

/// That of a program that is started so; `arguments`: without its name.
pub fn question(program: &Path, arguments: &[String], deadline: Duration) -> Option<Call> {
    let own = own(program.file_name()?.to_str()?)?;
    let more = arguments.iter().filter(|_| own.more).map(String::as_str);
    Some(Call::plain(program.to_owned(), own.words.iter().copied().chain(more), deadline))
}

/// That of the program by which a script is called.
pub fn question_of_name(name: &str, deadline: Duration) -> Option<Call> {
    // Apache wants the environment that its own wrapper makes.
    let name = if matches!(name, "apache2" | "httpd") { "apachectl" } else { name };
    let own = own(name)?;
    let program = ["/usr/sbin", "/usr/bin", "/usr/local/sbin"].map(|dir| PathBuf::from(dir).join(name));
    let program = program.into_iter().find(|program| program.exists())?;
    Some(Call::plain(program, own.words.iter().chain(own.usual), deadline))
}
