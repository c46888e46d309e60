//! The collector's address and headers, and one request to it.

use bytes::Bytes;
use http_body_util::Full;
use hyper::client::conn::http1;
use hyper::header::{CONTENT_TYPE, HOST, HeaderMap, HeaderName, HeaderValue, USER_AGENT};
use hyper::{Request, StatusCode, Uri};
use hyper_rustls::HttpsConnectorBuilder;
use jaco_https::{PublicProxyConnector, Trust, trusting_nothing};
use percent_encoding::percent_decode_str;
use rustls::ClientConfig;
use std::sync::OnceLock;
use std::time::Duration;
use tower_service::Service;

/// Time limit of one request, as in the OpenTelemetry specification.
const TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) const TRACES_PATH: &str = "/v1/traces";
pub(crate) const METRICS_PATH: &str = "/v1/metrics";

type Cause = Box<dyn std::error::Error + Send + Sync>;

/// A failure to export. No message quotes the endpoint or a header, which may hold a key.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(
        "JACO_OTLP_ENDPOINT (otlp.endpoint) must be a URL such as http://collector.example.com:4318, \
         without a query or a user; credentials belong in OTEL_EXPORTER_OTLP_HEADERS"
    )]
    Endpoint,
    #[error("entry {0} of OTEL_EXPORTER_OTLP_HEADERS is not a header of the form name=value")]
    Header(usize),
    #[error("cannot start the exporter")]
    Start(#[source] std::io::Error),
    #[error("the request failed")]
    Transport(#[source] Cause),
    #[error("no response within {} s", TIMEOUT.as_secs())]
    Timeout,
    #[error("the response has status {0}")]
    Status(StatusCode),
}

impl Error {
    /// Returns true if OTLP asks to send the same data again.
    pub(crate) fn is_retryable(&self) -> bool {
        match self {
            Error::Status(status) => matches!(status.as_u16(), 429 | 502..=504),
            _ => true,
        }
    }
}

/// A receiver of OTLP over HTTP.
#[derive(Debug)]
pub struct Collector {
    uri: Uri,
    headers: HeaderMap,
    tls: OnceLock<ClientConfig>,
}

impl Collector {
    /// Returns the collector at `endpoint`, with the headers of `OTEL_EXPORTER_OTLP_HEADERS`.
    ///
    /// # Errors
    /// Fails if either is malformed.
    pub fn at(endpoint: &str) -> Result<Collector, Error> {
        Collector::new(endpoint, &std::env::var("OTEL_EXPORTER_OTLP_HEADERS").unwrap_or_default())
    }

    pub(crate) fn new(endpoint: &str, entries: &str) -> Result<Collector, Error> {
        let scheme = if endpoint.contains("://") { "" } else { "http://" };
        let uri: Uri = [scheme, endpoint].concat().parse().map_err(|_| Error::Endpoint)?;
        let is_http = matches!(uri.scheme_str(), Some("http" | "https"));
        if !is_http || uri.query().is_some() {
            return Err(Error::Endpoint);
        }
        let host = uri.authority().filter(|host| !host.as_str().contains('@'));
        let host = host.ok_or(Error::Endpoint)?;
        let mut headers = HeaderMap::new();
        headers.insert(HOST, HeaderValue::from_str(host.as_str()).map_err(|_| Error::Endpoint)?);
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-protobuf"));
        headers.insert(USER_AGENT, HeaderValue::from_static("jaco"));
        for (index, entry) in entries.split(',').enumerate() {
            if !entry.trim().is_empty() {
                let (name, value) = parse_header(entry).ok_or(Error::Header(index + 1))?;
                headers.insert(name, value);
            }
        }
        Ok(Collector { uri, headers, tls: OnceLock::new() })
    }

    /// Returns the host and port, for logs.
    pub fn address(&self) -> &str {
        self.uri.authority().map_or("", |authority| authority.as_str())
    }

    /// Sends a message on a connection of its own. No task outlives the call and keeps the body.
    pub(crate) async fn post(&self, path: &str, body: Bytes) -> Result<(), Error> {
        let status = tokio::time::timeout(TIMEOUT, self.exchange(path, body)).await;
        match status.map_err(|_| Error::Timeout)?.map_err(Error::Transport)? {
            status if status.is_success() => Ok(()),
            status => Err(Error::Status(status)),
        }
    }

    async fn exchange(&self, path: &str, body: Bytes) -> Result<StatusCode, Cause> {
        let builder = HttpsConnectorBuilder::new().with_tls_config(self.tls()?);
        let mut connector =
            builder.https_or_http().enable_http1().wrap_connector(PublicProxyConnector::from_env());
        let stream = connector.call(self.uri.clone()).await?;
        let (mut sender, connection) = http1::handshake(stream).await?;
        let mut request = Request::post(self.target(path)).body(Full::new(body))?;
        *request.headers_mut() = self.headers.clone();
        let drive = async {
            // The request reports the failure of its connection.
            let _ = connection.await;
            std::future::pending().await
        };
        tokio::select! {
            response = sender.send_request(request) => Ok(response?.status()),
            never = drive => never,
        }
    }

    /// Appends a signal's path to the endpoint, which may already end in that of traces.
    fn target(&self, path: &str) -> String {
        [self.uri.path().trim_end_matches('/').trim_end_matches(TRACES_PATH), path].concat()
    }

    /// Reads the host's trusted roots on first use, and only for an HTTPS collector.
    fn tls(&self) -> Result<ClientConfig, String> {
        if let Some(config) = self.tls.get() {
            return Ok(config.clone());
        }
        let config = match self.uri.scheme_str() {
            Some("https") => Trust::load(None)?.into_client_config(),
            _ => trusting_nothing(),
        };
        Ok(self.tls.get_or_init(|| config).clone())
    }
}

fn parse_header(entry: &str) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = entry.split_once('=')?;
    let value: Vec<u8> = percent_decode_str(value.trim()).collect();
    let mut value = HeaderValue::from_bytes(&value).ok()?;
    value.set_sensitive(true);
    Some((name.trim().parse().ok()?, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_path_of_a_signal_follows_the_endpoint() {
        for (endpoint, target) in [
            ("example.com:4318", "/v1/metrics"),
            ("http://[::1]:4318/", "/v1/metrics"),
            ("https://example.com/otlp", "/otlp/v1/metrics"),
            ("https://example.com/otlp/v1/traces", "/otlp/v1/metrics"),
        ] {
            assert_eq!(Collector::new(endpoint, "").unwrap().target(METRICS_PATH), target);
        }
    }

    #[test]
    fn headers_are_decoded_and_never_shown() {
        let collector = Collector::new("example.com", " a = 1 ,Authorization=Basic%20s3cret=,");
        let collector = collector.unwrap();
        assert_eq!(collector.headers["a"], "1");
        assert_eq!(collector.headers["authorization"], "Basic s3cret=");
        assert!(!format!("{collector:?}").contains("s3cret"));
    }

    #[test]
    fn errors_name_the_setting_and_not_its_value() {
        for (endpoint, headers, named) in [
            ("grpc://example.com/s3cret", "", "otlp.endpoint"),
            ("https://anna:s3cret@example.com", "", "otlp.endpoint"),
            ("https://example.com/?key=s3cret", "", "otlp.endpoint"),
            ("s3cret here", "", "otlp.endpoint"),
            ("example.com", "a=1,s3cret", "entry 2"),
            ("example.com", "a=s3cret%0a", "entry 1"),
        ] {
            let error = Collector::new(endpoint, headers).unwrap_err().to_string();
            assert!(error.contains(named) && !error.contains("s3cret"), "{error}");
        }
    }
}
