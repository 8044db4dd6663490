//! Tests for normalising encodings, line endings and spaces.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
use super::*;

fn read(bytes: &[u8], kind: FileKind) -> (String, Vec<&'static str>) {
    let mut found = Vec::new();
    let file = SourceFile { path: "/etc/ha.d/x".into(), text: bytes.to_vec().into(), mode: 0o600, uid: 0 };
    let text = plain(&file, kind, &mut found).map(|file| String::from_utf8_lossy(&file.text).into_owned());
    (text.unwrap_or_default(), found.iter().map(|d| d.code).collect())
}

fn utf16(text: &str, mark: bool, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    let mark = mark.then_some(0xfeff);
    mark.into_iter().chain(text.encode_utf16()).flat_map(bytes).collect()
}

#[test]
fn every_encoding_gives_the_same_text() {
    let text = "# d\u{e9}clar\u{e9}\nnode alpha beta\n";
    for bytes in [u16::to_le_bytes, u16::to_be_bytes] {
        for mark in [true, false] {
            let (read, codes) = read(&utf16(text, mark, bytes), FileKind::HaCf);
            assert_eq!((read.as_str(), &codes[..]), (text, &["saved-as-utf-16"][..]), "{mark}");
        }
    }
    for (bytes, codes) in [
        (format!("\u{feff}{text}").into_bytes(), &[][..]),
        (text.replace('\n', "\r").into_bytes(), &["carriage-return-alone"]),
        (format!("\u{1b}[32m{}\u{1b}[0m", text.replace(' ', " \u{1b}[1;4m")).into_bytes(), &["colour-codes"]),
    ] {
        assert_eq!(read(&bytes, FileKind::HaCf), (text.to_owned(), codes.to_vec()));
    }
    // Incomplete escape sequences and secrets are left unchanged.
    assert_eq!(read(b"a \x1b[ b\x1b", FileKind::HaCf).0, "a \x1b[ b\x1b");
    assert_eq!(read(b"\x1b[1m", FileKind::Authkeys), ("\x1b[1m".to_owned(), vec![]));
    // Heartbeat also accepts CR LF and CR CR LF line endings, so there is no warning.
    assert_eq!(read(b"a\r\nb\r\r\n", FileKind::HaCf), ("a\r\nb \r\n".to_owned(), vec![]));
}

/// A single stray byte must not change how the rest of the file is read.
#[test]
fn stray_byte_in_a_comment_or_key_is_preserved() {
    for (written, kind, text, codes) in [
        ("# a\rb\nnode a\n", FileKind::HaCf, "# a\rb\nnode a\n", &["carriage-return-in-remark"][..]),
        (
            "# a\rnode b\rbcast c\rdeadtime 5\n",
            FileKind::HaCf,
            "# a\nnode b\nbcast c\ndeadtime 5\n",
            &[ENCODING_CODES[1]],
        ),
        ("node a\rbcast b\ndeadtime 5\n", FileKind::HaCf, "node a\nbcast b\ndeadtime 5\n", &[ENCODING_CODES[1]]),
        ("# a\0b\nnode a\n", FileKind::HaCf, "# a\0b\nnode a\n", &[]),
        ("node a\0b\n", FileKind::HaCf, "", &["no-text"]),
        ("auth 1\n1 sha1 k\re\0y\n", FileKind::Authkeys, "auth 1\n1 sha1 k\re\0y\n", &[]),
        ("auth 1\r\n1 sha1 key\r", FileKind::Authkeys, "auth 1\r\n1 sha1 key\r", &[]),
    ] {
        assert_eq!(read(written.as_bytes(), kind), (text.to_owned(), codes.to_vec()), "{written:?}");
    }
}

#[test]
fn non_text_files_get_a_single_error() {
    for bytes in [&b"PK\x03\x04docx"[..], b"{\\rtf1", b"<html>", b"a\0b\0\0", b"\xff\xfea", b"\xff\xfe\0\xd8a\0"] {
        assert_eq!(read(bytes, FileKind::Haresources), (String::new(), vec!["no-text"]), "{bytes:?}");
    }
}

#[test]
fn unicode_spaces_are_normalised_except_in_comments() {
    for (written, plain) in [
        ("node\u{a0}alpha\u{3000}beta\u{200b} # d\u{e9}j\u{a0}a\n", "node alpha beta # d\u{e9}j\u{a0}a\n"),
        ("a MailTo::root::H\u{a0}A b\u{a0}c", "a MailTo::root::H\u{a0}A b c"),
        ("a MailTo::root\u{a0}b", "a MailTo::root b"),
    ] {
        assert_eq!(read(written.as_bytes(), FileKind::Haresources).0, plain);
    }
    assert_eq!(read(b"node\xa0alpha # d\xe9j\xe0", FileKind::HaCf).0, "node alpha # d\u{fffd}j\u{fffd}");
    let keys = "auth\u{a0}1\n1\u{a0}sha1\u{a0}a\u{a0}key \u{a0}x\n";
    assert_eq!(read(keys.as_bytes(), FileKind::Authkeys).0, "auth 1\n1 sha1 a\u{a0}key \u{a0}x\n");
}
