//! A witness store in etcd, through its JSON gateway. Each verb is one transaction, which also reads the result back.
//! It uses neither watches nor leases of etcd. Not here: what its answers mean (folder.rs).

use super::{KEPT, Listing, StoreError, Verb, digits};
use crate::hands::curl::{Curl, option};
use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// `USER:PASSWORD`, beside ha.cf. Without this file no login is tried.
pub const PASSWORD: &str = "witness.etcd";
/// The time for one try in each round through the members. A member blocks a request while it has no leader, and short tries
/// find the new leader several seconds sooner than a patient one.
const TRIES: [Duration; 3] = [Duration::from_millis(400), Duration::from_millis(800), Duration::from_millis(1600)];
/// The check of a password takes this much longer.
const LOGIN: Duration = Duration::from_secs(2);
const ANSWER_MAX: u64 = 64 * 1024;
/// Status codes of gRPC, which the gateway passes on.
const INVALID_ARGUMENT: u64 = 3;
const FAILED_PRECONDITION: u64 = 9;
const UNAUTHENTICATED: u64 = 16;

#[derive(Debug)]
pub struct Etcd {
    place: systole_config::Etcd,
    password: PathBuf,
    /// The member that is tried first: the last one that answered.
    member: usize,
    token: Option<String>,
    /// It has refused a key that exists. The gateway ignores a comparison that it does not understand, so that is tried once.
    is_conditional: bool,
}

/// A response of etcd that is an error.
struct Refusal {
    code: u64,
    message: String,
}

impl Etcd {
    pub(super) fn new(place: &systole_config::Etcd, directory: &Path) -> Etcd {
        Etcd { place: place.clone(), password: directory.join(PASSWORD), member: 0, token: None, is_conditional: false }
    }

    pub(super) async fn ask(&mut self, verb: &Verb) -> Result<Listing, StoreError> {
        let row = verb.prefix();
        let newest = json!({"request_range": {
            "key": self.key(&format!("{row}0")), "range_end": self.key(&format!("{row}:")),
            "sort_target": "KEY", "sort_order": "DESCEND", "limit": 1,
        }});
        let reads = [json!({"request_range": {"key": self.key("mark")}}), newest];
        let answer = match verb {
            Verb::Look { name, word, .. } => {
                self.try_twice(name).await?;
                // A transaction with a write is refused by a full etcd, also if the write is not needed.
                self.create("mark", word, None, &reads).await?
            }
            Verb::Create { name, word, text, .. } => {
                let oldest_kept = name.parse::<u64>().ok().and_then(|number| (number + 1).checked_sub(KEPT as u64));
                let cleanup = oldest_kept.map(|kept| {
                    let (key, end) = (self.key(&format!("{row}0")), self.key(&format!("{row}{}", digits(kept))));
                    json!({"request_delete_range": {"key": key, "range_end": end}})
                });
                self.create(&format!("{row}{name}"), &format!("{word} {text}"), cleanup, &reads).await?
            }
        };
        let Some([.., mark, newest]) = answer["responses"].as_array().map(Vec::as_slice) else {
            return Err("its answer is not that of etcd 3.4 or later".to_owned().into());
        };
        let name = field(newest, "key");
        Ok(Listing {
            mark: field(mark, "value"),
            newest: name.rsplit(['/', '.']).next().unwrap_or_default().to_owned(),
            inside: field(newest, "value"),
            created: answer["succeeded"] == true,
        })
    }

    async fn try_twice(&mut self, name: &str) -> Result<(), StoreError> {
        if self.is_conditional {
            return Ok(());
        }
        let name = format!("try.{name}");
        self.create(&name, "", None, &[]).await?;
        let second = self.create(&name, "", None, &[]).await?;
        self.transact(&json!({"success": [{"request_delete_range": {"key": self.key(&name)}}]})).await?;
        self.is_conditional = second["succeeded"] != true;
        if self.is_conditional { Ok(()) } else { Err(StoreError::NotAtomic) }
    }

    /// Creates a key unless it exists. `cleanup` follows a creation, and `reads` follow in any case.
    async fn create(
        &mut self,
        name: &str,
        value: &str,
        cleanup: Option<Value>,
        reads: &[Value],
    ) -> Result<Value, StoreError> {
        let put = json!({"request_put": {"key": self.key(name), "value": STANDARD.encode(value)}});
        let success: Vec<&Value> = [&put].into_iter().chain(&cleanup).chain(reads).collect();
        let is_absent = json!({"key": self.key(name), "target": "CREATE", "result": "EQUAL", "create_revision": 0});
        self.transact(&json!({"compare": [is_absent], "success": success, "failure": reads})).await
    }

    fn key(&self, name: &str) -> String {
        STANDARD.encode(format!("/{}/{name}", self.place.prefix))
    }

    /// A token is kept, because a login takes longer than a lease leaves.
    async fn transact(&mut self, transaction: &Value) -> Result<Value, StoreError> {
        let refusal = match self.call("kv/txn", transaction, Duration::ZERO).await? {
            Ok(answer) => return Ok(answer),
            Err(refusal) => refusal,
        };
        // Without a token etcd calls the user name an invalid argument, and so it does a token from before a change of its users.
        if ![UNAUTHENTICATED, INVALID_ARGUMENT].contains(&refusal.code) {
            return Err(refusal.into());
        }
        self.log_in(&refusal).await?;
        Ok(self.call("kv/txn", transaction, Duration::ZERO).await??)
    }

    async fn log_in(&mut self, refusal: &Refusal) -> Result<(), StoreError> {
        self.token = None;
        let file = self.password.display().to_string();
        let unusable =
            |why: String| StoreError::Credentials(format!("it asks for a login ({}), and {why}", refusal.message));
        let text = std::fs::read(&self.password).map_err(|error| unusable(format!("{file}: {error}")))?;
        let (name, password) =
            credentials(&text).ok_or_else(|| unusable(format!("{file} does not hold USER:PASSWORD")))?;
        match self.call("auth/authenticate", &json!({"name": name, "password": password}), LOGIN).await? {
            Ok(answer) => self.token = answer["token"].as_str().map(str::to_owned),
            // Authentication has been switched off.
            Err(Refusal { code: FAILED_PRECONDITION, .. }) => {}
            Err(Refusal { message, .. }) => {
                return Err(StoreError::Credentials(format!("it refuses the login ({message})")));
            }
        }
        Ok(())
    }

    /// Tries the members in turn. A request that is repeated may have been carried out already, which reading it back shows.
    async fn call(&mut self, path: &str, body: &Value, longer: Duration) -> Result<Result<Value, Refusal>, StoreError> {
        let (curl, common) = self.client()?;
        let mut why = String::new();
        for limit in TRIES
            .iter()
            .flat_map(|limit| std::iter::repeat_n(*limit + longer, self.place.members.len()))
            .collect::<Vec<_>>()
        {
            let member = self.place.members.get(self.member).map_or("", String::as_str);
            let options = option("url", &format!("{}://{member}/v3/{path}", self.place.scheme))
                + &option("data-raw", &body.to_string())
                + &format!("max-time = {}\n{common}", limit.as_secs_f32());
            why = match curl.request(&options, ANSWER_MAX).await {
                Ok(response) => {
                    let answer: Value = serde_json::from_str(&response.body).unwrap_or_default();
                    let message = answer["message"].as_str().unwrap_or(response.body.trim()).to_owned();
                    match (response.status, answer["code"].as_u64()) {
                        (200, _) => return Ok(Ok(answer)),
                        (400..500, Some(code)) => return Ok(Err(Refusal { code, message })),
                        (status, _) => format!("{member} answers {status} ({message})"),
                    }
                }
                Err(error) if error.code == Some(60) => format!("{member}: {error}; name its authority with cacert="),
                Err(error) => format!("{member}: {error}"),
            };
            self.member = (self.member + 1) % self.place.members.len().max(1);
        }
        Err(format!("no member works; {why}").into())
    }

    /// A curl with the certificates, and the options that all requests share. The files are read each time, as they get renewed.
    fn client(&self) -> Result<(Curl, String), StoreError> {
        let (mut curl, mut options) = (Curl::new(std::env::vars_os()), String::new());
        for (name, file) in [("cacert", &self.place.cacert), ("cert", &self.place.cert), ("key", &self.place.key)] {
            let Some(file) = file else { continue };
            let passed = std::fs::read(file).and_then(|content| curl.pass_file(&content));
            options += &option(name, &passed.map_err(|error| format!("{}: {error}", file.display()))?);
        }
        options.extend(self.token.iter().map(|token| option("header", &format!("Authorization: {token}"))));
        Ok((curl, options))
    }
}

impl From<Refusal> for StoreError {
    fn from(refusal: Refusal) -> StoreError {
        format!("it refuses the request ({})", refusal.message).into()
    }
}

/// The key or the value of the first entry in the response to a range request; empty if there is none.
fn field(response: &Value, name: &str) -> String {
    let encoded = response["response_range"]["kvs"][0][name].as_str().unwrap_or_default();
    String::from_utf8_lossy(&STANDARD.decode(encoded).unwrap_or_default()).into_owned()
}

/// The user and the password: `USER:PASSWORD`, as etcdctl takes them, or each on a line of its own.
pub fn credentials(text: &[u8]) -> Option<(String, String)> {
    let text = systole_config::plain_text(text)?;
    let (user, password) = match text.lines().filter(|line| !line.trim().is_empty()).collect::<Vec<_>>()[..] {
        [both] => both.split_once(':')?,
        [user, password] => (user, password),
        _ => return None,
    };
    Some((user.trim().to_owned(), password.to_owned()))
        .filter(|(user, password)| !user.is_empty() && !password.is_empty())
}
