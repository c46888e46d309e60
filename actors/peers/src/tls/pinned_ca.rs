//! Verifies a server against a cluster CA that is pinned by the digest of its public key.

use std::sync::Arc;

use jaco_kit::ServerCertPolicy;
use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, Error, OtherError, RootCertStore};

use crate::pki::{PeerId, dns_name, spki_digest_of_der};
use crate::tls::identity::server_verifier;

/// The server's chain does not contain the pinned CA.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the server's root has the digest sha256:{got}, expected sha256:{expected}")]
pub struct DigestMismatch {
    /// Hex digest from the join token.
    pub expected: String,
    /// Hex digest of the last certificate in the chain.
    pub got: String,
}

/// Finds the pinned CA in the presented chain and uses it as the only trust anchor.
#[derive(Debug)]
pub(super) struct PinnedCa {
    pub(super) digest: [u8; 32],
}

impl PinnedCa {
    /// Returns the presented certificate whose key has the pinned digest.
    fn find<'c>(
        &self,
        end_entity: &'c CertificateDer<'c>,
        intermediates: &'c [CertificateDer<'c>],
    ) -> Result<&'c CertificateDer<'c>, Error> {
        let mut got = [0; 32];
        for certificate in std::iter::once(end_entity).chain(intermediates) {
            let Ok(digest) = spki_digest_of_der(certificate) else {
                return Err(CertificateError::BadEncoding.into());
            };
            if digest == self.digest {
                return Ok(certificate);
            }
            got = digest;
        }
        let mismatch = DigestMismatch { expected: hex::encode(self.digest), got: hex::encode(got) };
        Err(CertificateError::Other(OtherError(Arc::new(mismatch))).into())
    }
}

impl ServerCertPolicy for PinnedCa {
    /// Ignores the dialled name, because users reach members by arbitrary addresses. Verifies the
    /// server name that all nodes of the cluster share instead.
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let root = self.find(end_entity, intermediates)?;
        let mut roots = RootCertStore::empty();
        roots.add(root.clone().into_owned())?;
        let verifier = server_verifier(Arc::new(roots))
            .map_err(|_| Error::from(CertificateError::UnknownIssuer))?;
        let peer = PeerId::from_der(end_entity)
            .map_err(|_| Error::from(CertificateError::ApplicationVerificationFailure))?;
        let name = ServerName::try_from(dns_name(&peer.cluster_id))
            .map_err(|_| Error::from(CertificateError::NotValidForName))?;
        verifier.verify_server_cert(end_entity, intermediates, &name, ocsp_response, now)
    }
}
