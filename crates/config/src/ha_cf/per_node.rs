//! Adapts an edited ha.cf to another node, whose devices and peer addresses may differ.

use crate::syntax::encoding::{fingerprinted_text, plain_text};
use crate::syntax::words::{ha_cf_separator, without_comment, words};
use systole_types::GroupId;

/// The directives that may differ between nodes on purpose.
const PER_NODE: [&str; 8] = [
    "bcast", "mcast", "mcast6", "ucast", "ucast6", "serial", "watchdog", "stonith",
];

/// An edited ha.cf with the receiving node's own lines.
#[derive(Debug, PartialEq, Eq)]
pub struct AdaptedHaCf {
    pub text: Vec<u8>,
    /// The directives for which the receiving node keeps its lines.
    pub kept: Vec<&'static str>,
}

/// The edit changes a directive for which the receiving node has its own lines.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the edit changes the `{0}` lines, which differ between the nodes")]
pub struct PerNodeConflict(&'static str);

/// Returns `edited`, with the per-node lines in which `own` differs from `base`, the sender's file
/// before the edit.
///
/// # Errors
/// Fails if the edit changes such lines.
pub fn adapt_ha_cf(base: &[u8], edited: &[u8], own: &[u8]) -> Result<AdaptedHaCf, PerNodeConflict> {
    let (Some(base), Some(mut text), Some(own)) =
        (plain_text(base), plain_text(edited), plain_text(own))
    else {
        // The check reports a file that is not text.
        return Ok(AdaptedHaCf {
            text: edited.to_vec(),
            kept: Vec::new(),
        });
    };
    let mut kept = Vec::new();
    for directive in PER_NODE {
        let values = |text: &str| {
            text.lines()
                .filter_map(|line| values_of(directive, line))
                .collect::<Vec<_>>()
        };
        if values(&own) == values(&base) || values(&own) == values(&text) {
            continue;
        }
        if values(&text) != values(&base) {
            return Err(PerNodeConflict(directive));
        }
        text = with_own_lines(&text, &own, directive);
        kept.push(directive);
    }
    Ok(AdaptedHaCf {
        text: if kept.is_empty() {
            edited.to_vec()
        } else {
            text.into_bytes()
        },
        kept,
    })
}

/// Replaces the interface names in the link directives. Returns the text unchanged, in its own
/// encoding, if `rename` gives no new name.
pub fn rename_link_devices(ha_cf: &[u8], rename: impl Fn(&str) -> Option<String>) -> Vec<u8> {
    let Some(text) = plain_text(ha_cf) else {
        return ha_cf.to_vec();
    };

    let mut renamed = String::new();
    for line in text.split_inclusive('\n') {
        let code = line.split('#').next().unwrap_or_default().trim_end();
        let words = words(code.as_bytes(), 0, ha_cf_separator);
        let directive = words.first().map(|word| word.text.to_ascii_lowercase());
        let devices = match directive.as_deref() {
            Some("bcast") => words.len(),
            Some("mcast" | "mcast6" | "ucast" | "ucast6") => 1,
            _ => 0,
        };

        let mut line = line.to_owned();
        for word in words.iter().skip(1).take(devices).rev() {
            if let Some(name) = rename(&word.text) {
                line.replace_range(word.span.clone(), &name);
            }
        }
        renamed.push_str(&line);
    }

    if renamed == text {
        ha_cf.to_vec()
    } else {
        renamed.into_bytes()
    }
}

/// Identifies a version of the two files, apart from comments, spacing and per-node lines. Nodes
/// compare the result, so the hashed text must not change.
pub fn shared_fingerprint(ha_cf: &[u8], haresources: &[u8]) -> u32 {
    let [ha_cf, haresources] =
        [ha_cf, haresources].map(|text| fingerprinted_text(text).unwrap_or_default());
    let is_shared = |line: &&str| {
        PER_NODE
            .iter()
            .all(|directive| values_of(directive, line).is_none())
    };

    let lines = ha_cf.lines().filter(is_shared).chain(haresources.lines());
    let words: Vec<&str> = lines
        .map(without_comment)
        .flat_map(str::split_whitespace)
        .collect();
    GroupId::of_key(&words.join(" ")).0
}

fn values_of(directive: &str, line: &str) -> Option<Vec<String>> {
    let code = line.split('#').next()?;
    let mut words = words(code.as_bytes(), 0, ha_cf_separator)
        .into_iter()
        .map(|word| word.text);
    words
        .next()?
        .eq_ignore_ascii_case(directive)
        .then(|| words.collect())
}

/// Replaces the lines in place, because `udpport` and `baud` apply to the links below them.
fn with_own_lines(text: &str, own: &str, directive: &str) -> String {
    let matches = |line: &&str| values_of(directive, line).is_some();
    let mut own = own.lines().filter(matches);
    let mut lines = Vec::new();
    let mut after_last = None;
    for line in text.lines() {
        if matches(&line) {
            lines.extend(own.next());
            after_last = Some(lines.len());
        } else {
            lines.push(line);
        }
    }
    let at = after_last.unwrap_or(lines.len());
    lines.splice(at..at, own);
    lines.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn own_links_are_kept_in_place_and_everything_else_is_replaced() {
        let base = b"ucast eth0 b\nserial /dev/ttyS0\ndeadtime 5\n";
        let edited = b"ucast  eth0 b # peer\nserial /dev/ttyS0\ndeadtime 9\n";
        let own = b"watchdog /dev/watchdog\ndeadtime 7\nucast ens3 a\nucast ens4 a\n";
        let adapted = adapt_ha_cf(base, edited, own).unwrap();
        assert_eq!(
            adapted.text,
            b"ucast ens3 a\nucast ens4 a\ndeadtime 9\nwatchdog /dev/watchdog\n"
        );
        assert_eq!(adapted.kept, ["ucast", "serial", "watchdog"]);
    }

    #[test]
    fn shared_links_follow_the_edit_byte_for_byte() {
        let edited = b"# r\xe9seau\r\nbcast eth0 eth1\r\n";
        for own in ["bcast eth0\n", "bcast eth0 eth1\n"] {
            assert_eq!(
                adapt_ha_cf(b"bcast eth0\n", edited, own.as_bytes())
                    .unwrap()
                    .text,
                edited
            );
        }
    }

    #[test]
    fn own_links_are_found_among_colour_codes() {
        let own = b"\x1b[32mucast\x1b[0m eth0 a\n";
        let adapted = adapt_ha_cf(b"ucast eth0 b\n", b"ucast eth0 b\ndeadtime 9\n", own).unwrap();
        assert_eq!(adapted.text, b"ucast eth0 a\ndeadtime 9\n");
        assert_eq!(adapted.kept, ["ucast"]);
        let conflict = adapt_ha_cf(own, b"ucast eth1 a\n", b"");
        assert_eq!(conflict, Err(PerNodeConflict("ucast")));
    }

    #[test]
    fn editing_a_line_that_differs_between_the_nodes_is_a_conflict() {
        assert_eq!(
            adapt_ha_cf(b"ucast eth0 b", b"ucast eth1 b", b"ucast eth0 a"),
            Err(PerNodeConflict("ucast"))
        );
    }
}
