//! The certificate and key of this node, replaceable while connections are open.

use std::fmt;
use std::sync::{Arc, PoisonError, RwLock};

use rustls::client::{ResolvesClientCert, WebPkiServerVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{ClientHello, ResolvesServerCert, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, RootCertStore, SignatureScheme};

use crate::error::Error;
use crate::pki::{self, PeerId, Validity, certificates_from_pem, key_from_pem, validity};

/// The TLS identity of this node. Clones share it, and new connections use the latest certificate.
#[derive(Clone)]
pub struct Identity(Arc<RwLock<Arc<Loaded>>>);

/// A parsed certificate with its key and the chain verifiers for its roots.
pub(super) struct Loaded {
    id: PeerId,
    validity: Validity,
    roots_pem: String,
    /// Presented to peers, which have the root.
    leaf: Arc<CertifiedKey>,
    /// Leaf and root, presented to joining nodes.
    chain: Arc<CertifiedKey>,
    pub(super) servers: Arc<WebPkiServerVerifier>,
    pub(super) clients: Arc<dyn ClientCertVerifier>,
}

impl Identity {
    /// Loads roots, certificate and private key, all in PEM.
    ///
    /// # Errors
    /// If one is malformed, the key does not match, or the certificate is not a node certificate.
    pub fn from_pem(roots: &str, certificate: &str, key: &str) -> Result<Identity, Error> {
        Ok(Identity(Arc::new(RwLock::new(Arc::new(Loaded::new(roots, certificate, key)?)))))
    }

    /// Installs a renewed certificate. Open connections are not affected.
    ///
    /// # Errors
    /// As [`Identity::from_pem`], or if the certificate belongs to another node.
    pub fn replace(&self, roots: &str, certificate: &str, key: &str) -> Result<(), Error> {
        let new = Loaded::new(roots, certificate, key)?;
        let mut current = self.0.write().unwrap_or_else(PoisonError::into_inner);
        let same =
            (&new.id.cluster_id, &new.id.node_id) == (&current.id.cluster_id, &current.id.node_id);
        if !same {
            return Err(pki::Error::Certificate { reason: "it belongs to another node" }.into());
        }
        *current = Arc::new(new);
        Ok(())
    }

    pub fn id(&self) -> PeerId {
        self.loaded().id.clone()
    }

    pub fn validity(&self) -> Validity {
        self.loaded().validity
    }

    /// Returns the certificate of the cluster CA, PEM.
    pub fn roots(&self) -> String {
        self.loaded().roots_pem.clone()
    }

    pub(super) fn loaded(&self) -> Arc<Loaded> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns a resolver that presents only the leaf.
    pub(super) fn leaf_resolver(&self) -> Arc<NodeCertResolver> {
        Arc::new(NodeCertResolver { identity: self.clone(), with_root: false })
    }

    /// Returns a resolver that presents the leaf and the root.
    pub(super) fn chain_resolver(&self) -> Arc<NodeCertResolver> {
        Arc::new(NodeCertResolver { identity: self.clone(), with_root: true })
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Identity").field(&self.loaded().id).finish()
    }
}

/// Resolves the node's current certificate for each new connection.
#[derive(Debug)]
pub(super) struct NodeCertResolver {
    identity: Identity,
    with_root: bool,
}

impl NodeCertResolver {
    fn current(&self) -> Arc<CertifiedKey> {
        let loaded = self.identity.loaded();
        if self.with_root { loaded.chain.clone() } else { loaded.leaf.clone() }
    }
}

impl ResolvesServerCert for NodeCertResolver {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.current())
    }
}

impl ResolvesClientCert for NodeCertResolver {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.current())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

impl Loaded {
    fn new(roots: &str, certificate: &str, key: &str) -> Result<Loaded, Error> {
        let mut store = RootCertStore::empty();
        let roots_pem = roots.to_owned();
        let roots = certificates_from_pem(roots)?;
        for root in &roots {
            store.add(root.clone()).map_err(Error::Tls)?;
        }
        let leaf = certificates_from_pem(certificate)?.swap_remove(0);
        let id = PeerId::from_der(&leaf)?;
        let signing = provider()
            .key_provider
            .load_private_key(key_from_pem(key)?)
            .map_err(|_| pki::Error::Key { reason: "TLS cannot use it" })?;
        let with = |chain: Vec<CertificateDer<'static>>| CertifiedKey::new(chain, signing.clone());
        let alone = with(vec![leaf.clone()]);
        alone
            .keys_match()
            .map_err(|_| pki::Error::Key { reason: "it does not match the certificate" })?;
        let mut chain = vec![leaf];
        chain.extend(roots);
        let store = Arc::new(store);
        Ok(Loaded {
            id,
            validity: validity(certificate)?,
            roots_pem,
            leaf: Arc::new(alone),
            chain: Arc::new(with(chain)),
            servers: WebPkiServerVerifier::builder_with_provider(store.clone(), provider())
                .build()
                .map_err(|_| no_root())?,
            clients: WebPkiClientVerifier::builder_with_provider(store, provider())
                .build()
                .map_err(|_| no_root())?,
        })
    }
}

fn no_root() -> Error {
    Error::Tls(CertificateError::UnknownIssuer.into())
}

/// Returns the crypto provider for all TLS in this crate. Its clients dial only other nodes, so they
/// need no more groups than its servers.
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(jaco_kit::server_crypto_provider())
}
