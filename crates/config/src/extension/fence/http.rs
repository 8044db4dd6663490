//! Parses the options of an `http` fence device.

use super::device::{Http, Switch, Trust, Value};
use super::error::FenceSyntaxError;
use super::options::Options;
use crate::extension::notify::Hook;
use crate::suggest::nearest;

const NAMES: &str = "off is expect on expect-on off-body on-body method header token user password cacert pin insecure";
const METHODS: [&str; 5] = ["GET", "POST", "PUT", "PATCH", "DELETE"];

pub(super) fn read(mut options: Options) -> Result<Http, FenceSyntaxError> {
    options.0.iter_mut().for_each(|(name, _)| *name = name.replace('_', "-").replace("username", "user"));
    let names = || NAMES.split(' ').chain([super::DEADLINE]);
    if let Some((unknown, _)) = options.0.iter().find(|(name, _)| !names().any(|known| known == name)) {
        return Err(match nearest(unknown, names()) {
            Some(near) => FenceSyntaxError::MisspeltOption(near),
            None => FenceSyntaxError::UnknownOption(names().collect()),
        });
    }
    let method = options.take_text("method")?.map(|method| method.to_ascii_uppercase());
    if method.as_deref().is_some_and(|method| !METHODS.contains(&method)) {
        return Err(FenceSyntaxError::Method(&METHODS));
    }
    let headers = options.take_all("header");
    if headers.iter().filter_map(Value::text).any(|header| !is_header(header)) {
        return Err(FenceSyntaxError::Header);
    }
    let login = match (options.take("user")?, options.take("password")?) {
        (Some(user), Some(password)) => Some((user, password)),
        (None, None) => None,
        _ => return Err(FenceSyntaxError::IncompleteLogin),
    };
    Ok(Http {
        off: switch(&mut options, "off")?.ok_or(FenceSyntaxError::NoOffUrl)?,
        on: switch(&mut options, "on")?,
        is: url(&mut options, "is")?.ok_or(FenceSyntaxError::NoStatusUrl)?,
        expect: word(&mut options, "expect")?.ok_or(FenceSyntaxError::NoExpect)?,
        expect_on: word(&mut options, "expect-on")?,
        method,
        headers,
        token: options.take("token")?,
        login,
        trust: trust(&mut options)?,
    })
}

/// Returns whether the text is `NAME: VALUE`. curl gives other forms a special meaning, such as reading a file.
pub fn is_header(text: &str) -> bool {
    let plain = |name: &str| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c));
    text.split_once(':').is_some_and(|(name, value)| plain(name) && !value.trim().is_empty())
}

fn word(options: &mut Options, name: &str) -> Result<Option<String>, FenceSyntaxError> {
    match options.take_text(name)? {
        Some(word) if !word.contains(char::is_alphanumeric) => {
            Err(FenceSyntaxError::NotAWord { name: name.to_owned() })
        }
        word => Ok(word),
    }
}

fn url(options: &mut Options, name: &str) -> Result<Option<Value>, FenceSyntaxError> {
    match options.take(name)? {
        Some(Value::Text(url)) if url.contains(' ') || Hook::parse(&url).is_none() => {
            Err(FenceSyntaxError::Url { name: name.to_owned() })
        }
        url => Ok(url),
    }
}

fn switch(options: &mut Options, name: &str) -> Result<Option<Switch>, FenceSyntaxError> {
    match (url(options, name)?, options.take(&format!("{name}-body"))?) {
        (None, Some(_)) => Err(FenceSyntaxError::BodyWithoutUrl { name: name.to_owned() }),
        (url, body) => Ok(url.map(|url| Switch { url, body })),
    }
}

fn trust(options: &mut Options) -> Result<Trust, FenceSyntaxError> {
    let insecure = options.take_text("insecure")?.map(|word| crate::ha_cf::truth(&word));
    let insecure = insecure.unwrap_or(Some(false)).ok_or(FenceSyntaxError::Insecure)?;
    match (options.take_text("cacert")?, options.take_text("pin")?, insecure) {
        (None, None, false) => Ok(Trust::System),
        (None, None, true) => Ok(Trust::Any),
        (Some(path), None, false) if path.starts_with('/') => Ok(Trust::Authority(path.into())),
        (Some(_), None, false) => Err(FenceSyntaxError::CaPath),
        (None, Some(pin), false) if pin.starts_with("sha256//") => Ok(Trust::Pin(pin)),
        (None, Some(_), false) => Err(FenceSyntaxError::Pin),
        _ => Err(FenceSyntaxError::ConflictingTrust),
    }
}
