//! Sends one request to a webhook or to the URL of the heartbeat. Any 2xx status is a success.
//!
//! The URL is a secret. Error pages often quote it, so no error has a part of the reply's body.

use crate::forms::{self, Form};
use crate::message::Message;
use crate::secret_files::{read_headers, read_trust, read_url};
use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::header::USER_AGENT;
use hyper::http::request::Builder;
use hyper::{Method, Request, Uri};
use jaco_config::{Endpoint, Hook};
use jaco_https::{CLIENT_NAME, HttpsClient, client_for};
use jaco_kit::error_chain;
use std::error::Error;
use std::time::Duration;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(15);

/// A request that is ready to be sent. Its constructors read the files of the endpoint and the root
/// certificates, so they block.
pub(crate) struct Call {
    client: HttpsClient,
    request: Request<Full<Bytes>>,
}

impl Call {
    pub(crate) fn post(hook: &Hook, message: &Message) -> Result<Box<Call>, String> {
        let Form { headers, body } = forms::encode(hook.format, message);
        let mut request = Request::builder().method(Method::POST);
        for (name, value) in headers {
            request = request.header(name, value);
        }
        Call::new(&hook.endpoint, request, Full::from(body))
    }

    pub(crate) fn get(endpoint: &Endpoint) -> Result<Box<Call>, String> {
        Call::new(endpoint, Request::builder().method(Method::GET), Full::default())
    }

    fn new(endpoint: &Endpoint, request: Builder, body: Full<Bytes>) -> Result<Box<Call>, String> {
        let url = parse_url(&read_url(&endpoint.url)?)?;
        let client = client_for(&url, || read_trust(endpoint.ca_file.as_ref()))?;
        let request = request.uri(url).header(USER_AGENT, CLIENT_NAME);
        let mut request = request.body(body).map_err(|error| error.to_string())?;
        // The user's headers replace those of the same name.
        request.headers_mut().extend(read_headers(endpoint.headers_file.as_ref())?);
        Ok(Box::new(Call { client, request }))
    }

    /// Returns the unread body of a successful reply.
    pub(crate) async fn send(self: Box<Call>) -> Result<Incoming, String> {
        // A TLS error quotes the host, which is the secret part of some URLs.
        let host = format!("\"{}\"", self.request.uri().host().unwrap_or_default());
        let reply = timeout(TIMEOUT, self.client.request(self.request)).await;
        let reply = reply
            .map_err(|_| format!("no reply within {}s", TIMEOUT.as_secs()))?
            .map_err(|error| error_chain(error.source().unwrap_or(&error)))
            .map_err(|reason| reason.replace(&host, "in the URL"))?;
        let status = reply.status();
        let advice = match status.as_u16() {
            200..=299 => return Ok(reply.into_body()),
            300..=399 => "; redirects are not followed, so configure the final URL",
            401 | 403 | 404 | 410 => "; check the URL and the credentials",
            _ => "",
        };
        Err(format!("the server returned {status}{advice}"))
    }
}

fn parse_url(text: &str) -> Result<Uri, &'static str> {
    let is_http = |url: &Uri| matches!(url.scheme_str(), Some("http" | "https"));
    let url = text.parse().ok().filter(is_http).ok_or("the URL is not an https or http URL")?;
    let authority = url.authority().map_or("", |authority| authority.as_str());
    if authority.contains('@') {
        return Err("the URL has a user name; put an Authorization header in headers_file instead");
    }
    let host = url.host().unwrap_or_default();
    if host.is_empty() {
        return Err("the URL has no host");
    }
    // The client would use the default port instead.
    if url.port().is_none() && authority.trim_end_matches(':') != host {
        return Err("the port of the URL is not a number up to 65535");
    }
    Ok(url)
}
