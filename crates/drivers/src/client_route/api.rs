//! Calls a provider's JSON API with a bearer token, and observes the pauses that it asks for.

use super::error::ClientRouteError;
use super::secret;
use crate::http::budget::RequestBudget;
use crate::http::{HttpClient, HttpRequest, Method};
use crate::task::Locked;
use crate::witness_store::resolver::Resolver;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use systole_config::client_route::ProviderApi;
use systole_host::timer::FixedTimer;

const TIMEOUT: FixedTimer = FixedTimer::new("route-request", Duration::from_secs(15));
const BODY_MAX: usize = 2 << 20;
const PAGES_MAX: u32 = 20;

/// One page of a list.
pub(super) trait ListPage: DeserializeOwned {
    type Item;
    /// Returns the items, and whether the page with this number is the last.
    fn split(self, number: u32) -> (Vec<Self::Item>, bool);
}

/// The client of one API.
#[derive(Debug, Clone)]
pub(super) struct JsonApi {
    settings: ProviderApi,
    client: HttpClient,
    budget: RequestBudget,
    resolver: Arc<Resolver>,
    /// The words of the last refusal.
    refusal: Locked<String>,
}

impl JsonApi {
    pub(super) fn new(settings: &ProviderApi) -> JsonApi {
        let budget = RequestBudget::of(&settings.url);
        budget.set_limited();
        JsonApi {
            settings: settings.clone(),
            client: HttpClient::new(std::env::vars_os()),
            budget,
            resolver: Arc::new(Resolver::new(&settings.url)),
            refusal: Locked::default(),
        }
    }

    /// Returns the last known addresses of the API.
    pub(super) fn addresses(&self) -> Vec<IpAddr> {
        self.resolver.addresses()
    }

    /// Fetches all pages of a list. `filter` is empty, or further parameters that begin with `&`.
    pub(super) async fn list<P: ListPage>(
        &self,
        path: &str,
        filter: &str,
    ) -> Result<Vec<P::Item>, ClientRouteError> {
        let mut all = Vec::new();
        for number in 1..=PAGES_MAX {
            let page: P = self
                .call(
                    Method::GET,
                    &format!("{path}?page={number}&per_page=50{filter}"),
                    None,
                )
                .await?;
            let (items, is_last) = page.split(number);
            all.extend(items);
            if is_last {
                return Ok(all);
            }
        }
        Err(ClientRouteError::EndlessList(PAGES_MAX))
    }

    pub(super) async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<T, ClientRouteError> {
        if let Some(pause) = self.budget.pause_left() {
            return Err(ClientRouteError::Paused {
                seconds: pause.as_secs() + 1,
                words: self.refusal.lock().clone(),
            });
        }
        let (token, secrets) = secret::token(&self.settings.token).await?;
        self.resolver.refresh();
        let request = HttpRequest {
            addresses: self.resolver.addresses(),
            headers: vec![
                format!("Authorization: Bearer {token}"),
                "Content-Type: application/json".to_owned(),
            ],
            body: body.map(|body| body.to_string()),
            timeout: Some(TIMEOUT.get()),
            body_limit: BODY_MAX,
            ..HttpRequest::new(method, format!("{}{path}", self.settings.url))
        };

        let response = self.client.send(&request).await?;
        self.budget.record(&response);

        let json: Value = serde_json::from_str(&response.body).unwrap_or_default();
        let message = error_message(&json);
        let words = || secrets.redacted_tail(message.as_deref().unwrap_or(&response.body));
        match response.status {
            200..300 if response.body.trim().is_empty() => Err(ClientRouteError::Empty),
            200..300 if json["action"]["status"] == "error" => {
                Err(ClientRouteError::ActionFailed { words: words() })
            }
            200..300 if json["success"] != false => {
                T::deserialize(&json).map_err(|_| ClientRouteError::Malformed { words: words() })
            }
            status @ (401 | 403) => Err(ClientRouteError::Unauthorised {
                status,
                words: words(),
                file: self.settings.token.clone(),
            }),
            status => {
                *self.refusal.lock() = words();
                let code = json["error"]["code"].as_str().unwrap_or_default();
                Err(ClientRouteError::Status {
                    status,
                    code: code.to_owned(),
                    words: words(),
                })
            }
        }
    }
}

/// Finds the message in an error of Hetzner or Cloudflare, with the causes that the latter nests.
fn error_message(json: &Value) -> Option<String> {
    let places = ["/error", "/action/error", "/errors/0"];
    let mut error = places.into_iter().find_map(|path| json.pointer(path))?;
    let mut message = error["message"].as_str()?.to_owned();
    while let Some(cause) = error["error_chain"][0]["message"].as_str() {
        message = format!("{message}: {cause}");
        error = &error["error_chain"][0];
    }
    Some(message)
}
