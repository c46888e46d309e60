//! The provider of rustls, the verifier behind all custom certificate checks, and
//! TLS to self-signed replicas.
//!
//! A policy decides only whether a certificate chain is acceptable. [`PolicyVerifier`] always
//! verifies the handshake signature, so no policy can omit the proof that the peer has the key.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms, ring};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    ClientConfig, DigitallySignedStruct, DistinguishedName, Error, NamedGroup, SignatureScheme,
};
use std::fmt::Debug;
use std::sync::Arc;

/// Returns the cryptography for all of JACO's TLS.
#[expect(deprecated, reason = "ring has no post-quantum key exchange; see docs/dependencies.md")]
pub fn crypto_provider() -> CryptoProvider {
    use ring::kx_group::{SECP256R1, SECP384R1, X25519};
    // A client sends a key share only for its first group. The default is P-384, which is slow, and
    // costs a further round trip with a server that lacks it, such as JACO's own proxy.
    CryptoProvider { kx_groups: vec![X25519, SECP256R1, SECP384R1], ..ring::default_provider() }
}

/// Like [`crypto_provider`], without P-384, for JACO's own servers.
///
/// A rustls server picks P-384 whenever both sides have it, whatever the order of its groups. Clients
/// send no key share for it at first, so each handshake would need a `HelloRetryRequest`.
pub fn server_crypto_provider() -> CryptoProvider {
    let mut provider = crypto_provider();
    provider.kx_groups.retain(|group| group.name() != NamedGroup::secp384r1);
    provider
}

/// Decides which server certificates a client accepts.
pub trait ServerCertPolicy: Debug + Send + Sync {
    /// Same contract as [`ServerCertVerifier::verify_server_cert`].
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error>;
}

/// Decides which client certificates a server accepts. A client without one is always rejected.
pub trait ClientCertPolicy: Debug + Send + Sync {
    /// Same contract as [`ClientCertVerifier::verify_client_cert`].
    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error>;
}

/// A rustls verifier that checks the chain with a policy and the handshake signature with webpki.
#[derive(Debug)]
pub struct PolicyVerifier<P> {
    policy: P,
    algorithms: WebPkiSupportedAlgorithms,
}

impl<P> PolicyVerifier<P> {
    /// Creates a verifier that accepts the signature algorithms of `provider`.
    pub fn new(policy: P, provider: &CryptoProvider) -> PolicyVerifier<P> {
        PolicyVerifier { policy, algorithms: provider.signature_verification_algorithms }
    }
}

/// The methods that the client and server verifier traits of rustls both declare.
macro_rules! signature_methods {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            crypto::verify_tls12_signature(message, certificate, signed, &self.algorithms)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            crypto::verify_tls13_signature(message, certificate, signed, &self.algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.algorithms.supported_schemes()
        }
    };
}

impl<P: ServerCertPolicy> ServerCertVerifier for PolicyVerifier<P> {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.policy.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now)
    }

    signature_methods!();
}

impl<P: ClientCertPolicy> ClientCertVerifier for PolicyVerifier<P> {
    fn client_auth_mandatory(&self) -> bool {
        true
    }

    /// Sends no hints: a node has only one certificate, and a policy's roots may change.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.policy.verify_client_cert(end_entity, intermediates, now)
    }

    signature_methods!();
}

/// Returns a client configuration that accepts any server certificate, for self-signed replicas on
/// the cluster network. It does not protect against impersonation of the replica.
///
/// # Errors
/// If the crypto provider supports none of the default TLS versions.
pub fn unverified_tls() -> Result<ClientConfig, Error> {
    let provider = Arc::new(crypto_provider());
    let verifier = Arc::new(PolicyVerifier::new(NoCertificateVerification, &provider));
    let builder = ClientConfig::builder_with_provider(provider);
    let builder = builder.with_safe_default_protocol_versions()?.dangerous();
    Ok(builder.with_custom_certificate_verifier(verifier).with_no_client_auth())
}

#[derive(Debug)]
struct NoCertificateVerification;

impl ServerCertPolicy for NoCertificateVerification {
    fn verify_server_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }
}
