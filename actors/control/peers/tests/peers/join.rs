//! Tests that the join client sends its secret only to a member of the token's cluster.

use std::assert_matches;
use std::sync::{Arc, Mutex};

use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use jaco_kit::Clock;
use jaco_model::{ClusterId, WallMs};
use jaco_peers::pki::{JoinToken, certificates_from_pem, spki_digest};
use jaco_peers::tls::api_server_config;
use jaco_peers::{JoinError, Pins, join_call};
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use crate::support::{Ca, Files};

fn token(ca: &Ca) -> JoinToken {
    JoinToken::create(spki_digest(&ca.0.cert_pem).unwrap()).unwrap()
}

/// Starts a mock join API that echoes method, path and body.
async fn member(files: &Files) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let acceptor = TlsAcceptor::from(api_server_config(&files.identity()).unwrap());
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let Ok(stream) = acceptor.accept(socket).await else { continue };
            let echo = service_fn(|request: Request<Incoming>| async move {
                let head = format!("{} {} ", request.method(), request.uri());
                let body = request.into_body().collect().await.unwrap().to_bytes();
                let response = [head.as_bytes(), &body].concat();
                let response =
                    Response::builder().status(201).body(Full::new(Bytes::from(response)));
                Ok::<_, !>(response.unwrap())
            });
            let server = hyper::server::conn::http1::Builder::new();
            let _ = server.serve_connection(TokioIo::new(stream), echo).await;
        }
    });
    address
}

/// Starts a man in the middle that terminates TLS and records the plaintext.
async fn recorder(config: Arc<ServerConfig>) -> (String, Arc<Mutex<Vec<u8>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let recorded = Arc::new(Mutex::new(Vec::new()));
    let sink = recorded.clone();
    let acceptor = TlsAcceptor::from(config);
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let Ok(mut stream) = acceptor.accept(socket).await else { continue };
            let mut buffer = [0; 4_096];
            // One read is enough to detect a leak.
            if let Ok(count @ 1..) = stream.read(&mut buffer).await {
                sink.lock().unwrap().extend_from_slice(&buffer[..count]);
            }
        }
    });
    (address, recorded)
}

/// Presents these certificates in this order.
fn chain(certificates: &[&str], key: &str) -> Arc<ServerConfig> {
    let provider = Arc::new(jaco_kit::crypto_provider());
    let chain = certificates.iter().flat_map(|pem| certificates_from_pem(pem).unwrap()).collect();
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
    let config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(chain, key)
        .unwrap();
    Arc::new(config)
}

async fn join(address: &str, token: &JoinToken) -> Result<(u16, Vec<u8>), JoinError> {
    let body = format!("{{\"secret\":\"{}\"}}", token.secret_text());
    join_call(
        address,
        &Pins { ca: token.digest, key: None },
        "/v1/cluster/nodes",
        body.into_bytes(),
    )
    .await
}

#[tokio::test]
async fn a_member_gets_the_secret_and_answers() {
    let ca = Ca::new();
    let address = member(&ca.issue(1)).await;
    let token = token(&ca);
    let (status, body) = join(&address, &token).await.unwrap();
    assert_eq!(status, 201);
    let body = String::from_utf8(body).unwrap();
    let expected = format!("POST /v1/cluster/nodes {{\"secret\":\"{}\"}}", token.secret_text());
    assert_eq!(body, expected);
}

#[tokio::test]
async fn a_server_with_the_pinned_key_may_have_any_issuer() {
    let ca = Ca::new();
    let files = ca.issue(1);
    let pins = Pins { ca: token(&ca).digest, key: Some(files.identity().id().key) };
    let reissued = Ca::new().renew(&files, WallMs(Clock::new().wall().0));
    let (status, _) = join_call(&member(&reissued).await, &pins, "/", Vec::new()).await.unwrap();
    assert_eq!(status, 201);
}

#[tokio::test]
async fn a_server_without_the_pinned_key_gets_no_byte() {
    let ca = Ca::new();
    let files = ca.issue(1);
    let pins = Pins { ca: token(&ca).digest, key: Some(files.identity().id().key) };
    assert!(join_call(&member(&files).await, &pins, "/", Vec::new()).await.is_ok());
    let forger = api_server_config(&ca.forge(&files).identity()).unwrap();
    let (address, recorded) = recorder(forger).await;
    let refused = join_call(&address, &pins, "/", Vec::new()).await;
    assert_matches!(refused, Err(JoinError::Handshake { .. }));
    assert_eq!(recorded.lock().unwrap().len(), 0);
}

#[tokio::test]
async fn a_man_in_the_middle_with_another_root_gets_no_byte() {
    let ca = Ca::new();
    let other = Ca::new();
    let proxy = api_server_config(&other.issue(1).identity()).unwrap();
    let (address, recorded) = recorder(proxy).await;
    let token = token(&ca);
    let refused = join(&address, &token).await;
    let Err(JoinError::CaDigestMismatch(mismatch)) = refused else { panic!("{refused:?}") };
    assert_eq!(mismatch.expected, hex::encode(token.digest));
    let got = hex::encode(spki_digest(&other.0.cert_pem).unwrap());
    assert_eq!(mismatch.got, got);
    assert_eq!(recorded.lock().unwrap().len(), 0);
    // Control: a client that trusts this CA is recorded.
    let trusting = join(&address, &self::token(&other)).await;
    assert!(trusting.is_err());
    assert!(!recorded.lock().unwrap().is_empty());
}

#[tokio::test]
async fn the_true_root_behind_a_false_certificate_gets_no_byte() {
    let ca = Ca::new();
    let other = Ca::new();
    let own = other.issue(1);
    for certificates in [
        vec![own.certificate.as_str(), ca.0.cert_pem.as_str()],
        vec![&own.certificate, &other.0.cert_pem, &ca.0.cert_pem],
        vec![&own.certificate, &ca.0.cert_pem, &other.0.cert_pem],
    ] {
        let (address, recorded) = recorder(chain(&certificates, &own.key)).await;
        let refused = join(&address, &token(&ca)).await;
        assert_matches!(refused, Err(JoinError::Handshake { .. }));
        assert_eq!(recorded.lock().unwrap().len(), 0);
    }
}

#[tokio::test]
async fn only_unexpired_node_certificates_are_trusted() {
    let ca = Ca::new();
    let now = Clock::new().wall().0;
    let expired = ca.issue_at(1, WallMs(now - 91 * 86_400_000));
    let unfit = Files { certificate: client_only(&ca), ..ca.issue(1) };
    for files in [expired, unfit] {
        let key =
            if files.certificate.contains("KEY") { split(&files).1 } else { files.key.to_string() };
        let leaf = split(&files).0;
        let (address, recorded) = recorder(chain(&[&leaf, &ca.0.cert_pem], &key)).await;
        let refused = join(&address, &token(&ca)).await;
        assert_matches!(refused, Err(JoinError::Handshake { .. }));
        assert_eq!(recorded.lock().unwrap().len(), 0);
    }
}

/// Returns a non-node certificate and its key in one PEM text.
fn client_only(ca: &Ca) -> String {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
    let signer = rcgen::KeyPair::from_pem(&ca.0.key_pem).unwrap();
    let issuer = rcgen::Issuer::from_ca_cert_pem(&ca.0.cert_pem, signer).unwrap();
    let params = rcgen::CertificateParams::new(vec!["127.0.0.1".into()]).unwrap();
    params.signed_by(&key, &issuer).unwrap().pem() + &key.serialize_pem()
}

fn split(files: &Files) -> (String, String) {
    let at = files.certificate.find("-----BEGIN PRIVATE").unwrap_or(files.certificate.len());
    let (certificate, key) = files.certificate.split_at(at);
    (certificate.to_owned(), key.to_owned())
}

#[tokio::test]
async fn a_chain_without_the_root_is_a_mismatch() {
    let ca = Ca::new();
    let files = ca.issue(1);
    let (address, recorded) = recorder(chain(&[&files.certificate], &files.key)).await;
    let refused = join(&address, &token(&ca)).await;
    assert_matches!(refused, Err(JoinError::CaDigestMismatch(_)));
    assert_eq!(recorded.lock().unwrap().len(), 0);
}

#[tokio::test]
async fn each_failure_has_its_own_error() {
    let ca = Ca::new();
    // A bound socket that does not listen refuses connections, and keeps its port from others.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = closed.local_addr().unwrap().to_string();
    let refused = join(&address, &token(&ca)).await;
    assert_matches!(refused, Err(JoinError::Connect { .. }));
    let bad =
        join_call(&address, &Pins { ca: token(&ca).digest, key: None }, "no path\n", Vec::new())
            .await;
    assert_matches!(bad, Err(JoinError::Path { .. }));
    // A plain HTTP server.
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            use tokio::io::AsyncWriteExt;
            let mut socket = socket;
            let _ = socket.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await;
        }
    });
    let refused = join(&address, &token(&ca)).await;
    assert_matches!(refused, Err(JoinError::Handshake { .. }));
    let cluster = ClusterId::from("elsewhere");
    drop(ca.issue_for(&cluster, 1, WallMs(Clock::new().wall().0)));
}
