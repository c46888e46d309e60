//! Sends one POST to a webhook. Any 2xx status is a success.
//!
//! The URL is a secret. Error pages often quote it, so the body of a reply is never read.

use crate::forms::{self, Form};
use crate::message::Message;
use crate::secret_files::{read_headers, read_trust, read_url};
use bytes::Bytes;
use http_body_util::Full;
use hyper::header::USER_AGENT;
use hyper::{Request, Uri};
use jaco_config::Hook;
use jaco_https::{CLIENT_NAME, HttpsClient, client_for};
use jaco_kit::error_chain;
use std::error::Error;
use std::time::Duration;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(15);

/// A request that is ready to be sent.
pub(crate) struct Post {
    client: HttpsClient,
    request: Request<Full<Bytes>>,
}

impl Post {
    /// Reads the files of the channel and the root certificates, so it blocks.
    pub(crate) fn prepare(hook: &Hook, message: &Message) -> Result<Box<Post>, String> {
        let url = parse_url(&read_url(&hook.url)?)?;
        let client = client_for(&url, || read_trust(hook.ca_file.as_ref()))?;
        let Form { headers, body } = forms::encode(hook.format, message);
        let mut request = Request::post(url).header(USER_AGENT, CLIENT_NAME);
        for (name, value) in headers {
            request = request.header(name, value);
        }
        let mut request = request.body(Full::from(body)).map_err(|error| error.to_string())?;
        // The user's headers replace those of the same name.
        request.headers_mut().extend(read_headers(hook.headers_file.as_ref())?);
        Ok(Box::new(Post { client, request }))
    }

    pub(crate) async fn send(self: Box<Post>) -> Result<(), String> {
        // A TLS error quotes the host, which is the secret part of some URLs.
        let host = format!("\"{}\"", self.request.uri().host().unwrap_or_default());
        let reply = timeout(TIMEOUT, self.client.request(self.request)).await;
        let reply = reply.map_err(|_| format!("no reply within {}s", TIMEOUT.as_secs()))?;
        let status = reply
            .map_err(|error| error_chain(error.source().unwrap_or(&error)))
            .map_err(|reason| reason.replace(&host, "in the URL"))?
            .status();
        let advice = match status.as_u16() {
            200..=299 => return Ok(()),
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
    if url.authority().is_some_and(|authority| authority.as_str().contains('@')) {
        Err("the URL has a user name; put an Authorization header in headers_file instead")
    } else {
        Ok(url)
    }
}
