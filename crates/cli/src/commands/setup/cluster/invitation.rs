//! The invitation line: `systole1.NODES.HA_CF.HARESOURCES.AUTHKEYS.CHECKSUM`, and then optionally
//! `.with.ATTACHMENTS.CHECKSUM`, which version 0.4 ignores as surrounding text. See
//! docs/develop/formats.md.

use super::files::{ClusterFiles, FileContents};
use crate::commands::plan::attachments::Attachments;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use sha2::{Digest, Sha256};
use systole_config::FILE_MAX;
use systole_types::NodeName;

const PREFIX: &str = "systole1.";
const ATTACHMENTS: &str = ".with.";
const CHECKSUM_BYTES: usize = 6;
/// The limit on pasted text: three files of the maximum size in base64, and room for line breaks.
pub const INPUT_MAX: usize = 5 * FILE_MAX;

/// Everything that a machine needs to join a cluster, including its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Invitation {
    /// The node that printed the invitation.
    pub sender: NodeName,
    /// The other nodes that were online at that time.
    pub online_peers: Vec<NodeName>,
    pub files: ClusterFiles,
    pub attachments: Attachments,
}

/// The reason why a text is not an invitation. No variant quotes the text, because it may contain
/// the key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvitationError {
    #[error("the input has no invitation, which is a line that begins with `{PREFIX}`")]
    Missing,
    #[error("the invitation is cut off")]
    Truncated,
    #[error("the invitation is mistyped, or a part of it is missing")]
    Damaged,
}

impl Invitation {
    /// Returns the nodes that were running when the invitation was printed.
    pub fn running_nodes(&self) -> impl Iterator<Item = &NodeName> {
        std::iter::once(&self.sender).chain(&self.online_peers)
    }

    /// Returns the line to paste.
    pub fn encode(&self) -> String {
        let nodes: Vec<&str> = self.running_nodes().map(NodeName::as_str).collect();
        let files = self.files.named().map(|(_, file)| encode_file(file));
        let body = format!("{}.{}", BASE64.encode(nodes.join(" ")), files.join("."));
        let line = format!("{PREFIX}{body}.{}", checksum(&body));
        if self.attachments == Attachments::default() {
            return line;
        }

        let attachments = BASE64.encode(serde_json::json!(self.attachments).to_string());
        format!(
            "{line}{ATTACHMENTS}{attachments}.{}",
            checksum(&attachments)
        )
    }

    /// Parses pasted text. Ignores the line breaks, quote marks and surrounding text that a terminal or
    /// a mail adds.
    pub fn parse(input: &str) -> Result<Invitation, InvitationError> {
        let unquoted = input
            .lines()
            .map(|line| line.trim_start_matches(['>', ' ', '\t']));
        let input: String = unquoted.flat_map(str::split_whitespace).collect();
        // Text before the line may contain the prefix too, for example in the host name
        // `systole1.example.org`.
        let mut result = Err(InvitationError::Missing);
        for (start, _) in input.match_indices(PREFIX) {
            result = result.or_else(|_| parse_fields(&input[start + PREFIX.len()..]));
        }
        result
    }
}

fn parse_fields(text: &str) -> Result<Invitation, InvitationError> {
    let fields: Vec<&str> = text.splitn(5, '.').collect();
    let [nodes, ha_cf, haresources, authkeys, rest] = fields[..] else {
        return Err(InvitationError::Truncated);
    };
    let rest = verify(&[nodes, ha_cf, haresources, authkeys].join("."), rest)?;
    let nodes = decode(nodes)?;
    let nodes = String::from_utf8_lossy(&nodes);
    let mut nodes = nodes
        .split(' ')
        .map(|name| NodeName::new(name).map_err(|_| InvitationError::Damaged));
    Ok(Invitation {
        sender: nodes.next().ok_or(InvitationError::Damaged)??,
        online_peers: nodes.collect::<Result<_, _>>()?,
        files: ClusterFiles {
            ha_cf: decode_file(ha_cf)?,
            haresources: decode_file(haresources)?,
            authkeys: decode_file(authkeys)?,
        },
        attachments: parse_attachments(rest)?,
    })
}

fn parse_attachments(text: &str) -> Result<Attachments, InvitationError> {
    let Some(text) = text.strip_prefix(ATTACHMENTS) else {
        return Ok(Attachments::default());
    };
    let (field, rest) = text.split_once('.').ok_or(InvitationError::Truncated)?;
    verify(field, rest)?;
    serde_json::from_slice(&decode(field)?).map_err(|_| InvitationError::Damaged)
}

/// Checks that `rest` begins with the checksum of `body`, and returns the text after it.
fn verify<'a>(body: &str, rest: &'a str) -> Result<&'a str, InvitationError> {
    let expected = checksum(body);
    if rest.len() < expected.len() {
        return Err(InvitationError::Truncated);
    }
    rest.strip_prefix(&expected).ok_or(InvitationError::Damaged)
}

fn checksum(body: &str) -> String {
    BASE64.encode(&Sha256::digest(body)[..CHECKSUM_BYTES])
}

fn decode(field: &str) -> Result<Vec<u8>, InvitationError> {
    BASE64.decode(field).map_err(|_| InvitationError::Damaged)
}

fn encode_file(file: &FileContents) -> String {
    BASE64.encode([&[u8::from(file.private)], file.text.as_slice()].concat())
}

fn decode_file(field: &str) -> Result<FileContents, InvitationError> {
    match decode(field)?.as_slice() {
        [flag @ (0 | 1), text @ ..] if text.len() <= FILE_MAX => Ok(FileContents {
            text: text.to_vec(),
            private: *flag == 1,
        }),
        _ => Err(InvitationError::Damaged),
    }
}

#[cfg(test)]
mod tests {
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
            Invitation { sender, online_peers, files: ClusterFiles { ha_cf, haresources, authkeys }, attachments: Attachments::default() }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Default::default() })]

        #[test]
        fn wrapped_line_is_found_in_other_text(invitation in invitation(), width in 1..200_usize, noise in ".*") {
            let line = invitation.encode();
            let rows: Vec<_> = line.as_bytes().chunks(width).map(String::from_utf8_lossy).collect();
            let pasted = format!("systole1.example.org {noise}\n{}\n{noise}", rows.join("\r\n> "));
            prop_assert_eq!(Invitation::parse(&pasted), Ok(invitation));
        }

        #[test]
        fn attachments_follow_the_line_of_version_0_4(plain in invitation(), ip: std::net::IpAddr, cut in 1..30_usize) {
            let mut invitation = plain.clone();
            invitation.attachments.interfaces.insert("eth0".to_owned(), vec![ip]);
            let line = invitation.encode();
            prop_assert!(line.starts_with(&plain.encode()));
            prop_assert_eq!(Invitation::parse(&line[..line.len() - cut]), Err(InvitationError::Truncated));
            prop_assert_eq!(Invitation::parse(&line), Ok(invitation));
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
        let field = |length| {
            encode_file(&FileContents {
                text: vec![b'#'; length],
                private: false,
            })
        };
        assert!(decode_file(&field(FILE_MAX)).is_ok());
        assert_eq!(
            decode_file(&field(FILE_MAX + 1)),
            Err(InvitationError::Damaged)
        );
    }
}
