//! HTTPS client for the APIs of DNS providers. It redacts credentials from errors.

use super::{DnsError, PublisherContext};
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::USER_AGENT;
use hyper::http::request::Builder;
use hyper::{Method, Request, StatusCode};
use jaco_https::{CLIENT_NAME, HttpsClient, client};
use jaco_kit::error_chain;
use jaco_model::spec::SecretText;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use std::time::Duration;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum size of a response body in bytes.
const BODY_MAX: usize = 1024 * 1024;
/// Maximum length of an error message in characters.
const REASON_MAX: usize = 500;

#[derive(Debug)]
pub(super) struct ApiClient {
    origin: String,
    secrets: Vec<SecretText>,
    client: HttpsClient,
}

impl ApiClient {
    pub(super) fn new(
        origin: &str,
        secrets: Vec<SecretText>,
        context: &PublisherContext,
    ) -> Result<ApiClient, DnsError> {
        let client = client(context.roots.as_deref()).map_err(DnsError::Settings)?;
        let origin = context.api_origin.as_deref().unwrap_or(origin).to_owned();
        Ok(ApiClient { origin, secrets, client })
    }

    pub(super) fn host(&self) -> &str {
        self.origin.trim_start_matches("https://")
    }

    /// Starts building a request. `target` is the path and query.
    pub(super) fn request(&self, method: Method, target: &str) -> Builder {
        let url = format!("{}{target}", self.origin);
        Request::builder().method(method).uri(url).header(USER_AGENT, CLIENT_NAME)
    }

    /// Returns the status and the body of the response. Redirects are not followed.
    pub(super) async fn send(
        &self,
        request: Builder,
        body: String,
    ) -> Result<(StatusCode, String), DnsError> {
        let host = self.host();
        let unusable = |error| DnsError::Settings(format!("invalid request to {host}: {error}"));
        let request = request.body(Full::from(body)).map_err(unusable)?;
        let exchange = async {
            let response =
                self.client.request(request).await.map_err(|error| error_chain(&error))?;
            let status = response.status();
            let body = Limited::new(response.into_body(), BODY_MAX).collect().await;
            let body = body.map_err(|error| error.to_string())?.to_bytes();
            Ok((status, String::from_utf8_lossy(&body).into_owned()))
        };
        let response =
            timeout(TIMEOUT, exchange).await.unwrap_or_else(|_| Err("timed out".to_owned()));
        response
            .map_err(|detail| DnsError::Unreachable(format!("{host} does not respond: {detail}")))
    }

    /// Builds the error for a rejected request. Redacts secrets, which `reasons` may quote.
    pub(super) fn rejection<'a>(
        &self,
        status: StatusCode,
        reasons: impl Iterator<Item = &'a str>,
    ) -> DnsError {
        let mut text = format!("{} returned {status}", self.host());
        text.extend(reasons.flat_map(|reason| [": ", reason]));
        for secret in &self.secrets {
            text = text.replace(secret.reveal(), "***");
        }
        DnsError::Rejected(text.replace(char::is_control, " ").chars().take(REASON_MAX).collect())
    }
}

/// Returns the candidate zone names of a record, longest first.
pub(super) fn zone_names(record: &str) -> impl Iterator<Item = &str> {
    let record = record.trim_start_matches("*.");
    std::iter::successors(Some(record), |name| Some(name.split_once('.')?.1))
        .filter(|name| name.contains('.'))
}

/// Percent-encodes all but the unreserved characters of RFC 3986.
pub(super) fn encode(text: &str) -> String {
    const RESERVED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}
