//! Reads the fields of an X.509 certificate that webpki does not expose.

use der::asn1::{AnyRef, BitStringRef, GeneralizedTime, UtcTime};
use der::{Decode as _, Reader as _, SliceReader, Tag, Tagged as _};
use rustls_pki_types::CertificateDer;

// Encoded object identifiers from RFC 5280.
const COMMON_NAME: &[u8] = &[0x55, 4, 3];
const KEY_USAGE: &[u8] = &[0x55, 29, 15];
const ALTERNATIVE_NAMES: &[u8] = &[0x55, 29, 17];
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 29, 19];
const NAME_CONSTRAINTS: &[u8] = &[0x55, 29, 30];
const EXTENDED_KEY_USAGE: &[u8] = &[0x55, 29, 37];
const SERVER_AUTHENTICATION: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 1];
/// The bit `keyCertSign` in the first byte of the key usage.
const SIGNS_CERTIFICATES: u8 = 0x04;

/// A server's certificate. Times are in seconds since 1970.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Certificate {
    /// The DNS names, which may begin with `*.`.
    pub names: Vec<String>,
    pub not_before: u64,
    pub not_after: u64,
    pub is_self_signed: bool,
}

impl Certificate {
    /// Parses a DER-encoded certificate, without verifying it.
    pub fn parse(encoded: &[u8]) -> der::Result<Certificate> {
        let fields = CertificateFields::parse(encoded)?;

        Ok(Certificate {
            names: dns_names(&CertificateDer::from(encoded)),
            not_before: fields.not_before,
            not_after: fields.not_after,
            is_self_signed: fields.issuer == fields.subject,
        })
    }

    /// Returns whether the certificate is issued for `host`.
    pub fn covers(&self, host: &str) -> bool {
        self.names.iter().any(|name| name_matches(name, host))
    }
}

/// Returns whether a certificate's name, which may begin with `*.`, matches `host`.
pub(super) fn name_matches(name: &str, host: &str) -> bool {
    match name.strip_prefix("*.") {
        Some(domain) => host
            .split_once('.')
            .is_some_and(|(_, parent)| parent.eq_ignore_ascii_case(domain)),
        None => name.eq_ignore_ascii_case(host),
    }
}

/// The unverified fields of a certificate of any version: RFC 5280, section 4.1.
#[derive(Debug)]
pub struct CertificateFields<'a> {
    /// The bytes that the issuer has signed.
    pub signed: &'a [u8],
    pub signature_algorithm: &'a [u8],
    pub signature: &'a [u8],
    pub issuer: AnyRef<'a>,
    pub subject: AnyRef<'a>,
    pub not_before: u64,
    pub not_after: u64,
    /// The encoded `SubjectPublicKeyInfo`.
    pub public_key: &'a [u8],
    is_version_1: bool,
    extensions: Vec<Attribute<'a>>,
}

/// An extension, or a part of a distinguished name.
#[derive(Debug)]
struct Attribute<'a> {
    id: &'a [u8],
    value: &'a [u8],
}

impl<'a> CertificateFields<'a> {
    /// Parses a DER certificate of any version, without verifying it.
    pub fn parse(encoded: &'a [u8]) -> der::Result<Self> {
        let mut certificate = SliceReader::new(AnyRef::from_der(encoded)?.value())?;
        let signed = certificate.tlv_bytes()?;
        let _outer_algorithm = AnyRef::decode(&mut certificate)?;
        let signature = BitStringRef::decode(&mut certificate)?.raw_bytes();

        let mut fields = SliceReader::new(AnyRef::from_der(signed)?.value())?;
        let has_version = AnyRef::decode(&mut fields)?.tag().is_context_specific();
        if has_version {
            let _serial_number = AnyRef::decode(&mut fields)?;
        }
        let signature_algorithm = AnyRef::decode(&mut fields)?.value();
        let issuer = AnyRef::decode(&mut fields)?;
        let mut validity = SliceReader::new(AnyRef::decode(&mut fields)?.value())?;
        let subject = AnyRef::decode(&mut fields)?;
        let public_key = fields.tlv_bytes()?;

        // Of the optional fields, only the extensions are constructed.
        let mut extensions = Vec::new();
        while !fields.is_finished() {
            let field = AnyRef::decode(&mut fields)?;
            if field.tag().is_constructed() {
                extensions.extend(attributes(AnyRef::from_der(field.value())?)?);
            }
        }

        Ok(CertificateFields {
            signed,
            signature_algorithm,
            signature,
            issuer,
            subject,
            not_before: seconds(AnyRef::decode(&mut validity)?)?,
            not_after: seconds(AnyRef::decode(&mut validity)?)?,
            public_key,
            is_version_1: !has_version,
            extensions,
        })
    }

    /// Returns whether the hosts are listed, in which case the common name does not count.
    pub fn has_alternative_names(&self) -> bool {
        self.extension(ALTERNATIVE_NAMES).is_some()
    }

    /// Returns whether a trusted certificate may sign others. These are OpenSSL's rules, which admit
    /// old roots without basic constraints.
    pub fn is_authority(&self) -> bool {
        let usage = self.extension(KEY_USAGE);
        let may_sign = |usage: &[u8]| {
            BitStringRef::from_der(usage).is_ok_and(|bits| {
                let first = bits.raw_bytes().first();
                first.is_some_and(|byte| byte & SIGNS_CERTIFICATES != 0)
            })
        };
        if !usage.is_none_or(may_sign) {
            return false;
        }

        let Some(constraints) = self.extension(BASIC_CONSTRAINTS) else {
            return usage.is_some() || self.is_version_1 && self.issuer == self.subject;
        };
        let constraints = AnyRef::from_der(constraints).and_then(elements);
        constraints.is_ok_and(|all| {
            all.first()
                .is_some_and(|flag| flag.tag() == Tag::Boolean && flag.value() != [0])
        })
    }

    /// Returns whether this authority may sign only for certain names.
    pub fn has_name_constraints(&self) -> bool {
        self.extension(NAME_CONSTRAINTS).is_some()
    }

    /// Returns whether the extended key usage, if there is one, allows TLS servers.
    pub fn is_for_servers(&self) -> bool {
        let Some(purposes) = self.extension(EXTENDED_KEY_USAGE) else {
            return true;
        };
        AnyRef::from_der(purposes)
            .and_then(elements)
            .is_ok_and(|all| all.iter().any(|one| one.value() == SERVER_AUTHENTICATION))
    }

    /// Returns the subject's last common name, which is the most specific.
    pub fn common_name(&self) -> Option<&'a str> {
        let mut parts = Vec::new();
        for set in elements(self.subject).ok()? {
            parts.extend(attributes(set).ok()?);
        }

        let name = parts.iter().rfind(|part| part.id == COMMON_NAME)?;
        std::str::from_utf8(name.value).ok()
    }

    fn extension(&self, id: &[u8]) -> Option<&'a [u8]> {
        Some(self.extensions.iter().find(|one| one.id == id)?.value)
    }
}

fn elements(list: AnyRef<'_>) -> der::Result<Vec<AnyRef<'_>>> {
    let mut reader = SliceReader::new(list.value())?;
    let mut all = Vec::new();
    while !reader.is_finished() {
        all.push(AnyRef::decode(&mut reader)?);
    }
    Ok(all)
}

fn attributes(list: AnyRef<'_>) -> der::Result<Vec<Attribute<'_>>> {
    let mut all = Vec::new();
    for attribute in elements(list)? {
        let [id, .., value] = elements(attribute)?[..] else {
            return Err(der::ErrorKind::Failed.into());
        };
        all.push(Attribute {
            id: id.value(),
            value: value.value(),
        });
    }
    Ok(all)
}

fn dns_names(encoded: &CertificateDer<'_>) -> Vec<String> {
    // webpki rejects version 1 certificates, which cannot list DNS names.
    let Ok(certificate) = webpki::EndEntityCert::try_from(encoded) else {
        return Vec::new();
    };
    certificate.valid_dns_names().map(str::to_owned).collect()
}

fn seconds(time: AnyRef<'_>) -> der::Result<u64> {
    let since_1970 = match time.tag() {
        Tag::UtcTime => time.decode_as::<UtcTime>()?.to_unix_duration(),
        _ => time.decode_as::<GeneralizedTime>()?.to_unix_duration(),
    };
    Ok(since_1970.as_secs())
}
