//! Builds clients. That reads root certificates from the disk, so it blocks.

use crate::proxy::Connector;
use crate::trust::{Trust, trusting_nothing};
use crate::upload::Upload;
use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::{Request, Response, Uri};
use hyper_rustls::builderstates::WantsProtocols1;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::{Client, Error, ResponseFuture};
use hyper_util::rt::TokioExecutor;
use std::path::Path;
use std::time::Duration;

/// The `User-Agent` value, which CAs require (RFC 8555 §6.1).
pub const CLIENT_NAME: &str = concat!("jaco/", env!("CARGO_PKG_VERSION"));

/// A pool of connections. It is not generic, because each copy of hyper's client takes 150 KB.
#[derive(Clone, Debug)]
pub struct HttpsClient(Client<HttpsConnector<Connector>, Upload>);

impl HttpsClient {
    fn new(connector: HttpsConnector<Connector>) -> HttpsClient {
        HttpsClient(Client::builder(TokioExecutor::new()).build(connector))
    }

    pub fn request(&self, request: Request<Full<Bytes>>) -> ResponseFuture {
        self.0.request(request.map(Upload::new))
    }

    /// Sends a request at any speed. Returns `None` once the server has for `limit` neither taken
    /// more of the body nor begun its response.
    pub async fn request_unless_silent(
        &self,
        request: Request<Full<Bytes>>,
        limit: Duration,
    ) -> Option<Result<Response<Incoming>, Error>> {
        let request = request.map(Upload::new);
        let progress = request.body().progress.clone();
        let silence =
            async { while tokio::time::timeout(limit, progress.notified()).await.is_ok() {} };
        tokio::select! {
            biased;
            response = self.0.request(request) => Some(response),
            () = silence => None,
        }
    }
}

/// Builds an HTTPS-only client that trusts only `roots`, or the host's trust store if `None`.
pub fn client(roots: Option<&Path>) -> Result<HttpsClient, String> {
    Trust::load(roots).map(client_with)
}

/// Like [`client`], with certificates that are already read.
pub fn client_with(trust: Trust) -> HttpsClient {
    let builder = https_only(trust).enable_http1().enable_http2();
    HttpsClient::new(builder.wrap_connector(Connector::from_env()))
}

/// Like [`client`], but speaks plain HTTP if `url` does. That needs no trust store on the host.
pub fn client_for(
    url: &Uri,
    trust: impl FnOnce() -> Result<Trust, String>,
) -> Result<HttpsClient, String> {
    if is_plain(url) { transfer_client_for(url) } else { trust().map(client_with) }
}

/// Builds a client for large bodies, with the host's trust store. It speaks only HTTP/1.1, where
/// a request that is given up closes its connection. HTTP/2 would repeat it on the dead one.
pub fn transfer_client_for(url: &Uri) -> Result<HttpsClient, String> {
    let builder = if is_plain(url) {
        HttpsConnectorBuilder::new().with_tls_config(trusting_nothing()).https_or_http()
    } else {
        https_only(Trust::load(None)?)
    };
    Ok(HttpsClient::new(builder.enable_http1().wrap_connector(Connector::from_env())))
}

fn https_only(trust: Trust) -> HttpsConnectorBuilder<WantsProtocols1> {
    HttpsConnectorBuilder::new().with_tls_config(trust.into_client_config()).https_only()
}

fn is_plain(url: &Uri) -> bool {
    url.scheme_str() == Some("http")
}
