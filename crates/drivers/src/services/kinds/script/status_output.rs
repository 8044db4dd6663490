//! Interprets the output of a script's `status` action.

use super::StatusConvention;

/// Words that mean "stopped", besides `not ... running`.
const STOPPED: [&str; 6] = [
    "stopped",
    "dead",
    "inactive",
    "down",
    "unused",
    "not started",
];

/// Returns whether the output means "running", or `None` if it is inconclusive. A line with `not`,
/// a blank and later `running` means stopped. Otherwise `running` or `OK` anywhere means running.
pub fn runs(text: &str, convention: StatusConvention) -> Option<bool> {
    let denied = text.lines().any(says_not_running);
    let affirms = |text: &str| {
        ["running", "Running", "OK"]
            .iter()
            .any(|word| text.contains(word))
    };
    let affirmed = match convention {
        StatusConvention::ResourceD | StatusConvention::Replica => !denied && affirms(text),
        // Output from systemctl includes journal lines, which may contain anything.
        StatusConvention::Lsb => text
            .lines()
            .any(|line| affirms(line) && !says_not_running(line)),
    };
    let stopped = || {
        let lower = text.to_ascii_lowercase();
        STOPPED.iter().any(|word| lower.contains(word))
    };
    if affirmed {
        Some(true)
    } else {
        (denied || stopped()).then_some(false)
    }
}

/// Whether the output says "stopped" or "not running" in so many words, unlike an error that
/// happens to contain `down`.
pub fn says_stopped(text: &str) -> bool {
    let is_stopped = |word: &str| {
        word.trim_end_matches(['.', ',', ':'])
            .eq_ignore_ascii_case("stopped")
    };
    text.split_whitespace().any(is_stopped) || text.lines().any(says_not_running)
}

/// Whether the output is from systemctl and shows only that the unit was started, because the unit
/// is generated from the script or has no process.
pub fn is_uninformative(text: &str) -> bool {
    let generated = of_systemd(text, "Loaded: ").is_some_and(|loaded| loaded.contains("/init.d/"));
    generated
        || of_systemd(text, "Active: ").is_some_and(|state| state.starts_with("active (exited)"))
}

/// Returns `activating` or `deactivating` if the output is from systemctl and shows that state.
pub fn transition(text: &str) -> Option<&str> {
    let word = of_systemd(text, "Active: ")?.split_whitespace().next()?;
    ["activating", "deactivating"]
        .contains(&word)
        .then_some(word)
}

/// Returns the value of a field in the output of `systemctl status`.
fn of_systemd<'a>(text: &'a str, words: &str) -> Option<&'a str> {
    let line = |words: &str| {
        text.lines()
            .find_map(|line| line.trim_start().strip_prefix(words))
    };
    line("Loaded: loaded (").and_then(|_| line(words))
}

/// Matches `not` in any case, followed by `running` or `Running`.
fn says_not_running(line: &str) -> bool {
    let lower = line.to_ascii_lowercase();
    let after_not = lower.match_indices("not").map(|(at, not)| at + not.len());
    after_not.filter_map(|at| line.get(at..)).any(|rest| {
        rest.starts_with([' ', '\t']) && (rest.contains("running") || rest.contains("Running"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_rules_of_the_contract() {
        for stopped in [
            "is not running",
            "NOT Running",
            "Resource is stopped",
            "not  really running",
            "Not\trunning",
        ] {
            assert_eq!(
                runs(stopped, StatusConvention::ResourceD),
                Some(false),
                "{stopped:?}"
            );
        }
        for nothing in [
            "",
            "ok",
            "RUNNING",
            "Usage: x {start|stop}",
            "filed: no process found",
        ] {
            assert_eq!(
                runs(nothing, StatusConvention::ResourceD),
                None,
                "{nothing:?}"
            );
        }
        for running in [
            "Running OK",
            "running",
            "OK",
            "isn't running",
            "stopped (was running)",
            "/srv/OK/x",
            "notrunning",
            "it is not\nrunning",
        ] {
            assert_eq!(
                runs(running, StatusConvention::ResourceD),
                Some(true),
                "{running:?}"
            );
        }
        let generated = "x.service - LSB: x\n     Loaded: loaded (/etc/init.d/x; generated)\n     Active: inactive (dead)\n";
        let exited = "     Loaded: loaded (/lib/systemd/system/x.service; enabled)\n     Active: active (exited) since\n";
        assert!(
            is_uninformative(generated)
                && is_uninformative(exited)
                && !is_uninformative(&exited.replace("exited", "running"))
        );
        let going = exited.replace("active (exited)", "deactivating (stop-sigterm)");
        assert_eq!(
            [exited, &going, "Active: activating"].map(transition),
            [None, Some("deactivating"), None]
        );
        let both = "is running\nbut x is not running\n";
        assert_eq!(
            runs(both, StatusConvention::ResourceD),
            Some(false),
            "one such line is enough"
        );
        assert_eq!(
            runs(both, StatusConvention::Lsb),
            Some(true),
            "the other may be a line of its log"
        );
    }
}
