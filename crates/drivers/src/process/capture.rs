//! Bounded capture of a process's output: the first 32 KiB and the last 32 KiB.

use std::collections::VecDeque;

/// How many bytes are kept from the beginning of a process's output, and how many from its end.
const HALF: usize = 32 * 1024;

/// Lines and characters of output that fit into a log line.
const TAIL_LINES: usize = 3;
const TAIL_CHARS: usize = 600;
/// When output is shortened for a log line, its beginning and this many characters of its end are
/// kept.
const END_CHARS: usize = 150;
const GAP: &str = " ... ";

/// Captured output. The head is kept because it may hold the status, and the tail because errors
/// come last.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct OutputCapture {
    head: Vec<u8>,
    tail: VecDeque<u8>,
    skipped: u64,
}

/// Drops the notices of its version and its path with which HAProxy begins every error.
pub(crate) fn drop_notices(lines: &mut Vec<&str>) {
    let is_notice = |line: &&str| line.starts_with("[NOTICE]");
    if !lines.iter().all(is_notice) {
        lines.retain(|line| !is_notice(line));
    }
}

impl OutputCapture {
    /// Appends output, dropping bytes from the middle once the buffer is full.
    pub fn push(&mut self, bytes: &[u8]) {
        let room = HALF.saturating_sub(self.head.len()).min(bytes.len());
        let (first, rest) = bytes.split_at(room);
        self.head.extend_from_slice(first);
        self.tail.extend(rest);
        let excess = self.tail.len().saturating_sub(HALF);
        self.tail.drain(..excess);
        self.skipped = self.skipped.saturating_add(excess as u64);
    }

    /// Returns all captured output, with invalid UTF-8 replaced.
    pub fn text(&self) -> String {
        let (a, b) = self.tail.as_slices();
        let mut text = String::from_utf8_lossy(&self.head).into_owned();
        if self.skipped > 0 {
            text.push_str(&format!("\n[{} bytes omitted]\n", self.skipped));
        }
        text.push_str(&String::from_utf8_lossy(&[a, b].concat()));
        text
    }

    /// Returns the last lines as one sanitised log line, which is empty if there was no output.
    pub fn last_lines(&self) -> String {
        let text = self.text();
        let mut lines: Vec<&str> = text
            .lines()
            .map(str::trim)
            .filter(|line| !line.is_empty())
            .collect();
        drop_notices(&mut lines);
        let text = lines
            .get(lines.len().saturating_sub(TAIL_LINES)..)
            .unwrap_or_default()
            .join(" | ");
        let mut clean: Vec<char> = text
            .chars()
            .map(|c| if c.is_control() { '?' } else { c })
            .collect();
        // Cut out the middle of a long error message, because it begins with its cause and may end
        // with its fix.
        if clean.len() > TAIL_CHARS {
            clean.splice(
                TAIL_CHARS - END_CHARS - GAP.len()..clean.len() - END_CHARS,
                GAP.chars(),
            );
        }
        clean.into_iter().collect()
    }

    /// Returns `: last lines` to append to an error message, or an empty string.
    pub fn error_suffix(&self) -> String {
        let lines = self.last_lines();
        if lines.is_empty() {
            lines
        } else {
            format!(": {lines}")
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn both_ends_of_a_flood_are_kept_and_nothing_more() {
        let mut capture = OutputCapture::default();
        capture.push(b"first line\n");
        for _ in 0..100 {
            capture.push(&[b'x'; 10_000]);
        }
        capture.push(b"\nlast line\n");
        let text = capture.text();
        assert!(text.starts_with("first line\n") && text.ends_with("\nlast line\n"));
        assert!(text.len() <= 2 * HALF + 40, "{} bytes kept", text.len());
        assert_eq!(capture.skipped, 1_000_000 + 22 - 2 * HALF as u64);
    }

    #[test]
    fn a_long_error_keeps_its_beginning_and_its_end() {
        let mut capture = OutputCapture::default();
        capture.push(format!("the cause {} the fix", "é".repeat(900)).as_bytes());
        let line = capture.last_lines();
        assert!(
            line.starts_with("the cause") && line.contains(GAP) && line.ends_with("the fix"),
            "{line}"
        );
        assert_eq!(line.chars().count(), TAIL_CHARS);
    }

    #[test]
    fn an_error_of_haproxy_keeps_its_file_name() {
        let alert = "[ALERT]    (812) : config : parsing [/etc/haproxy/haproxy.cfg:37] : 'bind :443' in section \
                     'frontend' : unable to stat SSL certificate from file '/etc/ssl/private/shop.example.org.pem' : \
                     No such file or directory.";
        let last = "[ALERT]    (812) : config : Error(s) found in configuration file : /etc/haproxy/haproxy.cfg";
        let mut capture = OutputCapture::default();
        capture.push(
            format!("[NOTICE]   (812) : path to executable is /usr/sbin/haproxy\n{alert}\n{last}")
                .as_bytes(),
        );
        assert_eq!(capture.last_lines(), format!("{alert} | {last}"));
    }

    #[test]
    fn binary_output_becomes_one_harmless_line() {
        let mut capture = OutputCapture::default();
        capture.push(b"\xff\xfe\x00\x1b[31mred\n\nsecond\r\n");
        assert_eq!(capture.last_lines(), "\u{fffd}\u{fffd}??[31mred | second");
        assert_eq!(OutputCapture::default().error_suffix(), "");
    }
}
