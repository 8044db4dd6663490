//! Determines a script's capabilities from its text, without running it.

use std::io::Read;
use std::path::Path;

/// Files larger than this are unlikely to be ordinary scripts, and are not analysed.
const LONGEST: u64 = 64 * 1024;
const SHELLS: [&str; 4] = ["sh", "bash", "dash", "ksh"];

/// Returns true only if the script certainly lacks a `status` action: it is a shell script that
/// never mentions `status` and never passes its arguments on. Calling it with `status` would run
/// its default branch.
pub fn lacks_status_action(path: &Path) -> bool {
    let mut text = String::new();
    let read =
        std::fs::File::open(path).and_then(|file| file.take(LONGEST + 1).read_to_string(&mut text));
    read.is_ok_and(|length| length as u64 <= LONGEST) && text_lacks_status(&text)
}

/// Returns whether the script's header declares that it manages replicated data. Finding out by
/// running a replica action might start an ordinary script's service.
pub fn is_replica_script(path: &Path) -> bool {
    declares(path, b"# systole: copy") || is_mirror_script(path)
}

/// Returns whether the script's header declares that it copies files asynchronously.
pub fn is_mirror_script(path: &Path) -> bool {
    declares(path, b"# systole: mirror")
}

/// Returns whether the replica script uses protocol 2: it reports its state, and supports `rebuild`
/// and `remove`.
pub fn has_protocol_2(path: &Path) -> bool {
    declares(path, b"# systole: protocol 2")
}

/// Returns whether the replica script takes part in a switchover: `prepare`, `catch-up`, and `stop`
/// with `HA_HANDOVER`.
pub fn has_prepare_step(path: &Path) -> bool {
    declares(path, b"# systole: prepare")
}

/// Returns whether a replica script declares that it can compare the data of both nodes.
pub fn can_verify(path: &Path) -> bool {
    declares(path, b"# systole: verify")
}

/// Returns whether a replica script declares that it keeps its passwords current.
pub fn needs_secrets(path: &Path) -> bool {
    declares(path, b"# systole: secrets")
}

/// Returns whether a replica script declares that its `rejoin` can continue while the daemon restarts.
pub fn has_lasting_rejoin(path: &Path) -> bool {
    declares(path, b"# systole: lasting rejoin")
}

fn declares(path: &Path, marker: &[u8]) -> bool {
    let mut head = Vec::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(4096).read_to_end(&mut head));
    read.is_ok()
        && head
            .split(|byte| *byte == b'\n')
            .take(20)
            .any(|line| line.trim_ascii().eq_ignore_ascii_case(marker))
}

/// Returns whether the script calls `systemctl`, and so may delegate to a unit of any name.
pub fn calls_systemctl(path: &Path) -> bool {
    std::fs::read(path).is_ok_and(|text| text.windows(9).any(|word| word == b"systemctl"))
}

fn text_lacks_status(text: &str) -> bool {
    let Some(program) = text.lines().next().and_then(|line| line.strip_prefix("#!")) else {
        return false;
    };
    let shell = program
        .split_whitespace()
        .rfind(|word| !word.starts_with('-'))
        .and_then(|path| path.rsplit('/').next());
    if !shell.is_some_and(|shell| SHELLS.contains(&shell)) {
        return false;
    }
    let mut lines = text
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    !lines.any(may_handle_status)
}

/// Does this line handle `status`, or pass it to something that may?
fn may_handle_status(line: &str) -> bool {
    let lower = line.to_ascii_lowercase();
    let mentions_status = ["status", "monitor"]
        .iter()
        .any(|word| lower.contains(word));
    let reads_another = line.starts_with(". ") || line.starts_with("source ");
    // A comparison uses the argument without passing it on.
    let compares = ["case ", "if ", "[ ", "test "]
        .iter()
        .any(|start| line.starts_with(start));
    let uses_arguments = ["$1", "${1", "$@", "${@", "$*", "${*", "$2", "$#", "${!"]
        .iter()
        .any(|word| line.contains(word));
    mentions_status || reads_another || uses_arguments && !compares
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_status_action_is_reported_only_when_certain() {
        for without_status in [
            "#!/bin/sh\n# no status here\npkill -9 filed\nexit 0\n",
            "#! /bin/bash -e\ncase \"$1\" in\nstart) ip addr add 10.0.0.9/24 dev eth0;;\nstop) true;;\nesac\nexit 0\n",
            "#!/usr/bin/env bash\nif [ \"$1\" = start ]; then touch /run/x; fi\n",
        ] {
            assert!(text_lacks_status(without_status), "{without_status}");
        }
        for with_status in [
            "#!/bin/sh\ncase $1 in status) echo running;; esac\n",
            "#!/bin/sh\nexec /opt/shop/ctl \"$@\"\n",
            "#!/bin/sh\naction=$1\n/opt/shop/ctl $action\n",
            "#!/bin/sh\n. /lib/init/init-d-script\n",
            "#!/usr/bin/env /lib/init/init-d-script\nDAEMON=/usr/sbin/x\n",
            "#!/usr/bin/python3\nimport sys\n",
            "\u{7f}ELF",
            "",
        ] {
            assert!(!text_lacks_status(with_status), "{with_status}");
        }
    }
}
