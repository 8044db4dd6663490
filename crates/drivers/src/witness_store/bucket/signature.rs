//! AWS Signature Version 4 for S3.

use crate::http::hex;
use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256};

const ALGORITHM: &str = "AWS4-HMAC-SHA256";

/// Signs requests with one fixed timestamp.
pub struct Signer {
    access_key: String,
    signing_key: Vec<u8>,
    /// The time of signing, formatted as `20130524T000000Z`.
    timestamp: String,
    scope: String,
}

/// The parts of a request that are signed. `path` and `query` are encoded, and the query is sorted.
pub struct SignedTarget<'a> {
    pub method: &'a str,
    pub host: &'a str,
    pub path: &'a str,
    pub query: &'a str,
    /// Further headers, with their names in lower case.
    pub headers: &'a [(&'a str, &'a str)],
}

impl Signer {
    /// `keys` is `ACCESS:SECRET`, and `now_s` counts from 1970.
    pub fn new(keys: &str, region: &str, now_s: u64) -> Signer {
        let (access_key, secret) = keys.split_once(':').unwrap_or_default();
        let date = date(now_s / 86_400);
        let seconds = now_s % 86_400;
        let timestamp = format!(
            "{date}T{:02}{:02}{:02}Z",
            seconds / 3600,
            seconds / 60 % 60,
            seconds % 60
        );
        let scope = format!("{date}/{region}/s3/aws4_request");
        let signing_key = scope
            .split('/')
            .fold(format!("AWS4{secret}").into_bytes(), |key, part| {
                hmac(&key, part)
            });
        Signer {
            access_key: access_key.to_owned(),
            signing_key,
            timestamp,
            scope,
        }
    }

    /// Returns the headers of the request. All are signed, because Ceph refuses an unsigned
    /// `Content-Type`.
    pub fn headers(&self, target: &SignedTarget<'_>, body: &str) -> Vec<String> {
        let Signer {
            access_key,
            signing_key,
            timestamp,
            scope,
        } = self;
        let content = hex(&Sha256::digest(body));

        let mut headers = vec![
            ("host", target.host),
            ("x-amz-content-sha256", &content),
            ("x-amz-date", timestamp),
        ];
        headers.extend_from_slice(target.headers);
        headers.sort_unstable();
        let names: Vec<&str> = headers.iter().map(|(name, _)| *name).collect();
        let names = names.join(";");
        let mut lines: Vec<String> = headers
            .iter()
            .map(|(name, value)| format!("{name}:{value}"))
            .collect();

        let request = format!(
            "{}\n{}\n{}\n{}\n\n{names}\n{content}",
            target.method,
            target.path,
            target.query,
            lines.join("\n")
        );
        let digest = hex(&Sha256::digest(request));
        let signed = format!("{ALGORITHM}\n{timestamp}\n{scope}\n{digest}");
        let signature = hex(&hmac(signing_key, &signed));

        lines.push(format!(
            "authorization:{ALGORITHM} Credential={access_key}/{scope}, \
             SignedHeaders={names}, Signature={signature}"
        ));
        lines
    }
}

fn hmac(key: &[u8], text: &str) -> Vec<u8> {
    // HMAC takes a key of any length.
    let mac = Hmac::<Sha256>::new_from_slice(key)
        .map(|mac| mac.chain_update(text).finalize().into_bytes().to_vec());
    mac.unwrap_or_default()
}

/// Formats a number of days since 1970 as `YYYYMMDD`.
fn date(mut days: u64) -> String {
    let is_leap = |year: u64| {
        year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400))
    };
    let mut year = 1970;
    let mut month = 1;
    loop {
        let length = match month {
            2 => 28 + u64::from(is_leap(year)),
            4 | 6 | 9 | 11 => 30,
            _ => 31,
        };
        if days < length {
            return format!("{year:04}{month:02}{:02}", days + 1);
        }
        days -= length;
        (year, month) = if month == 12 {
            (year + 1, 1)
        } else {
            (year, month + 1)
        };
    }
}

#[cfg(test)]
#[test]
fn the_example_of_the_s3_api_reference_has_its_signature() {
    let signer = Signer::new(
        "AKIAIOSFODNN7EXAMPLE:wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY",
        "us-east-1",
        1_369_353_600,
    );
    let target = SignedTarget {
        method: "GET",
        host: "examplebucket.s3.amazonaws.com",
        path: "/",
        query: "max-keys=2&prefix=J",
        headers: &[],
    };
    let headers = signer.headers(&target, "");
    assert_eq!(headers[2], "x-amz-date:20130524T000000Z");
    assert!(
        headers[3].ends_with(
            "Signature=34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7"
        ),
        "{headers:?}"
    );
    assert_eq!(
        [date(0), date(11_016), date(20_818), date(47_541)],
        ["19700101", "20000229", "20261231", "21000301"]
    );
}
