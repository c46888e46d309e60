//! Configurations of `rustls` for each kind of connection.

use std::sync::Arc;

use jaco_kit::PolicyVerifier;
use jaco_model::NodeId;
use rustls::client::Resumption;
use rustls::server::NoServerSessionStorage;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, ServerConfig};

use crate::error::Error;
use crate::tls::identity::{Identity, provider};
use crate::tls::member_verifier::MemberVerifier;
use crate::tls::roster::Roster;

/// ALPN identifier of the peer protocol.
pub const PEER_ALPN: &[u8] = b"jaco-peer/1";

/// Server configuration of the peer port: TLS 1.3, and the client must present a member's
/// certificate.
///
/// # Errors
/// If `rustls` rejects the protocol versions, which does not depend on the arguments.
pub fn peer_server_config(
    identity: &Identity,
    roster: &Roster,
) -> Result<Arc<ServerConfig>, Error> {
    let policy =
        MemberVerifier { identity: identity.clone(), roster: roster.clone(), dialled: None };
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(Error::Tls)?
        .with_client_cert_verifier(Arc::new(PolicyVerifier::new(policy, &provider())))
        .with_cert_resolver(identity.leaf_resolver());
    config.alpn_protocols = vec![PEER_ALPN.to_vec()];
    // A resumed session presents no certificate, so it would skip the roster check.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

/// Client configuration of the peer port that accepts only the certificate of `node`.
///
/// # Errors
/// As [`peer_server_config`].
pub fn peer_client_config(
    identity: &Identity,
    roster: &Roster,
    node: &NodeId,
) -> Result<Arc<ClientConfig>, Error> {
    let dialled = Some(node.clone());
    let policy = MemberVerifier { identity: identity.clone(), roster: roster.clone(), dialled };
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(Error::Tls)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(PolicyVerifier::new(policy, &provider())))
        .with_client_cert_resolver(identity.leaf_resolver());
    config.alpn_protocols = vec![PEER_ALPN.to_vec()];
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}

/// Server configuration of the join API, without client authentication. The chain includes the root
/// certificate, because joining nodes have only its digest.
///
/// # Errors
/// As [`peer_server_config`].
pub fn api_server_config(identity: &Identity) -> Result<Arc<ServerConfig>, Error> {
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13, &TLS12])
        .map_err(Error::Tls)?
        .with_no_client_auth()
        .with_cert_resolver(identity.chain_resolver());
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}
