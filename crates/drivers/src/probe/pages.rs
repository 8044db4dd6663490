//! Requests pages from another machine, for the verification of a move. Peers and witnesses share this.

use crate::services::web::request::send_request;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use systole_observer::moves::WEB_REQUESTS_MAX;
use systole_protocol::web::{Answer, ClientRequest};
use systole_types::readiness::service::{ServiceResponse, ServiceResults, ServiceTarget};

/// A page that takes longer proves nothing.
const TIMEOUT: Duration = Duration::from_millis(700);
const TOO_MANY_REQUESTS: u16 = 429;

/// Makes the requests to those ports of `ip` that are open in `results`, and adds their results. The
/// requests come from the network, so their own addresses are ignored.
pub async fn request_pages(ip: IpAddr, requests: &[ClientRequest], results: &mut ServiceResults) {
    for request in requests.iter().take(WEB_REQUESTS_MAX) {
        let port = request.at.port();
        if !results.contains(&(ServiceTarget::Port(port), ServiceResponse::Open)) {
            continue;
        }
        let mut request = request.clone();
        request.at = SocketAddr::new(ip, port);
        let answer = send_request(&request, TIMEOUT).await.answer;
        results.push((ServiceTarget::Web { http: port }, classify(answer)));
    }
}

fn classify(answer: Answer) -> ServiceResponse {
    match answer {
        Answer::Status(..400) => ServiceResponse::Open,
        Answer::Status(TOO_MANY_REQUESTS) | Answer::Silent | Answer::Unsent => {
            ServiceResponse::Unsent
        }
        Answer::Refused => ServiceResponse::Refused,
        Answer::Status(_) | Answer::NotHttp | Answer::HandshakeFailed => ServiceResponse::Rejected,
    }
}
