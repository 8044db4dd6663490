//! Tests of key validation, key selection, and the redaction of secrets.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

use super::*;

fn sha1(index: u8, secret: &str) -> (u8, DigestMethod, Vec<u8>) {
    (index, DigestMethod::Sha1, secret.as_bytes().to_vec())
}

#[test]
fn sets_that_cannot_be_used_are_refused() {
    let refused = |active, keys: Vec<(u8, DigestMethod, Vec<u8>)>| KeyRing::new(active, keys).unwrap_err();
    assert_eq!(refused(1, vec![]), KeysError::NoActive(1));
    assert_eq!(refused(2, vec![sha1(1, "a")]), KeysError::NoActive(2));
    assert_eq!(refused(200, vec![sha1(1, "a")]), KeysError::NoActive(200));
    assert_eq!(refused(1, vec![sha1(16, "a")]), KeysError::BadIndex(16));
    assert_eq!(refused(1, vec![sha1(1, "a"), sha1(1, "b")]), KeysError::Twice(1));
    assert_eq!(refused(1, vec![sha1(1, "")]), KeysError::NoSecret(1));
}

#[test]
fn the_key_that_the_frame_names_checks_it() {
    let both = [sha1(1, "old"), sha1(15, "new")];
    let old = KeyRing::new(1, both.clone()).unwrap();
    let new = KeyRing::new(15, both).unwrap();
    // In the middle of a rotation, the nodes sign with different keys and still accept each other.
    for (signer, checker, index) in [(&old, &new, 1), (&new, &old, 15)] {
        let proof = checker.check(FrameFormat::Net, signer.sign(b"data").as_bytes(), b"data").unwrap();
        assert_eq!((proof.key, proof.method), (index, DigestMethod::Sha1));
        assert_eq!(signer.active(), (index, DigestMethod::Sha1));
    }
    let unknown = KeyRing::new(1, [sha1(1, "old")]).unwrap();
    assert_eq!(
        unknown.check(FrameFormat::Net, new.sign(b"data").as_bytes(), b"data"),
        Err(DecodeError::UnknownKey(15))
    );
}

#[test]
fn weaker_crc_key_is_rejected_unless_explicitly_accepted() {
    let crc = (2, DigestMethod::Crc, Vec::new());
    let keyless = KeyRing::new(2, [crc.clone()]).unwrap().sign(b"data").as_bytes().to_vec();
    for method in [DigestMethod::Sha1, DigestMethod::Md5] {
        let active = (1, method, b"secret".to_vec());
        let keys = KeyRing::new(1, [active.clone(), crc.clone()]).unwrap();
        for form in [FrameFormat::Net, FrameFormat::Text] {
            assert_eq!(keys.check(form, &keyless, b"data"), Err(DecodeError::WeakKey(2)));
        }
        assert!(DecodeError::WeakKey(2).is_unauthenticated());
        let open = keys.clone().accept(2).unwrap();
        assert_eq!(open.check(FrameFormat::Net, &keyless, b"data").unwrap().method, DigestMethod::Crc);
        // The signing key still works, and an undefined key cannot be accepted.
        assert!(open.check(FrameFormat::Net, open.sign(b"data").as_bytes(), b"data").is_ok());
        assert_eq!(keys.accept(3).unwrap_err(), KeysError::NoAccepted(3));
        // A node whose signing key is crc also accepts frames signed with a stronger key.
        let before = KeyRing::new(2, [active.clone(), crc.clone()]).unwrap();
        let signed = KeyRing::new(1, [active]).unwrap().sign(b"data").as_bytes().to_vec();
        assert!(before.check(FrameFormat::Net, &signed, b"data").is_ok());
        assert!(before.check(FrameFormat::Net, &keyless, b"data").is_ok());
    }
}

#[test]
fn signatures_have_one_spelling() {
    let keys = KeyRing::new(1, [(1, DigestMethod::Crc, Vec::new())]).unwrap();
    assert!(keys.check(FrameFormat::Text, b"1 765e7680", b"123456789").is_ok());
    for bad in [
        "",
        "1",
        "1 ",
        " 765e7680",
        "01 765e7680",
        "16 765e7680",
        "1  765e7680",
        "1 765E7680",
        "1 765e7680 ",
        "+1 765e7680",
    ] {
        assert_eq!(
            keys.check(FrameFormat::Text, bad.as_bytes(), b"123456789"),
            Err(DecodeError::BadSignature),
            "{bad:?}"
        );
    }
}

#[test]
fn keys_do_not_show_their_secrets() {
    let shown = format!("{:?}", KeyRing::new(3, [sha1(3, "hunter2")]).unwrap());
    assert!(shown.contains("Sha1") && !shown.contains("hunter2"), "{shown}");
    // The secret must not appear as a list of byte values either.
    assert!(!shown.contains("104, 117"), "{shown}");
}
