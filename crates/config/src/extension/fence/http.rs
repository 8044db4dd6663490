//! The options of the kind `http`.
//! Not here: the requests (systole, hands/fence/http.rs).

use super::device::{Http, Switch, Trust, Value};
use super::options::Options;
use crate::extension::notify::Hook;
use crate::suggest::nearest;

const NAMES: &str = "off is expect on expect-on off-body on-body method header token user password cacert pin insecure";
const METHODS: [&str; 5] = ["GET", "POST", "PUT", "PATCH", "DELETE"];

pub(super) fn read(mut options: Options) -> Result<Http, String> {
    options.0.iter_mut().for_each(|(name, _)| *name = name.replace('_', "-").replace("username", "user"));
    let names = || NAMES.split(' ').chain([super::DEADLINE]);
    if let Some((unknown, _)) = options.0.iter().find(|(name, _)| !names().any(|known| known == name)) {
        return Err(match nearest(unknown, names()) {
            Some(near) => format!("an option is not known; probably `{near}=` was meant"),
            None => format!("an option is not known; there are: {}", names().collect::<Vec<_>>().join(", ")),
        });
    }
    let method = options.take_text("method")?.map(|method| method.to_ascii_uppercase());
    if method.as_deref().is_some_and(|method| !METHODS.contains(&method)) {
        return Err(format!("`method=` is one of {}", METHODS.join(", ")));
    }
    let headers = options.take_all("header");
    if headers.iter().filter_map(Value::text).any(|header| !is_header(header)) {
        return Err("a header is written header=\"NAME: VALUE\"".to_owned());
    }
    let login = match (options.take("user")?, options.take("password")?) {
        (Some(user), Some(password)) => Some((user, password)),
        (None, None) => None,
        _ => return Err("`user=` and `password=` go together".to_owned()),
    };
    Ok(Http {
        off: switch(&mut options, "off")?.ok_or("`off=URL` is missing")?,
        on: switch(&mut options, "on")?,
        is: url(&mut options, "is")?.ok_or("`is=URL` is missing: where the state is read")?,
        expect: word(&mut options, "expect")?.ok_or("`expect=WORD` is missing: what `is=` says when it is off")?,
        expect_on: word(&mut options, "expect-on")?,
        method,
        headers,
        token: options.take("token")?,
        login,
        trust: trust(&mut options)?,
    })
}

/// `NAME: VALUE`. Anything else curl takes for an order.
pub fn is_header(text: &str) -> bool {
    let plain = |name: &str| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c));
    text.split_once(':').is_some_and(|(name, value)| plain(name) && !value.trim().is_empty())
}

fn word(options: &mut Options, name: &str) -> Result<Option<String>, String> {
    match options.take_text(name)? {
        Some(word) if !word.contains(char::is_alphanumeric) => Err(format!("`{name}=` needs a letter or a digit")),
        word => Ok(word),
    }
}

fn url(options: &mut Options, name: &str) -> Result<Option<Value>, String> {
    match options.take(name)? {
        Some(Value::Text(url)) if url.contains(' ') || Hook::parse(&url).is_none() => {
            Err(format!("`{name}=` is http://HOST/PATH or https://HOST/PATH, with %20 for a blank"))
        }
        url => Ok(url),
    }
}

fn switch(options: &mut Options, name: &str) -> Result<Option<Switch>, String> {
    match (url(options, name)?, options.take(&format!("{name}-body"))?) {
        (None, Some(_)) => Err(format!("`{name}-body=` needs `{name}=URL`")),
        (url, body) => Ok(url.map(|url| Switch { url, body })),
    }
}

fn trust(options: &mut Options) -> Result<Trust, String> {
    let insecure = options.take_text("insecure")?.map(|word| crate::ha_cf::truth(&word));
    let insecure = insecure.unwrap_or(Some(false)).ok_or("`insecure=` is yes or no")?;
    match (options.take_text("cacert")?, options.take_text("pin")?, insecure) {
        (None, None, false) => Ok(Trust::System),
        (None, None, true) => Ok(Trust::Any),
        (Some(path), None, false) if path.starts_with('/') => Ok(Trust::Authority(path.into())),
        (Some(_), None, false) => Err("`cacert=` is the whole path of a file".to_owned()),
        (None, Some(pin), false) if pin.starts_with("sha256//") => Ok(Trust::Pin(pin)),
        (None, Some(_), false) => Err("`pin=` is sha256//BASE64, as for curl --pinnedpubkey".to_owned()),
        _ => Err("only one of `cacert=`, `pin=` and `insecure=` may stand here".to_owned()),
    }
}
