//! Property tests of the invitation's parser.
#![allow(clippy::unwrap_used)]

use super::*;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::RngSeed;

fn node() -> impl Strategy<Value = NodeName> {
    "[a-z0-9._-]{1,20}".prop_map(|name| NodeName::new(&name).unwrap())
}

fn file() -> impl Strategy<Value = FileContents> {
    any::<(Vec<u8>, bool)>().prop_map(|(text, private)| FileContents { text, private })
}

prop_compose! {
    fn invitation()(
        sender in node(), online_peers in vec(node(), 0..3), ha_cf in file(), haresources in file(), authkeys in file()
    ) -> Invitation {
        Invitation { sender, online_peers, files: ClusterFiles { ha_cf, haresources, authkeys } }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Default::default() })]

    #[test]
    fn wrapped_line_is_found_in_other_text(invitation in invitation(), width in 1..200_usize, noise in ".*") {
        let line = invitation.encode();
        let rows: Vec<_> = line.as_bytes().chunks(width).map(String::from_utf8_lossy).collect();
        let pasted = format!("systole1.example.org {noise}\n{}\n{noise}", rows.join("\r\n "));
        prop_assert_eq!(Invitation::parse(&pasted), Ok(invitation));
    }

    #[test]
    fn cut_line_is_refused(invitation in invitation(), position: Index) {
        let line = invitation.encode();
        let length = position.index(line.len());
        let error = if length < PREFIX.len() { InvitationError::Missing } else { InvitationError::Truncated };
        prop_assert_eq!(Invitation::parse(&line[..length]), Err(error));
    }

    #[test]
    fn mistyped_line_is_refused(invitation in invitation(), position: Index, typo in "[ -~é]?") {
        let mut line = invitation.encode();
        let position = position.index(line.len());
        prop_assume!(line[position..=position] != typo);
        line.replace_range(position..=position, &typo);
        prop_assert!(Invitation::parse(&line).is_err());
    }

    #[test]
    fn arbitrary_field_with_a_valid_checksum_is_refused_or_read_exactly(
        invitation in invitation(), position in 0..4_usize, field in "A?[A-Za-z0-9é=_-]{0,8}"
    ) {
        let line = invitation.encode();
        let mut fields: Vec<&str> = line.split('.').skip(1).take(4).collect();
        fields[position] = &field;
        let body = fields.join(".");
        match Invitation::parse(&format!("{PREFIX}{body}.{}", checksum(&body))) {
            Ok(parsed) => prop_assert!(parsed.encode().contains(&fields[1..].join("."))),
            Err(error) => prop_assert_eq!(error, InvitationError::Damaged),
        }
    }
}

#[test]
fn file_that_the_daemon_would_refuse_for_its_size_is_refused() {
    let field = |length| encode_file(&FileContents { text: vec![b'#'; length], private: false });
    assert!(decode_file(&field(FILE_MAX)).is_ok());
    assert_eq!(decode_file(&field(FILE_MAX + 1)), Err(InvitationError::Damaged));
}
