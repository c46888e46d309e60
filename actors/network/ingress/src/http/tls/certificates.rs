//! Selects the server certificate by SNI; certificates can be replaced while serving.
//!
//! A client without SNI gets the default certificate: the currently valid one whose domain sorts
//! first.

use super::session_tickets::Ticketer;
use arc_swap::ArcSwap;
use jaco_ingress_core::{NameIndex, Named, ServedCertificate, Table, VirtualHost};
use jaco_kit::Clock;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use std::sync::Arc;

/// The parsed certificate of a virtual host.
#[derive(Clone, Debug)]
struct Loaded {
    vhost: Arc<VirtualHost>,
    /// The previous certificate if the new one failed to load.
    served: Arc<ServedCertificate>,
    key: Arc<CertifiedKey>,
}

impl Named for Loaded {
    fn name(&self) -> &str {
        &self.vhost.domain
    }
}

/// The rustls certificate resolver.
#[derive(Debug)]
pub(crate) struct CertificateResolver {
    loaded: ArcSwap<NameIndex<Loaded>>,
    clock: Clock,
}

impl CertificateResolver {
    pub(crate) fn new(clock: Clock) -> CertificateResolver {
        CertificateResolver { loaded: ArcSwap::default(), clock }
    }

    /// Loads the certificates of a table, parsing only those that changed.
    pub(crate) fn load(&self, table: &Table) {
        let before = self.loaded.load();
        let mut now: Vec<Loaded> = Vec::new();
        for vhost in &table.virtual_hosts {
            let Some(served) = &vhost.certificate else { continue };
            let old = before.get(&vhost.domain);
            let vhost = vhost.clone();
            let served = served.clone();
            // A new host may share a wildcard certificate with the host before it.
            let same = old.or(now.last()).filter(|old| old.served == served);
            let key = match same {
                Some(same) => same.key.clone(),
                None => match parse(&served) {
                    Ok(key) => Arc::new(key),
                    Err(error) => {
                        tracing::error!(domain = vhost.domain, %error, "cannot load a certificate");
                        now.extend(old.map(|old| Loaded { vhost, ..old.clone() }));
                        continue;
                    }
                },
            };
            now.push(Loaded { vhost, served, key });
        }
        self.loaded.store(Arc::new(now.into_iter().collect()));
    }

    /// Returns the certificate for a server name.
    pub(crate) fn find(&self, name: &str) -> Option<Arc<CertifiedKey>> {
        self.loaded.load().host(&name.to_ascii_lowercase()).map(|loaded| loaded.key.clone())
    }

    /// The domain of the default certificate.
    pub(crate) fn default_domain(&self) -> Option<Box<str>> {
        self.first_valid(|loaded| loaded.vhost.domain.as_str().into())
    }

    fn first_valid<T>(&self, part: impl Fn(&Loaded) -> T) -> Option<T> {
        let now = i64::try_from(self.clock.wall().0 / 1_000).unwrap_or(i64::MAX);
        self.loaded.load().iter().find(|loaded| is_valid_at(&loaded.key, now)).map(part)
    }

    /// Returns true if a certificate is loaded for exactly this domain.
    pub(crate) fn has(&self, domain: &str) -> bool {
        self.loaded.load().get(domain).is_some()
    }

    /// Builds the TLS server configuration around this resolver.
    pub(crate) fn server(
        self: &Arc<Self>,
        tickets: &Arc<Ticketer>,
    ) -> Result<Arc<rustls::ServerConfig>, rustls::Error> {
        let provider = jaco_kit::server_crypto_provider();
        let mut config = rustls::ServerConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_cert_resolver(self.clone());
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        config.ticketer = tickets.clone();
        Ok(Arc::new(config))
    }
}

impl ResolvesServerCert for CertificateResolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        match hello.server_name() {
            Some(name) => self.find(name),
            None => self.first_valid(|loaded| loaded.key.clone()),
        }
    }
}

/// Returns true if the leaf is valid at `now` (Unix seconds). It is parsed on every call, because
/// few clients omit SNI.
fn is_valid_at(key: &CertifiedKey, now: i64) -> bool {
    let leaf = key.cert.first().map(|leaf| x509_parser::parse_x509_certificate(leaf));
    let Some(Ok((_, leaf))) = leaf else { return false };
    let validity = leaf.validity();
    (validity.not_before.timestamp()..=validity.not_after.timestamp()).contains(&now)
}

fn parse(served: &ServedCertificate) -> Result<CertifiedKey, String> {
    let chain: Vec<_> = CertificateDer::pem_slice_iter(served.chain_pem.as_bytes())
        .collect::<Result<_, _>>()
        .map_err(|error| format!("chain: {error}"))?;
    if chain.is_empty() {
        return Err("chain: holds no certificate".to_owned());
    }
    let key = PrivateKeyDer::from_pem_slice(served.key_pem.as_bytes())
        .map_err(|error| format!("key: {error}"))?;
    let key = rustls::crypto::ring::sign::any_supported_type(&key)
        .map_err(|error| format!("key: {error}"))?;
    let certified = CertifiedKey::new(chain, key);
    match certified.keys_match() {
        Ok(()) | Err(rustls::Error::InconsistentKeys(rustls::InconsistentKeys::Unknown)) => {
            Ok(certified)
        }
        Err(error) => Err(error.to_string()),
    }
}
