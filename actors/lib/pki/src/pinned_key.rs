//! Verifies a server by its listed key alone, whoever has issued its certificate.

use std::sync::Arc;

use jaco_kit::ServerCertPolicy;
use rustls::client::danger::ServerCertVerified;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, Error};

use crate::encoding::sha256;
use crate::pinned_ca::api_client_config;

/// Client configuration for the API port of the member with this key, as in [`crate::PeerId::key`].
///
/// # Errors
/// If `rustls` rejects the protocol version, which does not depend on the argument.
pub fn member_client_config(key: &str) -> Result<Arc<ClientConfig>, crate::Error> {
    api_client_config(PinnedKey(key.to_owned()))
}

/// Returns true if a certificate has this key, as in [`crate::PeerId::key`].
///
/// It uses the parser that verifies the handshake's signature. Nobody has vouched for the
/// certificate, so another parser might be led to another key.
pub fn has_key(certificate: &CertificateDer<'_>, key: &str) -> bool {
    let Ok(parsed) = ParsedCertificate::try_from(certificate) else { return false };
    hex::encode(sha256(&parsed.subject_public_key_info())) == key
}

#[derive(Debug)]
struct PinnedKey(String);

impl ServerCertPolicy for PinnedKey {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if has_key(end_entity, &self.0) {
            Ok(ServerCertVerified::assertion())
        } else {
            Err(CertificateError::ApplicationVerificationFailure.into())
        }
    }
}
