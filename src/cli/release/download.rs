//! Downloads a file over HTTPS, with the host's trusted roots and `HTTPS_PROXY`.

use http_body_util::{BodyExt, Empty};
use hyper::body::{Bytes, Incoming};
use hyper::header::{HOST, LOCATION, USER_AGENT};
use hyper::{Request, Response, StatusCode, Uri};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::TokioIo;
use jaco_https::Trust;
use jaco_kit::error_chain;
use jaco_model::{ErrorCode, Fault};
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tower_service::Service;

const REDIRECTS_MAX: usize = 10;

type Error = Box<dyn std::error::Error + Send + Sync>;

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// An `https` URL, or an `http` one on this machine.
#[derive(Clone, Debug)]
pub struct Url(Uri);

impl Url {
    pub(super) fn parse(text: &str) -> Result<Url, Fault> {
        // The text is not repeated, because it may have a password or a signed query.
        let invalid = |why| Fault::new(ErrorCode::Usage, format!("--url: {why}"));
        let url = Url(text.parse().map_err(|_| invalid("this is not a URL"))?);
        let is_local = url.host() == "localhost"
            || url.host().parse().is_ok_and(|address: IpAddr| address.is_loopback());
        match url.0.scheme_str() {
            _ if url.authority().contains('@') => {
                Err(invalid("a login is not supported; download the files, and use --file"))
            }
            Some("https") => Ok(url),
            Some("http") if is_local => Ok(url),
            _ => Err(invalid("expected https://")),
        }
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

    fn authority(&self) -> &str {
        self.0.authority().map_or("", |authority| authority.as_str())
    }

    fn host(&self) -> &str {
        self.0.host().unwrap_or_default().trim_matches(['[', ']'])
    }

    /// Returns the file, but stops reading once it has `enough` bytes. `patience` limits the wait
    /// for a response, and for each part of it.
    pub(super) fn get(&self, enough: u64, patience: Duration) -> Result<Vec<u8>, Fault> {
        let failed = |why: String| {
            Fault::new(ErrorCode::Unreachable, format!("cannot download {self}: {why}"))
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| failed(error.to_string()))?;
        let bytes = runtime.block_on(self.download(enough, patience));
        // A drop would wait for a name lookup that has timed out.
        runtime.shutdown_background();
        bytes.map_err(|error| failed(error_chain(&*error)))
    }

    async fn download(&self, enough: u64, patience: Duration) -> Result<Vec<u8>, Error> {
        let silent = |_| format!("nothing arrived for {} s", patience.as_secs());
        let mut url = self.clone();
        for _ in 0..=REDIRECTS_MAX {
            let response = timeout(patience, url.request()).await.map_err(silent)??;
            let status = response.status();
            if status.is_redirection()
                && let Some(location) = response.headers().get(LOCATION)
            {
                url = url.join(location.to_str()?).ok_or("it redirects to no https:// URL")?;
                continue;
            }
            if status != StatusCode::OK {
                return Err(format!("the server answers {status}").into());
            }
            let mut body = response.into_body();
            let mut bytes = Vec::new();
            while (bytes.len() as u64) < enough
                && let Some(frame) = timeout(patience, body.frame()).await.map_err(silent)?
            {
                bytes.extend_from_slice(&frame?.into_data().unwrap_or_default());
            }
            return Ok(bytes);
        }
        Err("there are too many redirects".into())
    }

    async fn request(&self) -> Result<Response<Incoming>, Error> {
        let stream = TokioIo::new(self.connect().await?);
        let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
        let request = Request::get(self.0.path_and_query().map_or("/", |path| path.as_str()))
            .header(HOST, self.authority())
            .header(USER_AGENT, concat!("jaco/", env!("CARGO_PKG_VERSION")));
        tokio::spawn(connection);
        Ok(sender.send_request(request.body(Empty::<Bytes>::new())?).await?)
    }

    async fn connect(&self) -> Result<Box<dyn Stream>, Error> {
        let mut direct = HttpConnector::new();
        direct.enforce_http(false);
        if !self.is_https() {
            return Ok(Box::new(direct.call(self.0.clone()).await?.into_inner()));
        }
        let socket = match Matcher::from_env().intercept(&self.0) {
            None => direct.call(self.0.clone()).await?,
            Some(proxy) if proxy.uri().scheme_str() != Some("http") => {
                return Err("HTTPS_PROXY must be an http:// URL".into());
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
        let config = Trust::load(None)?.into_client_config();
        let tls = TlsConnector::from(Arc::new(config));
        let name = self.host().to_owned();
        Ok(Box::new(tls.connect(name.try_into()?, socket.into_inner()).await?))
    }
}

/// Leaves out the query, which may grant access.
impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = self.0.scheme_str().unwrap_or_default();
        write!(f, "{scheme}://{}{}", self.authority(), self.0.path())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_machine_is_trusted_without_tls() {
        for good in ["https://example.com/a", "http://127.0.0.1:80/a", "http://[::1]/a"] {
            assert_eq!(Url::parse(&format!("{good}?key=hunter2")).unwrap().to_string(), good);
        }
        for bad in ["http://example.com/a", "ftp://a/a", "/a", "a b", "https://me:hunter2@a/a"] {
            assert!(!Url::parse(bad).unwrap_err().message.contains("hunter2"), "{bad}");
        }
    }

    #[test]
    fn references_are_resolved_and_never_leave_tls() {
        let base = Url::parse("https://example.com/v1/a.tar.gz?key=1").unwrap();
        let join = |reference| base.join(reference).map(|url| url.0.to_string());
        assert_eq!(base.file_name(), "a.tar.gz");
        assert_eq!(join("SUMS").unwrap(), "https://example.com/v1/SUMS");
        assert_eq!(join("/b?c").unwrap(), "https://example.com/b?c");
        assert_eq!(join("//example.org/b").unwrap(), "https://example.org/b");
        assert_eq!(join("https://example.org/b").unwrap(), "https://example.org/b");
        assert_eq!(join("http://127.0.0.1/b"), None);
    }
}
