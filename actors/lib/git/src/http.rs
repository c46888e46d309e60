//! [`Http`]: the requests of the smart protocol in gitprotocol-http(5).
//!
//! No error quotes a page of the server, which could repeat the password.

use crate::faults::cut_off;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::header::{self, HeaderName, HeaderValue};
use hyper::http::request::Builder;
use hyper::{Request, Response, StatusCode, Uri};
use jaco_git_core::{DISCOVERY, Reason, Url, redirected};
use jaco_https::{CLIENT_NAME, HttpsClient, Trust, client_for, is_distrust};
use jaco_kit::{error_chain, task};
use jaco_model::Fault;
use jaco_model::spec::SecretText;
use std::path::Path;
use std::time::Duration;
use tokio::time::timeout;

const REDIRECTS_MAX: usize = 5;

const FINISH_TIMEOUT: Duration = Duration::from_secs(2);

const GIT_PROTOCOL: &str = "git-protocol";

const ADVERTISEMENT: &str = "application/x-git-upload-pack-advertisement";
const REQUEST: &str = "application/x-git-upload-pack-request";
const RESULT: &str = "application/x-git-upload-pack-result";

/// A repository, and the body of its latest response.
pub(crate) struct Http {
    server: Server,
    url: Url,
    body: Incoming,
}

struct Server {
    client: HttpsClient,
    authorization: Option<HeaderValue>,
}

impl Http {
    /// Asks for the server's greeting. As in git, only this request may be redirected.
    pub(crate) async fn open(
        url: &Url,
        authorization: Option<&HeaderValue>,
        roots: Option<&Path>,
    ) -> Result<Http, Fault> {
        let mut url = url.clone();
        for _ in 0..=REDIRECTS_MAX {
            let uri: Uri = format!("{url}{DISCOVERY}").parse().map_err(invalid_url)?;
            let client = new_client(uri.clone(), roots).await?;
            let server = Server { client, authorization: authorization.cloned() };
            let request = Request::get(uri)
                .header(GIT_PROTOCOL, "version=2")
                .header(header::ACCEPT, "*/*")
                .header(header::CACHE_CONTROL, "no-cache");
            let response = server.send(request, Vec::new()).await?;
            if !response.status().is_redirection() {
                let body = server.body_of(response, ADVERTISEMENT)?;
                return Ok(Http { server, url, body });
            }
            url = redirected(&url, header_of(&response, header::LOCATION))?;
        }
        Err(Reason::Redirect.because(format!("it redirects more than {REDIRECTS_MAX} times")))
    }

    pub(crate) async fn receive(&mut self) -> Result<Bytes, Fault> {
        let frame = self.body.frame().await.and_then(Result::ok);
        frame.and_then(|frame| frame.into_data().ok()).ok_or_else(cut_off)
    }

    pub(crate) async fn send(&mut self, body: Vec<u8>, is_version_2: bool) -> Result<(), Fault> {
        self.finish_response().await;
        let mut request = Request::post(format!("{}/git-upload-pack", self.url))
            .header(header::CONTENT_TYPE, REQUEST)
            .header(header::ACCEPT, RESULT);
        if is_version_2 {
            request = request.header(GIT_PROTOCOL, "version=2");
        }
        let response = self.server.send(request, body).await?;
        self.body = self.server.body_of(response, RESULT)?;
        Ok(())
    }

    /// Waits for the end of the body, so that the connection can serve the next request, and the
    /// server logs no abort.
    pub(crate) async fn finish_response(&mut self) {
        // The answer is complete either way.
        let _ = timeout(FINISH_TIMEOUT, async { while self.receive().await.is_ok() {} }).await;
    }
}

impl Server {
    async fn send(&self, request: Builder, body: Vec<u8>) -> Result<Response<Incoming>, Fault> {
        // Some forges and their filters for crawlers recognise a git client by this prefix.
        let mut request = request.header(header::USER_AGENT, format!("git/2.0 ({CLIENT_NAME})"));
        if let Some(authorization) = &self.authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        let request = request.body(Full::from(body)).map_err(invalid_url)?;
        self.client.request(request).await.map_err(|error| {
            let reason = if is_distrust(&error) { Reason::Certificate } else { Reason::Away };
            // The outermost error only says that the client has failed.
            reason.because(error_chain(std::error::Error::source(&error).unwrap_or(&error)))
        })
    }

    fn body_of(&self, response: Response<Incoming>, media_type: &str) -> Result<Incoming, Fault> {
        if response.status() != StatusCode::OK {
            return Err(self.refusal(response.status()));
        }
        if !header_of(&response, header::CONTENT_TYPE).starts_with(media_type) {
            return Err(Reason::Protocol
                .because("the server sends a page or a plain file, and does not run git"));
        }
        Ok(response.into_body())
    }

    fn refusal(&self, status: StatusCode) -> Fault {
        let (reason, cause) = match status.as_u16() {
            401 | 403 if self.authorization.is_none() => (Reason::Password, "demands a login"),
            401 | 403 => (Reason::Password, "refuses the login"),
            404 | 410 => (Reason::Repository, "shows no such repository"),
            408 | 429 | 500.. => (Reason::Away, "is not available"),
            _ => (Reason::Protocol, "does not serve the request"),
        };
        reason.because(format!("the server {cause} (HTTP {})", status.as_u16()))
    }
}

/// Returns the header of RFC 7617.
pub(crate) fn authorization(user: &str, password: &SecretText) -> HeaderValue {
    let encoded = BASE64_STANDARD.encode(format!("{user}:{}", password.reveal()));
    let mut value = HeaderValue::try_from(format!("Basic {encoded}")).expect("base64 is ASCII");
    value.set_sensitive(true);
    value
}

async fn new_client(uri: Uri, roots: Option<&Path>) -> Result<HttpsClient, Fault> {
    let roots = roots.map(Path::to_owned);
    let client = task::blocking(move || client_for(&uri, || Trust::load(roots.as_deref()))).await;
    client.map_err(|cause| Reason::Certificate.because(cause))
}

fn header_of(response: &Response<Incoming>, name: HeaderName) -> &str {
    response.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

fn invalid_url(cause: impl std::fmt::Display) -> Fault {
    Reason::Repository.because(cause)
}
