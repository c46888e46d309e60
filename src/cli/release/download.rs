//! Downloads a file with this machine's trusted roots, and the proxy that its environment names.

use crate::output::screen::progress_bar;
use http_body_util::{BodyExt, Empty};
use hyper::body::{Body, Bytes, Incoming};
use hyper::header::{HOST, LOCATION, PROXY_AUTHORIZATION, USER_AGENT};
use hyper::{Request, Response, StatusCode, Uri};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use jaco_https::Trust;
use jaco_kit::error_chain;
use jaco_model::{ByteSize, ErrorCode, Fault};
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tower_service::Service;

const REDIRECTS_MAX: usize = 10;

/// A download that is cut begins again, up to this number of attempts.
const ATTEMPTS_MAX: usize = 3;

type Error = Box<dyn std::error::Error + Send + Sync>;

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// An `https` or `http` URL without a login.
#[derive(Clone, Debug)]
pub struct Url(Uri);

/// The state of a download.
#[derive(Clone, Copy, Debug)]
pub(super) struct Progress {
    done_bytes: u64,
    /// `None` if the server has not sent a length.
    total_bytes: Option<u64>,
}

impl Url {
    /// The error does not repeat the text, which may have a password or a signed query.
    pub(super) fn parse(text: &str) -> Result<Url, &'static str> {
        let url = Url(text.parse().map_err(|_| "this is not a URL")?);
        if url.authority().contains('@') {
            return Err("a login is not supported; download the files into a directory first");
        }
        if !matches!(url.0.scheme_str(), Some("https" | "http")) {
            return Err("expected https://");
        }
        // `Uri` accepts any text as a port, such as the start of a password with a slash.
        if url.0.port().is_none() && url.0.host() != Some(url.authority()) {
            return Err("this is not a URL");
        }
        Ok(url)
    }

    /// Like [`Url::parse`], but accepts `http` only on this machine.
    pub(super) fn parse_secure(text: &str) -> Result<Url, &'static str> {
        let url = Url::parse(text)?;
        if url.is_https() || url.is_local() { Ok(url) } else { Err("expected https://") }
    }

    pub(super) fn file_name(&self) -> &str {
        self.0.path().rsplit('/').next().unwrap_or_default()
    }

    /// Returns the URL of another file in the same directory.
    pub(super) fn sibling(&self, name: &str) -> Url {
        self.join(name).expect("the names of a release's files are valid paths")
    }

    /// Resolves a reference, such as a `Location` header. It never leads from HTTPS to HTTP.
    fn join(&self, reference: &str) -> Option<Url> {
        let scheme = self.0.scheme_str()?;
        let authority = self.authority();
        let text = if reference.starts_with("https://") || reference.starts_with("http://") {
            reference.to_owned()
        } else if reference.starts_with("//") {
            format!("{scheme}:{reference}")
        } else if reference.starts_with('/') {
            format!("{scheme}://{authority}{reference}")
        } else {
            format!("{}{reference}", self.to_string().strip_suffix(self.file_name())?)
        };
        Url::parse(&text).ok().filter(|next| next.is_https() || !self.is_https())
    }

    fn is_https(&self) -> bool {
        self.0.scheme_str() == Some("https")
    }

    fn is_local(&self) -> bool {
        let host = self.host();
        host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
    }

    fn authority(&self) -> &str {
        self.0.authority().map_or("", |authority| authority.as_str())
    }

    fn host(&self) -> &str {
        self.0.host().unwrap_or_default().trim_matches(['[', ']'])
    }

    /// Returns the file, but stops reading once it has `enough` bytes. `patience` limits the wait
    /// for a response, and for each part of it.
    pub(super) fn get(
        &self,
        enough: u64,
        patience: Duration,
        show: &mut dyn FnMut(Progress),
    ) -> Result<Vec<u8>, Fault> {
        let failed = |why: String| {
            Fault::new(ErrorCode::Unreachable, format!("cannot download {self}: {why}"))
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| failed(error.to_string()))?;
        let bytes = runtime.block_on(self.download(enough, patience, show));
        // A drop would wait for a name lookup that has timed out.
        runtime.shutdown_background();
        bytes.map_err(|error| failed(error_chain(&*error)))
    }

    async fn download(
        &self,
        enough: u64,
        patience: Duration,
        show: &mut dyn FnMut(Progress),
    ) -> Result<Vec<u8>, Error> {
        let mut bytes = Vec::new();
        for _ in 0..ATTEMPTS_MAX {
            bytes.clear();
            let mut body = self.open(patience).await?;
            let total_bytes = body.size_hint().exact();
            loop {
                let done_bytes = bytes.len() as u64;
                show(Progress { done_bytes, total_bytes });
                if done_bytes >= enough {
                    return Ok(bytes);
                }
                match within(patience, body.frame()).await? {
                    Some(Ok(frame)) => {
                        bytes.extend_from_slice(&frame.into_data().unwrap_or_default())
                    }
                    Some(Err(_)) => break,
                    None => return Ok(bytes),
                }
            }
        }
        let received = ByteSize(bytes.len() as u64);
        Err(format!("the connection was cut {ATTEMPTS_MAX} times, last after {received}").into())
    }

    /// Follows redirects, and returns the body of the file.
    async fn open(&self, patience: Duration) -> Result<Incoming, Error> {
        let mut url = self.clone();
        for _ in 0..=REDIRECTS_MAX {
            let response = within(patience, url.request()).await.and_then(|response| response);
            let response = response.map_err(|error| self.name_redirect(&url, error))?;
            let status = response.status();
            if status.is_redirection()
                && let Some(location) = response.headers().get(LOCATION)
            {
                url = url.join(location.to_str()?).ok_or("it redirects to no https:// URL")?;
                continue;
            }
            if status != StatusCode::OK {
                return Err(self.name_redirect(&url, format!("the server answers {status}").into()));
            }
            return Ok(response.into_body());
        }
        Err("there are too many redirects".into())
    }

    /// Adds the server that has failed, if it is another one. A firewall may allow only the first.
    fn name_redirect(&self, failed: &Url, error: Error) -> Error {
        if failed.authority() == self.authority() {
            return error;
        }
        format!("it redirects to {}: {}", failed.authority(), error_chain(&*error)).into()
    }

    async fn request(&self) -> Result<Response<Incoming>, Error> {
        let proxy = self.proxy()?;
        let stream = TokioIo::new(self.connect(proxy.as_ref()).await?);
        let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
        let mut request = Request::get(self.0.path_and_query().map_or("/", |path| path.as_str()))
            .header(HOST, self.authority())
            .header(USER_AGENT, concat!("jaco/", env!("CARGO_PKG_VERSION")));
        // Without a tunnel, the proxy gets the request with the whole URL: RFC 9112, 3.2.2.
        if let Some(proxy) = proxy
            && !self.is_https()
        {
            request = request.uri(self.0.clone());
            if let Some(login) = proxy.basic_auth() {
                request = request.header(PROXY_AUTHORIZATION, login);
            }
        }
        tokio::spawn(connection);
        Ok(sender.send_request(request.body(Empty::<Bytes>::new())?).await?)
    }

    fn proxy(&self) -> Result<Option<Intercept>, Error> {
        if self.is_local() {
            return Ok(None);
        }
        let proxy = Matcher::from_env().intercept(&self.0);
        if proxy.as_ref().is_some_and(|proxy| proxy.uri().scheme_str() != Some("http")) {
            let variable = if self.is_https() { "HTTPS_PROXY" } else { "HTTP_PROXY" };
            return Err(format!("{variable} or ALL_PROXY must be an http:// URL").into());
        }
        Ok(proxy)
    }

    async fn connect(&self, proxy: Option<&Intercept>) -> Result<Box<dyn Stream>, Error> {
        let mut direct = HttpConnector::new();
        direct.enforce_http(false);
        let socket = match proxy {
            None => direct.call(self.0.clone()).await?,
            Some(proxy) if !self.is_https() => {
                let opened = direct.call(proxy.uri().clone()).await;
                opened.map_err(|error| format!("HTTP_PROXY: {}", error_chain(&error)))?
            }
            Some(proxy) => {
                let mut tunnel = Tunnel::new(proxy.uri().clone(), direct);
                if let Some(login) = proxy.basic_auth() {
                    tunnel = tunnel.with_auth(login.clone());
                }
                let opened = tunnel.call(self.0.clone()).await;
                opened.map_err(|error| format!("HTTPS_PROXY: {}", error_chain(&error)))?
            }
        };
        if !self.is_https() {
            return Ok(Box::new(socket.into_inner()));
        }
        let config = Trust::load(None)?.into_client_config();
        let tls = TlsConnector::from(Arc::new(config));
        let name = self.host().to_owned();
        Ok(Box::new(tls.connect(name.try_into()?, socket.into_inner()).await?))
    }
}

async fn within<T>(patience: Duration, work: impl Future<Output = T>) -> Result<T, Error> {
    let seconds = patience.as_secs();
    let silent = |_| format!("nothing arrived for {seconds} s (--request-timeout)").into();
    timeout(patience, work).await.map_err(silent)
}

/// Leaves out the query, which may grant access.
impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = self.0.scheme_str().unwrap_or_default();
        write!(f, "{scheme}://{}{}", self.authority(), self.0.path())
    }
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let done = ByteSize(self.done_bytes);
        let Some(total) = self.total_bytes else { return done.fmt(f) };
        write!(f, "{} {done} of {}", progress_bar(self.done_bytes, total), ByteSize(total))
    }
}

#[cfg(test)]
mod tests;
