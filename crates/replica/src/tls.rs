//! Certificates for database servers whose administrator has provided none.

use crate::error::Result;

/// Returns a new private key and its self-signed certificate, as one PEM text. It never expires.
pub fn self_signed() -> Result<String> {
    let key = rcgen::KeyPair::generate()?;
    let mut parameters = rcgen::CertificateParams::default();
    parameters
        .distinguished_name
        .push(rcgen::DnType::CommonName, "Systole");

    Ok(key.serialize_pem() + &parameters.self_signed(&key)?.pem())
}
