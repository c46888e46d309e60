//! Tests that a handshake takes one round trip, and so has no `HelloRetryRequest`.

use std::sync::Arc;

use jaco_peers::pki::dns_name;
use jaco_peers::tls::{Roster, api_server_config, peer_client_config, peer_server_config};
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::kx_group::{SECP384R1, X25519};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, HandshakeKind, RootCertStore, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::support::{Ca, Files, Node, cluster_id, node_id};

async fn handshake(client: Arc<ClientConfig>, server: Arc<ServerConfig>) -> HandshakeKind {
    let (near, far) = tokio::io::duplex(64 << 10);
    let name = ServerName::try_from(dns_name(&cluster_id())).unwrap();
    let (connected, _) = tokio::join!(
        TlsConnector::from(client).connect(name, near),
        TlsAcceptor::from(server).accept(far)
    );
    connected.unwrap().get_ref().1.handshake_kind().unwrap()
}

fn client_with(provider: CryptoProvider, files: &Files) -> Arc<ClientConfig> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(files.root.as_bytes()).unwrap()).unwrap();
    let builder = ClientConfig::builder_with_provider(Arc::new(provider));
    let builder = builder.with_safe_default_protocol_versions().unwrap();
    Arc::new(builder.with_root_certificates(roots).with_no_client_auth())
}

/// Like the command line and the peers of release 0.9.0, it offers P-384 and sends a key share for X25519.
fn usual_client(files: &Files) -> Arc<ClientConfig> {
    client_with(jaco_kit::crypto_provider(), files)
}

/// As the servers of release 0.9.0 are.
fn server_with_p384(files: &Files) -> Arc<ServerConfig> {
    let chain = vec![CertificateDer::from_pem_slice(files.certificate.as_bytes()).unwrap()];
    let key = PrivateKeyDer::from_pem_slice(files.key.as_bytes()).unwrap();
    let builder = ServerConfig::builder_with_provider(Arc::new(jaco_kit::crypto_provider()));
    let builder = builder.with_safe_default_protocol_versions().unwrap();
    Arc::new(builder.with_no_client_auth().with_single_cert(chain, key).unwrap())
}

#[tokio::test]
async fn a_server_with_p384_asks_for_another_key_share() {
    let files = Ca::new().issue(1);
    let kind = handshake(usual_client(&files), server_with_p384(&files)).await;
    assert_eq!(kind, HandshakeKind::FullWithHelloRetryRequest);
}

#[tokio::test]
async fn our_servers_and_peers_need_no_second_key_share() {
    let ca = Ca::new();
    let files = ca.issue(1);
    let other = ca.issue(2);
    let identity = files.identity();
    let nodes = [Node::start(1, files.clone()), Node::start(2, other.clone())];
    let roster = Roster::new(nodes.iter().map(Node::entry).collect());
    let peer = peer_client_config(&other.identity(), &roster, &node_id(1)).unwrap();
    let peer_port = peer_server_config(&identity, &roster).unwrap();
    for (name, client, server) in [
        ("the API", usual_client(&files), api_server_config(&identity).unwrap()),
        ("an older peer dials", usual_client(&files), peer_port.clone()),
        ("an older peer is dialled", peer.clone(), server_with_p384(&files)),
        ("two peers", peer, peer_port),
    ] {
        assert_eq!(handshake(client, server).await, HandshakeKind::Full, "{name}");
    }
}

#[tokio::test]
async fn a_client_that_prefers_p384_still_connects() {
    let files = Ca::new().issue(1);
    let provider =
        CryptoProvider { kx_groups: vec![SECP384R1, X25519], ..jaco_kit::crypto_provider() };
    let server = api_server_config(&files.identity()).unwrap();
    let kind = handshake(client_with(provider, &files), server).await;
    assert_eq!(kind, HandshakeKind::FullWithHelloRetryRequest);
}
