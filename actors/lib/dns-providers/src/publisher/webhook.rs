//! DNS provider that sends one POST per change to a user's webhook. Any 2xx status is a success.

use super::{Action, DnsError, TTL};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Body;
use hyper::header::{CONTENT_TYPE, HeaderValue, USER_AGENT};
use hyper::{HeaderMap, Method, Request, Uri};
use jaco_https::{CLIENT_NAME, HttpsClient, client, read_headers};
use jaco_kit::error_chain;
use jaco_model::spec::SecretText;
use std::path::Path;
use std::time::Duration;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(30);
/// Number of bytes of a response body that are quoted in an error.
const ERROR_BODY_MAX: usize = 1_024;

pub(super) struct Webhook {
    url: Uri,
    headers: HeaderMap,
    client: HttpsClient,
}

impl std::fmt::Debug for Webhook {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Webhook").finish_non_exhaustive()
    }
}

impl Webhook {
    pub(super) fn new(
        url: &str,
        headers: Option<&SecretText>,
        roots: Option<&Path>,
    ) -> Result<Webhook, DnsError> {
        let invalid = || DnsError::Settings("the webhook's url is not an https URL".to_owned());
        let url: Uri = url.parse().map_err(|_| invalid())?;
        if url.scheme_str() != Some("https") || url.host().is_none() {
            return Err(invalid());
        }
        let headers = read_headers(headers.map_or("", SecretText::reveal));
        let headers = headers.map_err(DnsError::Settings)?;
        let client = client(roots).map_err(DnsError::Settings)?;
        Ok(Webhook { url, headers, client })
    }

    pub(super) async fn call(
        &self,
        action: Action,
        name: &str,
        value: &str,
    ) -> Result<(), DnsError> {
        let body = serde_json::json!({
            "action": action.name(), "fqdn": name, "value": value, "ttl": TTL,
        });
        let mut request = Request::new(Full::from(body.to_string()));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = self.url.clone();
        request.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        request.headers_mut().insert(USER_AGENT, HeaderValue::from_static(CLIENT_NAME));
        request.headers_mut().extend(self.headers.clone());
        let unreachable = |detail: String| {
            DnsError::Unreachable(format!("the webhook does not respond: {detail}"))
        };
        let response = timeout(TIMEOUT, self.client.request(request)).await;
        let response = response.map_err(|_| unreachable("timed out".to_owned()))?;
        let response = response.map_err(|error| unreachable(error_chain(&error)))?;
        let status = response.status();
        if status.is_success() {
            return Ok(());
        }
        let body = timeout(TIMEOUT, error_body(response.into_body())).await.unwrap_or_default();
        let body = self.redact(body);
        Err(DnsError::Rejected(format!(
            "the webhook rejected {} with {status}{body}",
            action.name()
        )))
    }

    /// Hides the parts of the request that can be credentials. Error pages often quote them, and
    /// the error is stored in the state.
    fn redact(&self, mut text: String) -> String {
        let of_url = [self.url.path(), self.url.query().unwrap_or_default()];
        let values = self.headers.values().filter_map(|value| value.to_str().ok());
        let tokens = values.filter_map(|value| value.split(' ').next_back());
        for secret in of_url.into_iter().chain(tokens).filter(|secret| secret.len() > 1) {
            text = text.replace(secret, "***");
        }
        text
    }
}

/// Formats the start of a response body as a suffix for an error message.
async fn error_body(mut body: impl Body<Data = Bytes> + Unpin) -> String {
    let mut start = Vec::new();
    while start.len() < ERROR_BODY_MAX
        && let Some(Ok(frame)) = body.frame().await
    {
        start.extend_from_slice(&frame.into_data().unwrap_or_default());
    }
    start.truncate(ERROR_BODY_MAX);
    let text = String::from_utf8_lossy(&start);
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    if text.is_empty() { text } else { format!(": {text}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_https_is_accepted() {
        for url in ["http://a.example/", "/x", "https://", "no url"] {
            assert!(Webhook::new(url, None, None).is_err(), "{url}");
        }
    }

    #[test]
    fn an_error_page_loses_the_credentials_that_it_quotes() {
        let headers = SecretText::new("Authorization: Bearer t0ken");
        let webhook = Webhook::new("https://a.example/hush?key=k3y", Some(&headers), None).unwrap();
        let page = "Cannot POST /hush?key=k3y with t0ken".to_owned();
        assert_eq!(webhook.redact(page), "Cannot POST ***?*** with ***");
    }

    #[tokio::test]
    async fn a_long_error_body_is_truncated() {
        let quoted = error_body(Full::<Bytes>::from("x".repeat(5_000))).await;
        assert_eq!(quoted, format!(": {}", "x".repeat(ERROR_BODY_MAX)));
    }
}
