//! Collects the files of the local node. It needs no daemon, and a command that fails contributes its
//! error.

use super::redact::{self, Redactor};
use anyhow::{Context, Result};
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use systole_config::{FileKind, plain_text_of};
use systole_host::machine::host_facts;
use systole_host::paths::Paths;
use systole_host::state::accepted;
use systole_io::files;
use systole_io::process::Runner;
use systole_protocol::report::{PART_MAX, ReportFiles};

const COMMAND_TIMEOUT: Duration = Duration::from_secs(15);
pub(super) const CONFIG_FILES: [(&str, FileKind); 2] = [
    ("ha.cf", FileKind::HaCf),
    ("haresources", FileKind::Haresources),
];
/// The content of a configuration file that cannot be decoded.
pub(super) const LEFT_OUT: &str =
    "(left out: this file is not plain text, so its secrets cannot be found)\n";
const LOG_FILE: &str = "logfile.txt";

/// The file for the output of each command.
const COMMANDS: [(&str, &str); 15] = [
    ("version.txt", "systole --version"),
    ("status.txt", "systole status --verbose"),
    ("status.json", "systole status --json"),
    ("why.txt", "systole why"),
    ("history.txt", "systole history --last 1000"),
    ("check.txt", "systole check"),
    (
        "journal.txt",
        "journalctl -t heartbeat -t systoled -n 2000 -o short-iso-precise",
    ),
    ("failed-units.txt", "systemctl list-units --failed"),
    ("kernel.txt", "uname -a"),
    ("os-release.txt", "cat /etc/os-release"),
    ("load.txt", "cat /proc/uptime /proc/loadavg /proc/meminfo"),
    ("disks.txt", "df -hl"),
    ("addresses.txt", "ip -s address"),
    ("routes.txt", "ip route show table all"),
    ("neighbours.txt", "ip neigh"),
];

pub(super) fn file_names() -> impl Iterator<Item = &'static str> {
    let outputs = COMMANDS.into_iter().map(|(name, _)| name);
    outputs
        .chain(CONFIG_FILES.map(|(name, _)| name))
        .chain([LOG_FILE])
}

pub(super) fn local(paths: &Paths, redactor: &Redactor) -> Result<ReportFiles> {
    let mut report = configuration(&paths.config())?;

    let systole = std::env::current_exe()?;
    for (name, line) in COMMANDS {
        let (program, words) = line.split_once(' ').unwrap_or((line, ""));
        let mut command = Command::new(program);
        if program == "systole" {
            command = Command::new(&systole);
            command.args(paths.options());
        }
        report.insert(
            name.into(),
            redactor.apply(&output_of(command.args(words.split(' ')))),
        );
    }

    let (sources, facts) = host_facts::gather(paths);
    let configuration = systole_config::read(&sources, &facts).configuration;
    if let Some(path) = configuration.and_then(|configuration| configuration.logging.logfile) {
        let log = output_of(Command::new("tail").args(["-n", "2000", "--"]).arg(path));
        report.insert(LOG_FILE.into(), redactor.apply(&log));
    }
    Ok(report)
}

/// Returns the files as JSON. The longest lose their beginnings until all fit into one transfer.
pub(super) fn for_peer(paths: &Paths) -> Result<String> {
    let mut report = local(paths, &redactor(paths)?)?;
    loop {
        let json = serde_json::to_string(&report)?;
        let longest = report.values_mut().max_by_key(|text| text.len());
        let Some(text) = longest.filter(|_| json.len() > PART_MAX) else {
            return Ok(json);
        };
        let cut = text.floor_char_boundary(text.len() / 4);
        text.replace_range(..cut, "(shortened for the transfer)\n");
    }
}

fn configuration(directory: &Path) -> Result<ReportFiles> {
    let mut report = ReportFiles::new();
    for (name, kind) in CONFIG_FILES {
        let shown = match read(&directory.join(name), kind)? {
            Some(text) => redact::configuration(&text),
            None => LEFT_OUT.to_owned(),
        };
        report.insert(name.into(), shown);
    }
    Ok(report)
}

/// Learns the secrets of the files on disk, and of those with which the daemon runs. A file that is
/// not text was never used, so its secrets are in no log.
pub(super) fn redactor(paths: &Paths) -> Result<Redactor> {
    let text = |directory: &Path, name: &str, kind| -> Result<String> {
        let text =
            read(&directory.join(name), kind).context("cannot tell which secrets to remove")?;
        Ok(text.unwrap_or_default())
    };

    let mut redactor = Redactor::default();
    for directory in [paths.config(), accepted::directory(&paths.state_dir)] {
        redactor.learn_keys(&text(&directory, "authkeys", FileKind::Authkeys)?);
        let mut both = String::new();
        for (name, kind) in CONFIG_FILES {
            both += &(text(&directory, name, kind)? + "\n");
        }
        redactor.learn_configuration(&both);
    }
    for directory in [&paths.config(), &paths.run_dir] {
        redactor.learn(text(directory, "webtoken", FileKind::HaCf)?.trim());
    }
    Ok(redactor)
}

/// Returns the text as the parser sees it, or `None` if the file is not text. A missing file is empty.
fn read(path: &Path, kind: FileKind) -> Result<Option<String>> {
    Ok(plain_text_of(kind, &files::read(path)?.unwrap_or_default()))
}

fn output_of(command: &mut Command) -> String {
    match Runner::new(COMMAND_TIMEOUT).merge_stderr().run(command) {
        Ok(output) => String::from_utf8_lossy(&output.stdout).into_owned(),
        Err(error) => format!("{error}\n"),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const FILES: [(&str, &str); 4] = [
        (
            "ha.cf",
            "# s3cretA\nnode alpha beta\nstonith_host * apcmaster 10.0.0.8 admin s3cretB\n",
        ),
        ("haresources", "# s3cretA\nalpha app::s3cretC\n"),
        ("authkeys", "# keys\nauth 1\n1 sha1 s3cretD\n"),
        ("webtoken", "s3cretE\n"),
    ];

    /// Returns the configuration and a log, as a report shows them if the files are saved this way.
    fn shown(save: fn(&str) -> Vec<u8>) -> (ReportFiles, String) {
        let directory = tempfile::tempdir().unwrap();
        for (name, text) in FILES {
            std::fs::write(directory.path().join(name), save(text)).unwrap();
        }
        let paths = Paths {
            config_dir: Some(directory.path().into()),
            state_dir: directory.path().into(),
            run_dir: directory.path().into(),
        };
        let log = redactor(&paths)
            .unwrap()
            .apply("s3cretB s3cretC s3cretD s3cretE");
        (configuration(directory.path()).unwrap(), log)
    }

    #[test]
    fn every_encoding_loses_the_same_secrets() {
        let expected = shown(|text| text.into());
        assert!(!format!("{expected:?}").contains("s3cret"), "{expected:?}");
        assert_eq!(expected.0["haresources"], "\nalpha app::(hidden)\n");

        let encodings: [fn(&str) -> Vec<u8>; 6] = [
            |text| format!("\u{feff}{text}").into(),
            |text| text.replace('\n', "\r").into(),
            |text| text.replace('\n', "\r\n").into(),
            |text| {
                text.replace("stonith_host", "\x1b[1mstonith_host\x1b[0m")
                    .into()
            },
            |text| text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            |text| {
                let units = [0xfeff].into_iter().chain(text.encode_utf16());
                units.flat_map(u16::to_le_bytes).collect()
            },
        ];
        for (number, save) in encodings.into_iter().enumerate() {
            assert_eq!(shown(save), expected, "encoding {number}");
        }
    }

    #[test]
    fn file_that_cannot_be_decoded_is_left_out() {
        let (files, _) = shown(|text| {
            text.chars()
                .flat_map(|letter| u32::from(letter).to_le_bytes())
                .collect()
        });
        assert_eq!([&files["ha.cf"], &files["haresources"]], [LEFT_OUT; 2]);
    }
}
