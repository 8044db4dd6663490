//! Tests for authkeys: valid keys, errors, file permissions, and that no diagnostic shows a secret.

use crate::common::{brief, full, nico, with_authkeys};
use systole_config::{
    AuthKey, AuthMethod, DirectoryFact, FileKind, KeyRotation, Severity, fix, read,
};

const SECRET: &str = "Tr0ub4dor&3-and-more";
const SEALED: &str = "5ea1ed00112233445566778899aabbccddeeff00112233445566778899aabbcc";

fn diagnostics_for(text: &str) -> Vec<String> {
    let parsed = read(&with_authkeys(text), &nico());
    let has_error = parsed
        .diagnostics
        .iter()
        .any(|d| d.severity == Severity::Error);
    assert_eq!(parsed.authkeys.is_none(), has_error, "{text}");
    parsed.diagnostics.iter().map(brief).collect()
}

#[test]
fn several_keys_are_read() {
    let text = "# keys\n\nauth 2\n 1\tmd5  one # old\n2 sha1 two#part\n15 crc # none\n";
    let keys = read(&with_authkeys(text), &nico()).authkeys.unwrap();
    assert_eq!(keys.active, 2);
    let all: Vec<(u8, AuthMethod, &[u8])> = keys
        .keys
        .iter()
        .map(|k| (k.index, k.method, k.secret()))
        .collect();
    assert_eq!(
        all,
        [
            (1, AuthMethod::Md5, &b"one"[..]),
            (2, AuthMethod::Sha1, b"two#part"),
            (15, AuthMethod::Crc, b"")
        ]
    );
    assert_eq!(keys.active_key().unwrap().index, 2);
    assert!(!format!("{keys:?}").contains("two"));
}

#[test]
fn errors_are_reported_at_their_positions() {
    let s = SECRET;
    for (text, expected) in [
        (format!("auth 1\n1 sha1 {s}\n"), &[][..]),
        ("".into(), &["error no-auth authkeys"]),
        (format!("1 sha1 {s}\n"), &["error no-auth authkeys:1:1"]),
        (
            format!("1 sha1 {s}\nauth 1\n"),
            &["note auth-after-key authkeys:1:1"],
        ),
        (
            format!("auth 2\n1 sha1 {s}\n"),
            &["error no-such-key authkeys:1:1"],
        ),
        (
            format!("auth 1\nauth 1\n1 sha1 {s}\n"),
            &["error auth-twice authkeys:2:1"],
        ),
        (
            format!("auth {s}\n1 sha1 {s}\n"),
            &["error bad-auth authkeys:1:1"],
        ),
        (
            format!("authenticate 1\n1 sha1 {s}\n"),
            &["warning odd-auth authkeys:1:1"],
        ),
        (
            format!("auth 1\n1 sha1 {s}\n1 md5 {s}\n"),
            &["error key-twice authkeys:3:1"],
        ),
        (
            format!("auth 1\n1 sha1 {s}\n16 md5 {s}\n"),
            &["error bad-key-number authkeys:3:1"],
        ),
        (
            format!("auth 1\n1 sha1 {s}\n{s}\n"),
            &["error bad-key-number authkeys:3:1"],
        ),
        (
            format!("auth 1\n1 sha1 {s}\n2\n"),
            &["error no-method authkeys:3:1"],
        ),
        (
            format!("auth 1\n1 sha1 {s}\n2 {s}\n"),
            &["error unknown-method authkeys:3:3"],
        ),
        (
            format!("auth 1\n1 sha1 {s}\n2 sha\n"),
            &["error unknown-method authkeys:3:3"],
        ),
        (
            format!("auth 1\n1 sha1 {s}\n2 md5\n"),
            &["error no-key authkeys:3:3"],
        ),
        (
            format!("auth 1\n1 sha1 {s}\n2 crc {s}\n"),
            &["error crc-with-key authkeys:3:3"],
        ),
        (
            format!("auth 1\n1 sha1{s}\n"),
            &["error blank-missing authkeys:2:3"],
        ),
        (
            format!("auth1\n1sha1 {s}\n"),
            &[
                "error blank-missing authkeys:1:1",
                "error blank-missing authkeys:2:1",
            ],
        ),
        (
            format!("auth 1 1 sha1 {s}\n"),
            &["error line-end-missing authkeys:1:8"],
        ),
        (format!("auth 1 1 sha1 old\n1 sha1 {s}\n"), &[]),
        (
            format!("auth 1\n1 sha1sum {s}\n"),
            &[
                "error no-such-key authkeys:1:1",
                "error unknown-method authkeys:2:3",
            ],
        ),
        (
            format!("auth 1\n1 sha1 {s} {s}\n"),
            &["warning key-too-many-words authkeys:2:3"],
        ),
        (
            format!("auth 1\n1 sha1 {s}\n2 crc\n"),
            &["warning crc-refused authkeys:3:1"],
        ),
        (
            format!("auth 2\n1 sha1 {s}\n2 crc\n"),
            &["warning crc authkeys:3:1"],
        ),
        (
            format!("auth 1\n1 sha1 {s}\n2 crc\n#@ accept 2\n"),
            &["warning crc-accepted authkeys:3:1"],
        ),
        (
            format!("auth 1\n1 sha1 {s}\n2 crc\n#@? accept 2\n"),
            &["warning crc-accepted authkeys:3:1"],
        ),
        (
            format!("auth 1\n1 sha1 {s}\n#@accept 1\n"),
            &["note accept-idle authkeys:3:1"],
        ),
        (
            "auth 2\n2 crc\n#@ accept 2\n".into(),
            &["warning crc authkeys:2:1", "note accept-idle authkeys:3:1"],
        ),
        (
            format!("auth 1\n1 sha1 {s}\n#@ accept 3\n"),
            &["error accept-no-such-key authkeys:3:1"],
        ),
        (
            format!("auth 1\n1 sha1 {s}\n#@\n"),
            &["error empty-extension authkeys:3:1"],
        ),
        (
            format!("auth 1\n1 sha1 {s}\n#@ accept\n"),
            &["error bad-accept authkeys:3:1"],
        ),
        (
            format!("auth 1\n1 sha1 {s}\n#@ accept {s}\n"),
            &["error bad-accept authkeys:3:1"],
        ),
        (
            format!("auth 1\n1 sha1 {s}\n#@ accept 1 2\n"),
            &["error bad-accept authkeys:3:1"],
        ),
        (
            format!("auth 1\n1 sha1 {s}\n#@ acept 1\n"),
            &["error unknown-extension authkeys:3:1"],
        ),
        (
            format!("auth 1\n1 sha1 {s}\n#@ {s}\n"),
            &["error unknown-extension authkeys:3:1"],
        ),
        (
            format!("auth 1\n1 sha1 {s}\n#@? {s}\n"),
            &["note extension-skipped authkeys:3:1"],
        ),
        (
            format!("auth 1\n1 sha1 {s} #@ accept 1\n"),
            &["error extension-not-alone authkeys:2:1"],
        ),
        (
            format!("auth 1 #@ accept 1\n1 sha1 {s}\n"),
            &["error extension-not-alone authkeys:1:1"],
        ),
        (
            format!("auth 1\n1 sha1 {s}\n2 md5 {s}\n"),
            &["warning same-secret authkeys:3:1"],
        ),
    ] {
        assert_reported_without_secret(s, &text, expected);
    }
}

fn assert_reported_without_secret(secret: &str, text: &str, expected: &[&str]) {
    assert_eq!(diagnostics_for(text), expected, "{text}");
    let parsed = read(&with_authkeys(text), &nico());
    let shown: String = parsed.diagnostics.iter().map(full).collect();
    assert!(!shown.contains(secret), "{shown}");
    assert!(
        !format!("{parsed:?}").contains(secret),
        "debug of the reading"
    );
    assert!(
        !serde_json::to_string(&parsed.diagnostics)
            .unwrap()
            .contains(secret)
    );
    let fixed = fix(&with_authkeys(text), &nico());
    assert!(!format!("{fixed:?}").contains(secret), "debug of the fix");
}

#[test]
fn faults_around_a_sealed_key() {
    let start = format!("auth 1\n1 sealed {SEALED}\n");
    let cut = &SEALED[..40];
    for (more, expected) in [
        (String::new(), &[][..]),
        (
            format!("2 sealed {cut}\n"),
            &["error bad-sealed-key authkeys:3:3"],
        ),
        (
            format!("2 sealed {}O\n", &SEALED[..63]),
            &["error bad-sealed-key authkeys:3:3"],
        ),
        (
            format!("2 sealed {}\n", SEALED.to_uppercase()),
            &["warning same-secret authkeys:3:1"],
        ),
        (
            format!("2 sealed {}\n", "0123456789abcdef".repeat(4)),
            &["warning weak-secret authkeys:3:1"],
        ),
        ("2 sealed\n".into(), &["error no-key authkeys:3:3"]),
        (
            format!("2 sha1 {SECRET}\n"),
            &["warning open-key-refused authkeys:3:1"],
        ),
        (
            format!("2 sha1 {SECRET}\n#@ accept 2\n"),
            &["warning open-key-accepted authkeys:3:1"],
        ),
        (
            "#@ next 1\n".into(),
            &["warning rotation-unfinished authkeys:3:1"],
        ),
        (
            "#@ next 2\n".into(),
            &["error next-no-such-key authkeys:3:1"],
        ),
        (
            format!("#@ next {SEALED}\n"),
            &["error bad-next authkeys:3:1"],
        ),
    ] {
        assert_reported_without_secret(cut, &format!("{start}{more}"), expected);
    }
}

fn rotation(text: &[u8]) -> KeyRotation {
    let mut file = with_authkeys("").authkeys.unwrap();
    file.text = text.to_vec().into();
    KeyRotation::of(&file, 0).unwrap()
}

#[test]
fn missing_spaces_and_line_breaks_are_fixed() {
    for text in [
        format!("auth1\n1sha1{SECRET}\n"),
        format!("auth 1 1 sha1{SECRET}"),
    ] {
        let fixed = fix(&with_authkeys(&text), &nico());
        let keys = read(&fixed.sources, &nico()).authkeys.unwrap();
        assert_eq!(
            keys.active_key().unwrap().secret(),
            SECRET.as_bytes(),
            "{text}"
        );
    }
}

#[test]
fn guessable_secrets_get_a_warning() {
    for (secret, weak) in [
        ("hunter2", true),
        ("put-the-forty-characters-here", true),
        ("Hello!", true),
        ("fifteen-bytes-1", true),
        ("internationalization", true),
        ("1234567890123456", true),
        ("abababababababababababababab", true),
        ("sixteen-bytes-12", false),
        (
            "four random words would do too".replace(' ', "-").as_str(),
            false,
        ),
        ("da39a3ee5e6b4b0d3255bfef95601890afd80709", false),
    ] {
        let text = format!("auth 1\n1 sha1 {secret}\n");
        let expected: &[&str] = if weak {
            &["warning weak-secret authkeys:2:1"]
        } else {
            &[]
        };
        assert_eq!(diagnostics_for(&text), expected, "{secret}");
        let shown: String = read(&with_authkeys(&text), &nico())
            .diagnostics
            .iter()
            .map(full)
            .collect();
        assert!(!shown.contains(secret), "{shown}");
    }
}

#[test]
fn nodes_one_rotation_step_apart_accept_each_other() {
    let methods = [AuthMethod::Crc, AuthMethod::Sha1, AuthMethod::Sealed];
    for (from, to) in methods
        .into_iter()
        .flat_map(|from| methods.map(|to| (from, to)))
    {
        let old = AuthKey::from_random(15, from, &[0x12; 32]).line();
        let before = rotation(&[&b"# ours\r\n auth 15 # signs\n"[..], &old, b"# the end"].concat());
        let new = AuthKey::from_random(before.free_number().unwrap(), to, &[0x34; 32]);
        assert_eq!(KeyRotation::parse_key_line(&new.line()).as_ref(), Ok(&new));
        let accepts = rotation(&before.accepting(&new).unwrap());
        let signs = rotation(&accepts.signing(&new));
        let last = signs.without_old_keys(&new);
        assert_eq!(
            *last,
            [&b"# ours\nauth 1 # signs\n# the end\n"[..], &new.line()].concat()
        );
        assert_eq!([accepts.next(), signs.next()], [Some(&new); 2]);
        for pair in [before, accepts, signs, rotation(&last)]
            .map(|step| step.keys().protection().unwrap())
            .windows(2)
        {
            for (receiver, sender) in [(&pair[0], &pair[1]), (&pair[1], &pair[0])] {
                assert!(
                    receiver.signs == sender.signs || receiver.accepted.contains(&sender.signs),
                    "{receiver:?} {sender:?}"
                );
            }
        }
    }
}

#[test]
fn pasted_key_line_is_parsed_and_never_replaces_a_key_in_use() {
    let key = KeyRotation::parse_key_line(format!("2 sealed {SEALED}").as_bytes()).unwrap();
    for line in [
        format!("  2\tsealed {}\r\n", SEALED.to_uppercase()),
        format!("\u{feff}2 sealed {SEALED} \n"),
    ] {
        assert_eq!(
            KeyRotation::parse_key_line(line.as_bytes()).as_ref(),
            Ok(&key),
            "{line:?}"
        );
    }
    for line in ["", "\n", SEALED, "2 sealed", "auth 2"] {
        assert!(
            !KeyRotation::parse_key_line(line.as_bytes())
                .unwrap_err()
                .to_string()
                .contains(SEALED)
        );
    }
    assert!(
        rotation(b"auth 2\n2 crc\n")
            .accepting(&key)
            .unwrap_err()
            .to_string()
            .contains("a different key 2")
    );
    let mistyped = rotation(b"auth 1\n1 crc\n2 sha1 typo\n#@ next 2\n")
        .accepting(&key)
        .unwrap();
    assert_eq!(
        *mistyped,
        format!("auth 1\n1 crc\n2 sealed {SEALED}\n#@ next 2\n").into_bytes()
    );
}

#[test]
fn key_summary_warns_when_crc_is_accepted() {
    let s = SECRET;
    for (text, described, warning) in [
        (
            format!("auth 1\n1 sha1 {s}\n"),
            "heartbeats are signed with sha1 (key 1)",
            None,
        ),
        (
            format!("auth 1\n1 sha1 {s}\n2 md5 other-{s}\n3 crc\n"),
            "heartbeats are signed with sha1 (key 1), also accepted: md5 (key 2)",
            None,
        ),
        (
            "auth 1\n1 crc\n".into(),
            "heartbeats are signed with crc (key 1)",
            Some("provides no authentication"),
        ),
        (
            format!("auth 1\n1 sha1 {s}\n3 crc\n#@ accept 3\n"),
            "heartbeats are signed with sha1 (key 1), also accepted: crc (key 3)",
            Some("`#@ accept 3` from authkeys"),
        ),
    ] {
        let protection = read(&with_authkeys(&text), &nico())
            .authkeys
            .unwrap()
            .protection()
            .unwrap();
        assert_eq!(protection.describe(), described);
        assert_eq!(
            protection.crc_warning().is_some(),
            warning.is_some(),
            "{text}"
        );
        assert!(
            protection
                .crc_warning()
                .unwrap_or_default()
                .contains(warning.unwrap_or_default()),
            "{text}"
        );
    }
}

#[test]
fn modes_and_owners() {
    for (mode, uid, expected) in [
        (0o600, 0, &[][..]),
        (0o400, 0, &[]),
        (0o600, 1000, &["authkeys-owner"]),
        (0o640, 0, &["authkeys-mode"]),
        (0o620, 0, &["authkeys-mode"]),
        (0o602, 0, &["authkeys-mode"]),
        (0o644, 7, &["authkeys-mode", "authkeys-owner"]),
    ] {
        let mut sources = with_authkeys(crate::common::GOOD_AUTHKEYS);
        let file = sources.authkeys.as_mut().unwrap();
        file.mode = mode;
        file.uid = uid;
        let codes: Vec<&str> = read(&sources, &nico())
            .diagnostics
            .iter()
            .map(|d| d.code)
            .collect();
        assert_eq!(codes, expected, "{mode:o} {uid}");
        let mut user = nico();
        user.my_uid = uid;
        assert!(
            !read(&sources, &user)
                .diagnostics
                .iter()
                .any(|d| d.code == "authkeys-owner")
        );
    }
}

#[test]
fn writable_directory_gets_a_warning() {
    for (mode, uid, expected) in [
        (0o755, 0, &[][..]),
        (0o775, 0, &["directory-writable"]),
        (0o1777, 0, &["directory-writable"]),
        (0o755, 1000, &["directory-owner"]),
        (0o757, 1000, &["directory-writable", "directory-owner"]),
    ] {
        let mut machine = nico();
        machine.directory = Some(DirectoryFact { mode, uid });
        let found = read(&with_authkeys(crate::common::GOOD_AUTHKEYS), &machine).diagnostics;
        let codes: Vec<&str> = found.iter().map(|d| d.code).collect();
        assert_eq!(codes, expected, "{mode:o} {uid}");
        assert!(found.iter().all(|d| d.severity == Severity::Warning));
    }
}

#[test]
fn ignored_file_in_the_other_directory_gets_a_warning() {
    let mut machine = nico();
    machine.ignored_files = vec!["/etc/heartbeat/haresources".into()];
    let parsed = read(&with_authkeys(crate::common::GOOD_AUTHKEYS), &machine);
    let [diagnostic] = &parsed.diagnostics[..] else {
        panic!("{:?}", parsed.diagnostics)
    };
    assert_eq!(
        (diagnostic.code, diagnostic.severity, diagnostic.file),
        ("file-not-read", Severity::Warning, FileKind::Haresources)
    );
    assert!(
        diagnostic
            .message
            .starts_with("/etc/heartbeat/haresources is ignored"),
        "{diagnostic:?}"
    );
    assert!(diagnostic.notes[0].contains("ln -s"), "{diagnostic:?}");
    assert!(parsed.configuration.is_some());
}

#[test]
fn fix_adds_a_missing_auth_line() {
    let fixed = fix(
        &with_authkeys(&format!("# mine\n3 sha1 {SECRET}\n")),
        &nico(),
    );
    assert_eq!(
        String::from_utf8_lossy(&fixed.files[0].text),
        format!("# mine\nauth 3\n3 sha1 {SECRET}\n")
    );
    assert_eq!(read(&fixed.sources, &nico()).authkeys.unwrap().active, 3);
}

#[test]
fn key_line_in_utf_16_is_read_even_if_its_line_feed_is_cut() {
    use systole_config::KeyRotation;

    let line = "2 sha1 a-long-and-secret-word\r\n";
    let expected = KeyRotation::parse_key_line(line.as_bytes()).unwrap();
    for order in [u16::to_le_bytes, u16::to_be_bytes] {
        for mark in ["", "\u{feff}"] {
            let text = format!("{mark}{line}");
            let bytes: Vec<u8> = text.encode_utf16().flat_map(order).collect();
            let first = bytes.split_inclusive(|byte| *byte == b'\n').next().unwrap();
            assert_eq!(KeyRotation::parse_key_line(first).unwrap(), expected);
        }
    }
}
