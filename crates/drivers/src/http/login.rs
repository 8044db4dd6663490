//! Answers a server's request for a login, with Digest (RFC 7616) or Basic.
//!
//! `http-auth` only parses the challenge. Its own Digest would bring a second, older copy of each
//! hash function and of `rand`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http_auth::{ChallengeParser, ChallengeRef};
use md5::Md5;
use sha2::{Digest, Sha256, Sha512_256};

/// The request that is to be authorised.
pub(super) struct LoginRequest<'a> {
    pub user: &'a str,
    pub password: &'a str,
    pub method: &'a str,
    /// The path and query.
    pub target: &'a str,
    pub body: &'a [u8],
    /// A random text, so that the server does not choose all that is hashed.
    pub client_nonce: &'a str,
}

#[derive(Clone, Copy)]
enum HashFunction {
    Md5,
    Sha256,
    Sha512_256,
}

/// What a response protects (`qop`).
#[derive(Clone, Copy, PartialEq, Eq)]
enum Protection {
    /// The server follows RFC 2069, which knows no choice.
    Unstated,
    Request,
    RequestAndBody,
}

/// A Digest challenge that can be answered.
struct DigestChallenge {
    realm: String,
    nonce: String,
    opaque: Option<String>,
    /// The name of the algorithm, as the server spells it.
    algorithm: String,
    hash: HashFunction,
    is_session: bool,
    hashes_user: bool,
    protection: Protection,
}

/// Each challenge is answered only once.
const NONCE_COUNT: &str = "00000001";

/// Returns the `Authorization` for the `WWW-Authenticate` headers of a response, preferring Digest.
pub(super) fn authorization(headers: &[String], request: &LoginRequest<'_>) -> Option<String> {
    let mut offers_basic = false;
    for header in headers {
        // The parser accepts only ASCII, and Basic needs nothing from the challenge.
        offers_basic |= header.to_ascii_lowercase().starts_with("basic");
        for challenge in ChallengeParser::new(header).map_while(Result::ok) {
            offers_basic |= challenge.scheme.eq_ignore_ascii_case("basic");
            if let Some(digest) = DigestChallenge::parse(&challenge) {
                return Some(digest.answer(request));
            }
        }
    }

    let login = format!("{}:{}", request.user, request.password);
    offers_basic.then(|| format!("Basic {}", STANDARD.encode(login)))
}

impl DigestChallenge {
    fn parse(challenge: &ChallengeRef<'_>) -> Option<DigestChallenge> {
        if !challenge.scheme.eq_ignore_ascii_case("digest") {
            return None;
        }
        let parameter = |wanted: &str| {
            let mut all = challenge.params.iter();
            let (_, value) = all.find(|(name, _)| name.eq_ignore_ascii_case(wanted))?;
            Some(value.to_unescaped())
        };

        let algorithm = parameter("algorithm").unwrap_or_else(|| "MD5".to_owned());
        let name = algorithm.to_ascii_lowercase();
        let hash = match name.trim_end_matches("-sess") {
            "md5" => HashFunction::Md5,
            "sha-256" => HashFunction::Sha256,
            "sha-512-256" => HashFunction::Sha512_256,
            _ => return None,
        };
        let protection = match parameter("qop") {
            Some(offered) => Protection::choose(&offered)?,
            None => Protection::Unstated,
        };
        Some(DigestChallenge {
            realm: parameter("realm")?,
            nonce: parameter("nonce")?,
            opaque: parameter("opaque"),
            algorithm,
            hash,
            is_session: name.ends_with("-sess"),
            hashes_user: parameter("userhash")
                .is_some_and(|value| value.eq_ignore_ascii_case("true")),
            protection,
        })
    }

    fn answer(&self, request: &LoginRequest<'_>) -> String {
        let mut fields = vec![
            self.user_field(request.user),
            quoted("realm", &self.realm),
            quoted("uri", request.target),
            quoted("nonce", &self.nonce),
        ];
        if let Some(protection) = self.protection.name() {
            fields.push(format!("algorithm={}", self.algorithm));
            fields.push(format!("nc={NONCE_COUNT}"));
            fields.push(quoted("cnonce", request.client_nonce));
            fields.push(format!("qop={protection}"));
        }
        fields.push(quoted("response", &self.response(request)));
        if let Some(opaque) = &self.opaque {
            fields.push(quoted("opaque", opaque));
        }
        format!("Digest {}", fields.join(", "))
    }

    fn user_field(&self, user: &str) -> String {
        if self.hashes_user {
            let hashed = self.hash.of(format!("{user}:{}", self.realm));
            return format!("{}, userhash=true", quoted("username", &hashed));
        }
        if user
            .bytes()
            .all(|byte| byte == b' ' || byte.is_ascii_graphic())
        {
            return quoted("username", user);
        }
        let encoded: String = user.bytes().map(|byte| format!("%{byte:02X}")).collect();
        format!("username*=UTF-8''{encoded}")
    }

    fn response(&self, request: &LoginRequest<'_>) -> String {
        let DigestChallenge {
            hash, realm, nonce, ..
        } = self;
        let client_nonce = request.client_nonce;

        let mut secret = hash.of(format!("{}:{realm}:{}", request.user, request.password));
        if self.is_session {
            secret = hash.of(format!("{secret}:{nonce}:{client_nonce}"));
        }
        let mut message = format!("{}:{}", request.method, request.target);
        if self.protection == Protection::RequestAndBody {
            message = format!("{message}:{}", hash.of(request.body));
        }
        let message = hash.of(message);

        hash.of(match self.protection.name() {
            Some(name) => format!("{secret}:{nonce}:{NONCE_COUNT}:{client_nonce}:{name}:{message}"),
            None => format!("{secret}:{nonce}:{message}"),
        })
    }
}

impl Protection {
    /// Many devices offer `auth-int` without implementing it, so it is the last resort.
    fn choose(offered: &str) -> Option<Protection> {
        let offers = |name| {
            offered
                .split(',')
                .any(|word| word.trim().eq_ignore_ascii_case(name))
        };
        if offers("auth") {
            return Some(Protection::Request);
        }
        offers("auth-int").then_some(Protection::RequestAndBody)
    }

    fn name(self) -> Option<&'static str> {
        match self {
            Protection::Unstated => None,
            Protection::Request => Some("auth"),
            Protection::RequestAndBody => Some("auth-int"),
        }
    }
}

impl HashFunction {
    fn of(self, data: impl AsRef<[u8]>) -> String {
        match self {
            HashFunction::Md5 => super::hex(&Md5::digest(data)),
            HashFunction::Sha256 => super::hex(&Sha256::digest(data)),
            HashFunction::Sha512_256 => super::hex(&Sha512_256::digest(data)),
        }
    }
}

fn quoted(name: &str, value: &str) -> String {
    let escaped = value.replace('\\', "\\\\").replace('"', "\\\"");
    format!("{name}=\"{escaped}\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of RFC 7616, section 3.9.1.
    const EXAMPLE: LoginRequest<'_> = LoginRequest {
        user: "Mufasa",
        password: "Circle of Life",
        method: "GET",
        target: "/dir/index.html",
        body: b"",
        client_nonce: "f2/wE4q74E6zIJEtWaHKaf5wv/H5QzzpXusqGemxURZJ",
    };
    const CHALLENGE: &str = "Digest realm=\"http-auth@example.org\", \
        nonce=\"7ypf/xlj9XXwfDPEoM4URrv/xwf94BcCAzFZH4GiTo0v\"";

    fn answer(parameters: &str, request: &LoginRequest<'_>) -> String {
        authorization(&[format!("{CHALLENGE}{parameters}")], request).unwrap_or_default()
    }

    #[test]
    fn the_example_of_the_standard_is_reproduced() {
        assert_eq!(
            answer(
                ", qop=\"auth, auth-int\", algorithm=MD5, opaque=\"a\\\"b\"",
                &EXAMPLE
            ),
            "Digest username=\"Mufasa\", realm=\"http-auth@example.org\", uri=\"/dir/index.html\", \
             nonce=\"7ypf/xlj9XXwfDPEoM4URrv/xwf94BcCAzFZH4GiTo0v\", algorithm=MD5, nc=00000001, \
             cnonce=\"f2/wE4q74E6zIJEtWaHKaf5wv/H5QzzpXusqGemxURZJ\", qop=auth, \
             response=\"8ca523f5e9506fed4657c9700eebdbec\", opaque=\"a\\\"b\""
        );
        let sha256 = answer(", qop=\"auth, auth-int\", algorithm=SHA-256", &EXAMPLE);
        assert!(
            sha256.contains("753927fa0e85d155564e2e272a28d1802ca10daf4496794697cf8db5856cb6c1")
        );
    }

    /// The expected values come from Python's `hashlib`.
    #[test]
    fn each_variant_has_its_own_response() {
        let request = LoginRequest {
            body: b"off",
            ..EXAMPLE
        };
        for (parameters, response) in [
            ("", "7b2cc3b30e75b4777ea31027084363fd"),
            (", qop=auth-int", "88e8d863c301e02655d3a7f427d29fcf"),
            (
                ", qop=auth, algorithm=MD5-sess",
                "e783283f46242139c486a698fec7211d",
            ),
            (
                ", qop=auth, algorithm=SHA-512-256",
                "430d05014cecc49cab6fbe03176d41a1da86cbfe24a16580e22aaad928d960d0",
            ),
            (
                ", qop=auth, userhash=true",
                "4238f3a16167373febb9bc4d43db9cc4",
            ),
        ] {
            let answer = answer(parameters, &request);
            assert!(answer.contains(response), "{parameters}: {answer}");
        }
    }

    #[test]
    fn any_user_name_fits_into_the_header() {
        for (user, field) in [
            ("a\"b", "username=\"a\\\"b\","),
            ("\u{e4}\n", "username*=UTF-8''%C3%A4%0A,"),
        ] {
            let answer = answer("", &LoginRequest { user, ..EXAMPLE });
            assert!(answer.contains(field), "{answer}");
        }
    }

    #[test]
    fn the_password_is_sent_as_it_is_only_if_basic_is_the_one_usable_scheme() {
        let scheme = |headers: &[&str]| {
            let headers: Vec<String> = headers.iter().map(|text| text.to_string()).collect();
            Some(
                authorization(&headers, &EXAMPLE)?
                    .split(' ')
                    .next()?
                    .to_owned(),
            )
        };
        let unknown = format!("{CHALLENGE}, algorithm=SHA-3");
        assert_eq!(
            scheme(&["Basic realm=\"x\"", CHALLENGE]).as_deref(),
            Some("Digest")
        );
        assert_eq!(
            scheme(&[&unknown, "Basic realm=\"\u{e4}\""]).as_deref(),
            Some("Basic")
        );
        assert_eq!(
            scheme(&["Negotiate, Basic realm=\"x\""]).as_deref(),
            Some("Basic")
        );
        assert_eq!(scheme(&[&unknown, "Negotiate"]), None);
    }
}
