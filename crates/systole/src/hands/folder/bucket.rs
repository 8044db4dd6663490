//! A folder in an object store. A name is given away by `If-None-Match: *`.
//! Not here: what its answers mean (folder.rs), running curl (curl.rs).

use super::{KEPT, Listing, TWICE, Verb, is_digits};
use crate::hands::curl::{Curl, option};
use sha2::{Digest, Sha256};
use std::path::{Path, PathBuf};

/// The access key and the secret key, beside ha.cf.
pub const KEYS: &str = "witness.s3";
/// A page of a listing has at most a thousand names.
const ANSWERS_MAX: u64 = 1 << 20;
/// Between a body and its status.
const END: &str = "\n--status ";

#[derive(Debug)]
pub struct Bucket {
    curl: Curl,
    url: String,
    prefix: String,
    region: String,
    keys: PathBuf,
    /// Removed behind the next question, on its connection.
    stale: Vec<String>,
}

#[derive(Debug, Clone, Copy)]
enum Request<'a> {
    Create { name: &'a str, inside: &'a str },
    Read(&'a str),
    Remove(&'a str),
    List,
}

#[derive(Debug)]
struct Answer {
    status: u16,
    body: String,
}

impl Bucket {
    pub(super) fn new(server: &str, bucket: &str, prefix: &str, region: Option<&str>, directory: &Path) -> Bucket {
        let (curl, region) = (Curl::new(std::env::vars_os()), region.unwrap_or_else(|| region_of(server)).to_owned());
        let (url, keys) = (format!("{server}/{bucket}"), directory.join(KEYS));
        Bucket { curl, url, prefix: prefix.to_owned(), region, keys, stale: Vec::new() }
    }

    pub(super) async fn ask(&mut self, verb: &Verb) -> Result<Listing, String> {
        let row =
            if let Verb::Create { copy: Some(copy), .. } = verb { format!("right.{copy}.") } else { String::new() };
        let (mut names, ours) = match verb {
            Verb::Look { name, .. } => {
                let name = &format!("try.{name}");
                let claim = Request::Create { name, inside: "" };
                let [first, second, removed, list] =
                    self.send([claim, claim, Request::Remove(name), Request::List]).await?;
                first.created()?;
                if second.created()? {
                    return Err(TWICE.to_owned());
                }
                removed.body()?;
                (self.names(&list.body()?)?, None)
            }
            Verb::Create { name, word, text, .. } => {
                let (name, inside) = (format!("{row}{name}"), format!("{word} {text}\n"));
                let [claimed, list] =
                    self.send([Request::Create { name: &name, inside: &inside }, Request::List]).await?;
                let ours = claimed.created()?.then_some((name, inside));
                (self.names(&list.body()?)?, ours)
            }
        };
        let mut mark = names.iter().find_map(|name| name.strip_prefix("mark.")).map(str::to_owned);
        if let (None, Verb::Look { word, .. }) = (&mark, verb) {
            let [marked] = self.send([Request::Create { name: &format!("mark.{word}"), inside: "" }]).await?;
            mark = marked.created()?.then(|| word.clone());
        }
        names.retain(|name| name.strip_prefix(&row).is_some_and(is_digits));
        let newest = names.last().cloned().unwrap_or_default();
        let inside = match ours {
            Some((name, inside)) if name == newest => inside,
            _ if newest.is_empty() => String::new(),
            _ => self.send([Request::Read(&newest)]).await.and_then(|[read]| read.body())?,
        };
        names.truncate(names.len().saturating_sub(KEPT).min(KEPT));
        self.stale = names;
        let newest = newest.strip_prefix(&row).unwrap_or_default().to_owned();
        Ok(Listing { mark: mark.unwrap_or_default(), newest, inside })
    }

    /// The names of a listing, sorted.
    fn names(&self, list: &str) -> Result<Vec<String>, String> {
        if tags(list, "IsTruncated").next() != Some("false") {
            return Err("its listing is not whole: name a folder that holds nothing else".to_owned());
        }
        let mut names: Vec<String> =
            tags(list, "Key").filter_map(|key| Some(key.strip_prefix(&self.prefix)?.into())).collect();
        names.sort_unstable();
        Ok(names)
    }

    /// One after the other, by one process.
    async fn send<const N: usize>(&mut self, requests: [Request<'_>; N]) -> Result<[Answer; N], String> {
        let text = std::fs::read(&self.keys)
            .map_err(|error| format!("{}: {error}: systole witness setup", self.keys.display()))?;
        let user = credentials(&text)
            .ok_or_else(|| format!("{} has no two keys: systole witness setup", self.keys.display()))?;
        let stale = std::mem::take(&mut self.stale);
        let all = requests.into_iter().chain(stale.iter().map(|name| Request::Remove(name)));
        let options: Vec<String> = all.map(|request| self.options(request, &user)).collect();
        let ended = self.curl.run(&format!("fail-early\n{}", options.join("next\n")), ANSWERS_MAX).await?;
        let answers = answers(&String::from_utf8_lossy(&ended.stdout)).take(N).collect::<Vec<_>>();
        answers
            .try_into()
            .map_err(|_| String::from_utf8_lossy(&ended.stderr).lines().next().unwrap_or("curl was killed").into())
    }

    fn options(&self, request: Request<'_>, user: &str) -> String {
        let of = |name| format!("{}/{}{name}", self.url, self.prefix);
        let (method, url, body) = match request {
            Request::Create { name, inside } => ("PUT", of(name), Some(inside)),
            Request::Read(name) => ("GET", of(name), None),
            Request::Remove(name) => ("DELETE", of(name), None),
            // Older versions of curl sign a query as it stands, so it must be sorted and encoded.
            Request::List => (
                "GET",
                format!("{}?delimiter=%2F&list-type=2&prefix={}", self.url, self.prefix.replace('/', "%2F")),
                None,
            ),
        };
        let digest: String =
            Sha256::digest(body.unwrap_or_default()).iter().map(|byte| format!("{byte:02x}")).collect();
        let mut lines = vec![
            option("url", &url),
            option("request", method),
            option("user", user),
            option("aws-sigv4", &format!("aws:amz:{}:s3", self.region)),
            option("header", &format!("x-amz-content-sha256: {digest}")),
            option("write-out", &format!("{END}%{{http_code}}\n")),
            "globoff\nsilent\nshow-error\n".to_owned(),
        ];
        if let Some(body) = body {
            lines.extend(["If-None-Match: *", "Content-Type: text/plain"].map(|header| option("header", header)));
            lines.push(option("data-raw", body));
        }
        lines.concat()
    }
}

impl Answer {
    /// False if the name is taken, or is being taken at this moment.
    fn created(self) -> Result<bool, String> {
        if matches!(self.status, 409 | 412) { Ok(false) } else { self.body().map(|_| true) }
    }

    fn body(self) -> Result<String, String> {
        let said: Vec<&str> = ["Code", "Message"].iter().filter_map(|name| tags(&self.body, name).next()).collect();
        match self.status {
            200..300 => Ok(self.body),
            status if said.is_empty() => Err(format!("it answers {status}")),
            status => Err(format!("it answers {status} ({})", said.join(": "))),
        }
    }
}

/// They end at the first request that was not answered.
fn answers(mut output: &str) -> impl Iterator<Item = Answer> {
    std::iter::from_fn(move || {
        let (body, rest) = output.split_once(END)?;
        let (status, rest) = rest.split_once('\n')?;
        output = rest;
        Some(Answer { status: status.parse().ok().filter(|status| *status > 0)?, body: body.to_owned() })
    })
}

fn tags<'a>(xml: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
    xml.split('<').filter_map(move |tag| tag.strip_prefix(name)?.strip_prefix('>'))
}

/// `ACCESS:SECRET`, of two keys on one line or on two, or as they stand in the credentials of Amazon's tools.
pub fn credentials(text: &[u8]) -> Option<String> {
    let text = systole_config::plain_text(text)?;
    let lines = text.lines().map(str::trim).filter(|line| !line.starts_with(['#', '[']));
    let values = lines.map(|line| {
        line.split_once('=').filter(|(name, _)| name.to_lowercase().contains("aws_")).map_or(line, |(_, value)| value)
    });
    let keys: Vec<&str> =
        values.flat_map(|value| value.split([' ', '\t', ':', '"', '\''])).filter(|key| !key.is_empty()).collect();
    (keys.len() == 2).then(|| keys.join(":"))
}

/// Amazon, Backblaze, Scaleway and OVH have it behind `s3.`, Hetzner in front. Most others take any.
pub(super) fn region_of(server: &str) -> &str {
    match server.split(['/', '.', ':']).skip(3).collect::<Vec<_>>()[..] {
        ["s3", region, _, _, ..] | [region, "your-objectstorage", "com"] => region,
        _ => "us-east-1",
    }
}
