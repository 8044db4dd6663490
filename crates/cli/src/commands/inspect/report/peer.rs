//! Redacts a peer's part again. Version 0.5 does not decode its configuration before it searches it
//! for secrets.

use super::collect::{CONFIG_FILES, LEFT_OUT};
use super::redact::{self, Redactor};
use systole_config::plain_text_of;
use systole_protocol::report::ReportFiles;

/// Returns the part without the secrets that the peer has missed. Returns `None` if the peer has
/// not recognised any, so that they may be anywhere in its logs.
pub(super) fn redacted(mut part: ReportFiles, local: &Redactor) -> Option<ReportFiles> {
    let mut redactor = local.clone();
    for (name, kind) in CONFIG_FILES {
        let Some(received) = part.get_mut(name) else {
            continue;
        };
        // UTF-16 arrives with its zero bytes.
        if received.contains('\0') {
            return None;
        }
        match plain_text_of(kind, received.as_bytes()) {
            None => LEFT_OUT.clone_into(received),
            Some(text) if redact::settings(&text).iter().eq(received.lines()) => {}
            Some(text) => {
                redactor.learn_configuration(&text);
                *received = redact::configuration(&text);
            }
        }
    }

    for (name, text) in &mut part {
        if CONFIG_FILES.iter().all(|(known, _)| known != name) {
            *text = redactor.hide_values(std::mem::take(text));
        }
    }
    Some(part)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn part(ha_cf: &str, log: &str) -> ReportFiles {
        [("ha.cf", ha_cf), ("journal.txt", log)]
            .map(|(name, text)| (name.to_owned(), text.to_owned()))
            .into()
    }

    #[test]
    fn part_that_is_redacted_stays_as_it_is() {
        let ha_cf = "# old\n#@ fence beta http password=x\nenv A=b\nalpha db::password=y token=z\n";
        let received = part(&redact::configuration(ha_cf), "db::(hidden) has started");
        assert_eq!(
            redacted(received.clone(), &Redactor::default()),
            Some(received)
        );
    }

    #[test]
    fn secrets_that_the_peer_has_missed_are_removed() {
        let mut local = Redactor::default();
        local.learn("s3cretC");
        let ha_cf = "\u{feff}# s3cretA\n\x1b[1mstonith_host\x1b[0m * apc 10.0.0.8 me s3cretB\n";
        assert_eq!(
            redacted(part(ha_cf, "s3cretB s3cretC"), &local).unwrap(),
            part("\nstonith_host * apc ***\n", "(hidden) (hidden)")
        );
    }

    #[test]
    fn part_with_undecoded_utf_16_is_dropped() {
        let received = part("\u{fffd}\u{fffd}a\0:\0:\0p\0w\0\n", "pw");
        assert_eq!(redacted(received, &Redactor::default()), None);
    }
}
