//! HTTPS client for the CA. It records the parts of a response that `instant_acme` does not expose.

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::{DATE, HeaderMap, HeaderName, LINK, LOCATION, RETRY_AFTER, USER_AGENT};
use hyper::{Request, Response};
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};
use jaco_acme_core::is_skewed;
pub(super) use jaco_https::{CLIENT_NAME, HttpsClient};
pub(super) use jaco_kit::error_chain;
use jaco_model::WallMs;
use jaco_model::http_date::{http_date, retry_after};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Maximum size of a response body in bytes.
const BODY_MAX: usize = 1024 * 1024;

/// The status, headers and body of a session's most recent response.
#[derive(Clone, Debug, Default)]
pub(super) struct RecordedResponse {
    pub(super) status: u16,
    /// `Retry-After` (RFC 9110 §10.2.3), relative to the time of the response.
    pub(super) retry_after: Option<Duration>,
    pub(super) location: Option<String>,
    /// URL of the next page of a list (`Link`, RFC 8555 §7.1.2.1).
    pub(super) next: Option<String>,
    pub(super) body: Bytes,
    /// The CA's time, if it differs too much from cluster time.
    pub(super) clock: Option<WallMs>,
}

/// The HTTP client for one call. A request fails if the response's `Date` shows clock skew.
#[derive(Clone)]
pub(super) struct Session {
    pub(super) connections: HttpsClient,
    /// Cluster time.
    pub(super) at: WallMs,
    pub(super) recorded: Arc<Mutex<RecordedResponse>>,
}

impl Session {
    pub(super) fn new(connections: HttpsClient, at: WallMs) -> Session {
        Session { connections, at, recorded: Arc::default() }
    }

    pub(super) fn last_response(&self) -> RecordedResponse {
        self.recorded
            .lock()
            .map_or_else(|_| RecordedResponse::default(), |recorded| recorded.clone())
    }

    /// Sends an unsigned GET request.
    pub(super) async fn get(&self, url: &str) -> Result<RecordedResponse, Error> {
        let request =
            Request::get(url).header(USER_AGENT, CLIENT_NAME).body(BodyWrapper::default())?;
        self.request(request).await?;
        Ok(self.last_response())
    }
}

impl HttpClient for Session {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>> {
        let Session { connections, at, recorded } = self.clone();
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let Ok(body) = body.collect().await;
            let response = connections.request(Request::from_parts(head, body.to_bytes().into()));
            let response = response.await.map_err(|error| Error::Other(Box::new(error)))?;
            let (parts, body) = response.into_parts();
            let body = Limited::new(body, BODY_MAX).collect().await.map_err(Error::Other)?;
            let parsed = parse_response(&parts.headers, parts.status.as_u16(), body.to_bytes(), at);
            let body = parsed.body.clone();
            let clock = parsed.clock;
            if let Ok(mut recorded) = recorded.lock() {
                *recorded = parsed;
            }
            match clock {
                Some(_) => Err(Error::Str("a clock that agrees with ours")),
                None => Ok(BytesResponse::from(Response::from_parts(parts, Full::new(body)))),
            }
        })
    }
}

fn parse_response(headers: &HeaderMap, status: u16, body: Bytes, at: WallMs) -> RecordedResponse {
    let text = |name: HeaderName| headers.get(name).and_then(|value| value.to_str().ok());
    let delay = text(RETRY_AFTER).and_then(|value| retry_after(value, text(DATE)));
    let links = headers.get_all(LINK).into_iter().filter_map(|value| value.to_str().ok());
    let mut links = links.flat_map(|value| value.split(','));
    let next = links.find_map(|link| {
        let (url, rest) = link.trim().strip_prefix('<')?.split_once('>')?;
        rest.replace(' ', "").contains("rel=\"next\"").then(|| url.to_owned())
    });
    let location = text(LOCATION).map(str::to_owned);
    let clock = text(DATE).and_then(http_date).filter(|date| is_skewed(at, *date));
    RecordedResponse { status, retry_after: delay, location, next, body, clock }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn recorded(headers: &[(HeaderName, &'static str)], at: u64) -> RecordedResponse {
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.append(name, value.parse().unwrap());
        }
        parse_response(&map, 200, Bytes::new(), WallMs(at))
    }

    #[test]
    fn clock_skew_is_detected() {
        let at = 1_767_225_600_000;
        let date = (DATE, "Thu, 01 Jan 2026 00:00:05 GMT");
        assert_eq!(recorded(std::slice::from_ref(&date), at).clock, None);
        assert_eq!(
            recorded(std::slice::from_ref(&date), at + 700_000).clock,
            Some(WallMs(at + 5_000))
        );
        assert_eq!(recorded(&[date], at - 700_000).clock, Some(WallMs(at + 5_000)));
        assert_eq!(recorded(&[(DATE, "Yesterday")], at).clock, None);
    }

    #[test]
    fn the_next_part_of_a_list_is_found() {
        let links = [
            (LINK, "<https://ca.example/dir>;rel=\"index\""),
            (LINK, "<https://ca.example/2>; rel=\"next\""),
        ];
        assert_eq!(recorded(&links, 0).next.as_deref(), Some("https://ca.example/2"));
        assert_eq!(recorded(&links[..1], 0).next, None);
    }
}
