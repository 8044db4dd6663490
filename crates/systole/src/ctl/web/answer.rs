//! Routes HTTP requests: the page and its assets, `/view.json`, `/status.json`, `/events`, `/metrics` and `/owner`.

use super::access::Verdict;
use super::server::Server;
use super::{metrics, picture};
use crate::ctl::status::Seen;
use crate::protocol::meant;
use hyper::body::{Body, Bytes, Frame, SizeHint};
use hyper::{Method, Request, Response, StatusCode, header};
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use systole_core::ClaimState;
use tokio::sync::mpsc;

/// The keep-alive interval of event streams, because proxies close idle connections.
const SIGN_OF_LIFE: Duration = Duration::from_secs(15);
const HTML: &str = "text/html; charset=utf-8";
const TEXT: &str = "text/plain; charset=utf-8";
const JSON: &str = "application/json";
/// The content security policy: the page may only load from and connect to its own server.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; \
                      base-uri 'none'; form-action 'self'; frame-ancestors 'none'";

/// An HTTP response.
pub type Reply = Response<Content>;

/// A response body: complete, or a stream of events.
#[derive(Debug)]
pub enum Content {
    Whole(Option<Bytes>),
    Events(mpsc::Receiver<Bytes>),
}

impl Body for Content {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let next = match self.get_mut() {
            Content::Whole(text) => text.take(),
            Content::Events(events) => ready!(events.poll_recv(context)),
        };
        Poll::Ready(next.map(|bytes| Ok(Frame::data(bytes))))
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, Content::Whole(None))
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Content::Whole(text) => SizeHint::with_exact(text.as_ref().map_or(0, |text| text.len() as u64)),
            Content::Events(_) => SizeHint::default(),
        }
    }
}

/// Handles one request.
pub async fn answer<B>(server: &Arc<Server>, request: &Request<B>) -> Reply {
    let (path, query) = (request.uri().path(), request.uri().query().unwrap_or_default());
    match server.access.judge(request.uri(), request.headers()) {
        Verdict::Welcome => {}
        Verdict::Remember(cookie) => {
            let mut reply = text(StatusCode::SEE_OTHER, TEXT, "");
            reply.headers_mut().insert(header::LOCATION, header::HeaderValue::from_static("./"));
            if let Ok(cookie) = cookie.parse() {
                reply.headers_mut().insert(header::SET_COOKIE, cookie);
            }
            return reply;
        }
        Verdict::Ask => return text(StatusCode::FORBIDDEN, HTML, include_str!("page/token.html")),
        Verdict::Refused(why) => return text(StatusCode::FORBIDDEN, TEXT, format!("{why}\n")),
    }
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        return text(
            StatusCode::METHOD_NOT_ALLOWED,
            TEXT,
            "this server is read-only; use the systole command to make changes\n",
        );
    }
    match path {
        "/" => text(StatusCode::OK, HTML, include_str!("page/page.html")),
        "/page.css" => text(StatusCode::OK, "text/css", include_str!("page/page.css")),
        "/page.js" => text(StatusCode::OK, "text/javascript", include_str!("page/page.js")),
        "/view.json" => text(StatusCode::OK, JSON, server.view().await),
        "/events" => events(server),
        "/status.json" => asked(server, JSON, |seen| (StatusCode::OK, picture::object(seen).to_string() + "\n")).await,
        "/metrics" => asked(server, metrics::TYPE, |seen| (StatusCode::OK, metrics::text(seen))).await,
        "/owner" => asked(server, TEXT, |seen| owner(seen, query)).await,
        _ => text(StatusCode::NOT_FOUND, TEXT, "not found; available paths: / /status.json /events /metrics /owner\n"),
    }
}

/// Builds a response from the current status. Returns 503 rather than stale data.
async fn asked(server: &Arc<Server>, kind: &'static str, make: impl FnOnce(&Seen) -> (StatusCode, String)) -> Reply {
    match server.ask().await {
        Ok(seen) => {
            let (status, said) = make(&seen);
            text(status, kind, said)
        }
        Err(why) => text(StatusCode::SERVICE_UNAVAILABLE, TEXT, format!("{why}\n")),
    }
}

/// Returns 200 if this node runs the named group or, without a name, any group.
fn owner(seen: &Seen, query: &str) -> (StatusCode, String) {
    let keys: Vec<&str> = seen.status.groups.iter().map(|group| group.key.as_str()).collect();
    let named = query.split('&').find_map(|pair| pair.strip_prefix("group=")).map(unescaped);
    let wanted = named.map(|word| meant(&word, &keys, &seen.called));
    let mut groups = seen.status.groups.iter().filter(|group| wanted.as_ref().is_none_or(|name| *name == group.key));
    let runs = |group: &systole_core::status::GroupStatus| group.here == ClaimState::Running;
    let node = &seen.status.node;
    match &wanted {
        Some(name) if groups.clone().next().is_none() => {
            (StatusCode::NOT_FOUND, format!("no group is called {name:?}\n"))
        }
        Some(_) if groups.all(runs) => (StatusCode::OK, format!("{node} has it\n")),
        None if groups.any(runs) => (StatusCode::OK, format!("{node} serves\n")),
        _ => (StatusCode::SERVICE_UNAVAILABLE, format!("{node} does not have it\n")),
    }
}

/// Decodes percent escapes. Invalid escapes are left unchanged.
fn unescaped(text: &str) -> String {
    let (mut out, mut rest) = (Vec::new(), text.as_bytes());
    while let Some((byte, after)) = rest.split_first() {
        let hex = after
            .get(..2)
            .and_then(|two| std::str::from_utf8(two).ok())
            .and_then(|two| u8::from_str_radix(two, 16).ok());
        match (byte, hex) {
            (b'%', Some(meant)) => {
                out.push(meant);
                rest = after.get(2..).unwrap_or_default();
            }
            _ => {
                out.push(*byte);
                rest = after;
            }
        }
    }
    String::from_utf8_lossy(&out).into_owned()
}

/// Streams the whole status whenever it changes.
fn events(server: &Server) -> Reply {
    let (sender, receiver) = mpsc::channel(1);
    let (mut pictures, turns) = (server.pictures(), Arc::clone(&server.turns));
    tokio::spawn(async move {
        loop {
            let news = tokio::time::timeout(SIGN_OF_LIFE, pictures.changed()).await;
            turns.next().await;
            let event = match news {
                Ok(Err(_)) => return,
                Ok(Ok(())) => match &*pictures.borrow_and_update() {
                    none if none.is_empty() => continue,
                    picture => format!("data: {picture}\n\n"),
                },
                Err(_) => ":\n\n".to_owned(),
            };
            // Drop a client that has disconnected or stopped reading.
            let sent = tokio::time::timeout(SIGN_OF_LIFE, sender.send(event.into()));
            if !matches!(sent.await, Ok(Ok(()))) {
                return;
            }
        }
    });
    reply(StatusCode::OK, "text/event-stream", Content::Events(receiver))
}

fn text(status: StatusCode, kind: &'static str, said: impl Into<Bytes>) -> Reply {
    reply(status, kind, Content::Whole(Some(said.into())))
}

fn reply(status: StatusCode, kind: &'static str, content: Content) -> Reply {
    let mut reply = Response::new(content);
    *reply.status_mut() = status;
    for (name, value) in [
        (header::CONTENT_TYPE, kind),
        (header::CACHE_CONTROL, "no-store"),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
        // nginx would hold events back until its buffer is full.
        (header::HeaderName::from_static("x-accel-buffering"), "no"),
    ] {
        reply.headers_mut().insert(name, header::HeaderValue::from_static(value));
    }
    reply
}
