//! TLS settings: which servers are trusted, and the client's certificate.

use super::certificate::{CertificateFields, name_matches};
use super::error::HttpError;
use base64::{Engine, engine::general_purpose::STANDARD};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{
    CertificateDer, PrivateKeyDer, ServerName, SignatureVerificationAlgorithm,
    SubjectPublicKeyInfoDer, UnixTime,
};
use sha2::{Digest, Sha256};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use systole_config::fence::TlsTrust;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::client::{
    Resumption, verify_server_cert_signed_by_trust_anchor, verify_server_name,
};
use tokio_rustls::rustls::crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};

/// The PEM files of a client certificate.
#[derive(Debug, Clone)]
pub struct ClientIdentity {
    pub certificate: PathBuf,
    pub key: PathBuf,
}

/// Reads the files that the settings name. Blocks on the disk.
pub fn load(
    trust: &TlsTrust,
    identity: Option<&ClientIdentity>,
) -> Result<ClientConfig, HttpError> {
    let mut config = config(match trust {
        TlsTrust::System => Verifier::Authorities(system_authorities()?),
        TlsTrust::Authority(path) => Verifier::Authorities(authorities_in(path)?),
        TlsTrust::Pin(pins) => Verifier::Pins(pins.clone()),
        TlsTrust::Any => Verifier::Any,
    })?;

    if let Some(identity) = identity {
        let key = certified_key(&read(&identity.certificate)?, &read(&identity.key)?)
            .ok_or(HttpError::InvalidIdentity)?;
        config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(key));
    }
    Ok(config)
}

/// Returns settings that accept every certificate.
pub fn trusting_anybody() -> Result<ClientConfig, Error> {
    config(Verifier::Any)
}

/// Returns settings for a client that sends only plain HTTP.
pub fn trusting_nobody() -> Result<ClientConfig, Error> {
    config(Verifier::Authorities(Vec::new()))
}

fn config(verifier: Verifier) -> Result<ClientConfig, Error> {
    let mut config = ClientConfig::builder_with_provider(Arc::new(provider()))
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    config.resumption = Resumption::disabled();
    Ok(config)
}

#[allow(
    deprecated,
    reason = "ring lacks post-quantum key exchange, but builds quickly for every target"
)]
fn provider() -> CryptoProvider {
    crypto::ring::default_provider()
}

fn algorithms() -> WebPkiSupportedAlgorithms {
    provider().signature_verification_algorithms
}

fn read(path: &Path) -> Result<Vec<u8>, HttpError> {
    let saved = std::fs::read(path).map_err(|error| HttpError::UnreadableFile {
        path: path.to_owned(),
        error,
    })?;
    Ok(plain_pem(&saved).unwrap_or(saved))
}

/// Decodes a PEM file, and removes the indentation and trailing spaces that copying adds. Returns
/// `None` if it is not plain text, although it may still contain a PEM block.
pub(super) fn plain_pem(saved: &[u8]) -> Option<Vec<u8>> {
    let text = systole_config::plain_text(saved)?;
    let lines = text.lines().flat_map(|line| [line.trim(), "\n"]);
    Some(lines.collect::<String>().into_bytes())
}

fn system_authorities() -> Result<Vec<CertificateDer<'static>>, HttpError> {
    // One damaged file in the system's directory must not disable the others.
    let all = rustls_native_certs::load_native_certs().certs;
    if all.is_empty() {
        return Err(HttpError::NoSystemAuthority);
    }
    Ok(all)
}

fn authorities_in(path: &Path) -> Result<Vec<CertificateDer<'static>>, HttpError> {
    certificates(&read(path)?).ok_or_else(|| HttpError::NoAuthority(path.to_owned()))
}

fn certificates(pem: &[u8]) -> Option<Vec<CertificateDer<'static>>> {
    let all: Vec<_> = CertificateDer::pem_slice_iter(pem)
        .collect::<Result<_, _>>()
        .ok()?;
    (!all.is_empty()).then_some(all)
}

/// Pairs a certificate with its key. rustls's own comparison rejects version 1 certificates.
fn certified_key(certificate: &[u8], key: &[u8]) -> Option<CertifiedKey> {
    let chain = certificates(certificate)?;
    let key = PrivateKeyDer::from_pem_slice(key).ok()?;
    let key = provider().key_provider.load_private_key(key).ok()?;

    let matches = key.public_key()?.as_ref() == fields(chain.first()?).ok()?.public_key;
    matches.then(|| CertifiedKey::new(chain, key))
}

#[derive(Debug)]
enum Verifier {
    Authorities(Vec<CertificateDer<'static>>),
    /// Hashes of public keys, as `sha256//BASE64`, separated by semicolons.
    Pins(String),
    Any,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self {
            Verifier::Any => {}
            Verifier::Pins(pins) => verify_pin(leaf, pins)?,
            Verifier::Authorities(trusted) => {
                if let Err(error) = verify_chain(leaf, intermediates, trusted, name, now) {
                    if !trusted.iter().any(|one| vouches_for(one, leaf, name)) {
                        return Err(error);
                    }
                    verify_private(leaf, name, now)?;
                }
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if matches!(self, Verifier::Any) {
            return Ok(HandshakeSignatureValid::assertion());
        }

        // Use the bare key, because webpki cannot parse a version 1 certificate.
        let key = fields(leaf)?.public_key;
        let is_valid = algorithms()
            .mapping
            .iter()
            .filter(|(scheme, _)| *scheme == signed.scheme)
            .flat_map(|(_, candidates)| *candidates)
            .any(|algorithm| has_signed(key, *algorithm, message, signed.signature()));
        if !is_valid {
            return Err(CertificateError::BadSignature.into());
        }
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if matches!(self, Verifier::Any) {
            return Ok(HandshakeSignatureValid::assertion());
        }

        let key = SubjectPublicKeyInfoDer::from(fields(leaf)?.public_key);
        crypto::verify_tls13_signature_with_raw_key(message, &key, signed, &algorithms())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let mut schemes = algorithms().supported_schemes();
        if matches!(self, Verifier::Any) {
            schemes.push(SignatureScheme::ECDSA_NISTP521_SHA512);
        }
        schemes
    }
}

fn fields(certificate: &[u8]) -> Result<CertificateFields<'_>, Error> {
    CertificateFields::parse(certificate).map_err(|_| CertificateError::BadEncoding.into())
}

fn verify_pin(leaf: &CertificateDer<'_>, pins: &str) -> Result<(), Error> {
    let hash = STANDARD.encode(Sha256::digest(fields(leaf)?.public_key));
    if pins
        .split(';')
        .any(|pin| pin.strip_prefix("sha256//") == Some(&hash))
    {
        return Ok(());
    }
    Err(CertificateError::ApplicationVerificationFailure.into())
}

/// Verifies a certificate by the rules of the public web.
fn verify_chain(
    leaf: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    trusted: &[CertificateDer<'static>],
    name: &ServerName<'_>,
    now: UnixTime,
) -> Result<(), Error> {
    let mut roots = RootCertStore::empty();
    // webpki lets every trust anchor sign, even a server's own certificate.
    let is_authority = |one: &&CertificateDer<'_>| fields(one).is_ok_and(|one| one.is_authority());
    roots.add_parsable_certificates(trusted.iter().filter(is_authority).cloned());

    let leaf = ParsedCertificate::try_from(leaf)?;
    verify_server_cert_signed_by_trust_anchor(&leaf, &roots, intermediates, now, algorithms().all)?;
    verify_server_name(&leaf, name)
}

/// Returns whether `trusted` is `leaf` itself, or has signed it and may do so for this name.
fn vouches_for(
    trusted: &CertificateDer<'_>,
    leaf: &CertificateDer<'_>,
    name: &ServerName<'_>,
) -> bool {
    if trusted == leaf {
        return true;
    }
    let (Ok(issuer), Ok(leaf)) = (fields(trusted), fields(leaf)) else {
        return false;
    };
    if issuer.subject != leaf.issuer || issuer.has_name_constraints() {
        return false;
    }
    // A server may renew its self-signed certificate, but not for other names.
    let is_renewal = issuer.public_key == leaf.public_key && verify_name(trusted, name).is_ok();
    if !issuer.is_authority() && !is_renewal {
        return false;
    }

    algorithms()
        .all
        .iter()
        .filter(|algorithm| algorithm.signature_alg_id().as_ref() == leaf.signature_algorithm)
        .any(|algorithm| has_signed(issuer.public_key, *algorithm, leaf.signed, leaf.signature))
}

/// Checks the dates, purpose and name of a certificate that a trusted one vouches for.
///
/// Devices and the usual `openssl` recipes make certificates that OpenSSL accepts and webpki does
/// not: marked as a CA, of version 1, or with the host only in the common name.
fn verify_private(
    leaf: &CertificateDer<'_>,
    name: &ServerName<'_>,
    now: UnixTime,
) -> Result<(), Error> {
    let fields = fields(leaf)?;
    if now.as_secs() < fields.not_before {
        return Err(CertificateError::NotValidYet.into());
    }
    if now.as_secs() > fields.not_after {
        return Err(CertificateError::Expired.into());
    }
    if !fields.is_for_servers() {
        return Err(CertificateError::InvalidPurpose.into());
    }
    verify_name(leaf, name)
}

fn verify_name(leaf: &CertificateDer<'_>, name: &ServerName<'_>) -> Result<(), Error> {
    let fields = fields(leaf)?;
    if fields.has_alternative_names() {
        return verify_server_name(&ParsedCertificate::try_from(leaf)?, name);
    }
    match (fields.common_name(), name) {
        (Some(common), ServerName::DnsName(host)) if name_matches(common, host.as_ref()) => Ok(()),
        (Some(common), _) if common == name.to_str() => Ok(()),
        _ => Err(CertificateError::NotValidForName.into()),
    }
}

fn has_signed(
    public_key: &[u8],
    algorithm: &dyn SignatureVerificationAlgorithm,
    message: &[u8],
    signature: &[u8],
) -> bool {
    webpki::RawPublicKeyEntity::try_from(&SubjectPublicKeyInfoDer::from(public_key))
        .and_then(|key| key.verify_signature(algorithm, message, signature))
        .is_ok()
}
