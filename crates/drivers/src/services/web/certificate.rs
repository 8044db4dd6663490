//! Reads a server's certificate, and judges it as a client would.

use super::config::read_file;
use crate::http::certificate::Certificate;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use std::io;
use std::path::Path;
use systole_protocol::web::CertificateFault;
use systole_sys::wait::wall_ms;

/// Checks the period of validity against this node's clock.
pub(crate) fn validity_fault(certificate: &Certificate) -> Option<CertificateFault> {
    let now = wall_ms() / 1000;
    if now > certificate.not_after {
        return Some(CertificateFault::Expired(certificate.not_after));
    }
    (now < certificate.not_before).then_some(CertificateFault::NotYetValid(certificate.not_before))
}

/// Reads the first certificate of a PEM file, which is the server's own.
pub(crate) fn read_certificate(path: &Path) -> Result<Certificate, CertificateFault> {
    let bytes = read_file(path).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => CertificateFault::Missing,
        _ => CertificateFault::Unreadable,
    })?;
    let encoded =
        CertificateDer::from_pem_slice(&bytes).map_err(|_| CertificateFault::Unreadable)?;
    Certificate::parse(&encoded).map_err(|_| CertificateFault::Unreadable)
}
