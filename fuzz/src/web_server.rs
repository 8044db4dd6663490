//! Fuzzes the parsers for the configuration files and certificates of web servers.

#[path = "../../crates/drivers/src/http/certificate.rs"]
pub mod certificate;
#[path = "../../crates/drivers/src/services/web/config/dialects.rs"]
pub mod dialects;
#[path = "../../crates/drivers/src/services/web/config/syntax.rs"]
pub mod syntax;

use syntax::Syntax;

/// Checks that nothing panics, and that no port of a proxy takes requests unless its configuration
/// says `http`.
pub fn files(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    if let Ok(certificate) = certificate::Certificate::parse(data) {
        assert!(!certificate.covers(""));
    }
    if let Ok(fields) = certificate::CertificateFields::parse(data) {
        fields.is_for_servers();
        fields.common_name();
    }

    for syntax in [Syntax::Braces, Syntax::Lines, Syntax::Assignments] {
        let statements = syntax::statements(&text, syntax);
        assert!(
            statements
                .iter()
                .all(|words| !words.is_empty() && words.iter().all(|word| !word.is_empty()))
        );

        let says_http = statements.iter().flatten().any(|word| word == "http");
        for read in [dialects::nginx, dialects::haproxy] {
            assert!(
                says_http
                    || read(&statements)
                        .listeners
                        .iter()
                        .all(|listener| !listener.takes_requests)
            );
        }
        for read in [dialects::apache, dialects::lighttpd, dialects::caddy] {
            read(&statements);
        }
    }
}
