//! Routes HTTP requests: the page and its assets, `/view.json`, `/status.json`, `/events`,
//! `/metrics` and `/owner`.

use super::access::AccessDecision;
use super::server::WebServer;
use super::{metrics, owner, snapshot};
use crate::commands::status::StatusReport;
use hyper::body::{Body, Bytes, Frame, SizeHint};
use hyper::{Method, Request, Response, StatusCode, header};
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::mpsc;

/// The keep-alive interval of event streams, because proxies close idle connections.
const KEEP_ALIVE: Duration = Duration::from_secs(15);
const HTML: &str = "text/html; charset=utf-8";
const TEXT: &str = "text/plain; charset=utf-8";
const JSON: &str = "application/json";
/// The content security policy: the page may only load from and connect to its own server.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; \
                      base-uri 'none'; form-action 'self'; frame-ancestors 'none'";

/// An HTTP response.
pub type HttpResponse = Response<ResponseBody>;

/// A response body: complete, or a stream of events.
#[derive(Debug)]
pub enum ResponseBody {
    Whole(Option<Bytes>),
    Events(mpsc::Receiver<Bytes>),
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let next = match self.get_mut() {
            ResponseBody::Whole(text) => text.take(),
            ResponseBody::Events(events) => ready!(events.poll_recv(context)),
        };
        Poll::Ready(next.map(|bytes| Ok(Frame::data(bytes))))
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, ResponseBody::Whole(None))
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            ResponseBody::Whole(text) => {
                SizeHint::with_exact(text.as_ref().map_or(0, |text| text.len() as u64))
            }
            ResponseBody::Events(_) => SizeHint::default(),
        }
    }
}

/// Handles one request.
pub async fn answer<B>(server: &Arc<WebServer>, request: &Request<B>) -> HttpResponse {
    let path = request.uri().path();
    let query = request.uri().query().unwrap_or_default();
    match server.access.authorise(request.uri(), request.headers()) {
        AccessDecision::Allow => {}
        AccessDecision::SetCookie(cookie) => {
            let mut reply = text(StatusCode::SEE_OTHER, TEXT, "");
            reply
                .headers_mut()
                .insert(header::LOCATION, header::HeaderValue::from_static("./"));
            if let Ok(cookie) = cookie.parse() {
                reply.headers_mut().insert(header::SET_COOKIE, cookie);
            }
            return reply;
        }
        AccessDecision::ShowTokenForm => {
            return text(StatusCode::FORBIDDEN, HTML, include_str!("page/token.html"));
        }
        AccessDecision::Refused(why) => {
            return text(StatusCode::FORBIDDEN, TEXT, format!("{why}\n"));
        }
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
        "/page.js" => text(
            StatusCode::OK,
            "text/javascript",
            include_str!("page/page.js"),
        ),
        "/view.json" => text(StatusCode::OK, JSON, server.view().await),
        "/events" => events(server),
        "/status.json" => {
            with_status(server, JSON, |status_report| {
                (
                    StatusCode::OK,
                    snapshot::object(status_report).to_string() + "\n",
                )
            })
            .await
        }
        "/metrics" => {
            with_status(server, metrics::TYPE, |status_report| {
                (StatusCode::OK, metrics::text(status_report))
            })
            .await
        }
        "/owner" => active_node(server, query).await,
        _ => text(
            StatusCode::NOT_FOUND,
            TEXT,
            "not found; available paths: / /status.json /events /metrics /owner\n",
        ),
    }
}

/// Builds a response from the current status. Returns 503 rather than stale data.
async fn with_status(
    server: &Arc<WebServer>,
    kind: &'static str,
    make: impl FnOnce(&StatusReport) -> (StatusCode, String),
) -> HttpResponse {
    match server.fetch_status().await {
        Ok(status_report) => {
            let (status, message) = make(&status_report);
            text(status, kind, message)
        }
        Err(why) => text(StatusCode::SERVICE_UNAVAILABLE, TEXT, format!("{why}\n")),
    }
}

/// Answers `/owner`. A restarting daemon has no status, and its groups keep running.
async fn active_node(server: &Arc<WebServer>, query: &str) -> HttpResponse {
    if let Some(message) = server.owner_during_restart(query) {
        return text(StatusCode::OK, TEXT, message);
    }
    let response = with_status(server, TEXT, |status_report| {
        let (status, message) = owner::by_status(status_report, query);
        if status != StatusCode::NOT_FOUND {
            server.report_owner_poll(status_report);
        }
        (status, message)
    })
    .await;

    // The restart may have begun while this request waited for the status.
    if response.status() == StatusCode::SERVICE_UNAVAILABLE
        && let Some(message) = server.owner_during_restart(query)
    {
        return text(StatusCode::OK, TEXT, message);
    }
    response
}

/// Streams the whole status whenever it changes.
fn events(server: &WebServer) -> HttpResponse {
    let (sender, receiver) = mpsc::channel(1);
    let mut snapshots = server.snapshots();
    let turns = Arc::clone(&server.pacer);
    tokio::spawn(async move {
        loop {
            let news = tokio::time::timeout(KEEP_ALIVE, snapshots.changed()).await;
            turns.next().await;
            let event = match news {
                Ok(Err(_)) => return,
                Ok(Ok(())) => match &*snapshots.borrow_and_update() {
                    none if none.is_empty() => continue,
                    snapshot => format!("data: {snapshot}\n\n"),
                },
                Err(_) => ":\n\n".to_owned(),
            };
            // Drop a client that has disconnected or stopped reading.
            let sent = tokio::time::timeout(KEEP_ALIVE, sender.send(event.into()));
            if !matches!(sent.await, Ok(Ok(()))) {
                return;
            }
        }
    });
    reply(
        StatusCode::OK,
        "text/event-stream",
        ResponseBody::Events(receiver),
    )
}

fn text(status: StatusCode, kind: &'static str, message: impl Into<Bytes>) -> HttpResponse {
    reply(status, kind, ResponseBody::Whole(Some(message.into())))
}

fn reply(status: StatusCode, kind: &'static str, content: ResponseBody) -> HttpResponse {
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
        reply
            .headers_mut()
            .insert(name, header::HeaderValue::from_static(value));
    }
    reply
}
