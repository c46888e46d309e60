//! Builds clients. That reads root certificates from the disk, so it blocks.

use crate::proxy::Connector;
use bytes::Bytes;
use http_body_util::Full;
use hyper::{Request, Uri};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::{Client, ResponseFuture};
use hyper_util::rt::TokioExecutor;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use std::path::Path;
use std::sync::Arc;

/// The `User-Agent` value, which CAs require (RFC 8555 §6.1).
pub const CLIENT_NAME: &str = concat!("jaco/", env!("CARGO_PKG_VERSION"));

/// A pool of connections. It is not generic, because each copy of hyper's client takes 150 KB.
#[derive(Clone, Debug)]
pub struct HttpsClient(Client<HttpsConnector<Connector>, Full<Bytes>>);

impl HttpsClient {
    fn new(connector: HttpsConnector<Connector>) -> HttpsClient {
        HttpsClient(Client::builder(TokioExecutor::new()).build(connector))
    }

    pub fn request(&self, request: Request<Full<Bytes>>) -> ResponseFuture {
        self.0.request(request)
    }
}

/// Builds an HTTPS-only client that trusts only `roots`, or the host's trust store if `None`.
pub fn client(roots: Option<&Path>) -> Result<HttpsClient, String> {
    tls_connector(roots).map(HttpsClient::new)
}

/// Like [`client`], but speaks plain HTTP if `url` does. That needs no trust store on the host.
pub fn client_for(url: &Uri, roots: Option<&Path>) -> Result<HttpsClient, String> {
    if url.scheme_str() != Some("http") {
        return client(roots);
    }
    let builder = HttpsConnectorBuilder::new().with_tls_config(trusting(RootCertStore::empty())?);
    Ok(HttpsClient::new(
        builder.https_or_http().enable_http1().wrap_connector(Connector::from_env()),
    ))
}

fn tls_connector(roots: Option<&Path>) -> Result<HttpsConnector<Connector>, String> {
    let builder = match roots {
        None => HttpsConnectorBuilder::new()
            .with_provider_and_platform_verifier(Arc::new(rustls::crypto::ring::default_provider()))
            .map_err(|error| format!("the host's trusted roots cannot be read: {error}"))?,
        Some(path) => HttpsConnectorBuilder::new().with_tls_config(trusting(read_roots(path)?)?),
    };
    Ok(builder.https_only().enable_http1().enable_http2().wrap_connector(Connector::from_env()))
}

fn trusting(roots: RootCertStore) -> Result<ClientConfig, String> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?;
    Ok(builder.with_root_certificates(roots).with_no_client_auth())
}

fn read_roots(path: &Path) -> Result<RootCertStore, String> {
    let shown = path.display();
    let mut roots = RootCertStore::empty();
    let certificates = CertificateDer::pem_file_iter(path)
        .map_err(|error| format!("root certificates {shown} cannot be read: {error}"))?;
    for certificate in certificates {
        let certificate = certificate.map_err(|error| format!("{shown}: {error}"))?;
        roots.add(certificate).map_err(|error| format!("{shown}: {error}"))?;
    }
    if roots.is_empty() { Err(format!("there is no certificate in {shown}")) } else { Ok(roots) }
}
