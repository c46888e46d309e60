//! Tests of the certificate profile, CSR validation and join tokens.

#![expect(clippy::unwrap_used, reason = "a test helper fails by panicking")]

use std::assert_matches;
use std::time::Duration;

use jaco_model::{ClusterId, NodeId, WallMs};
use jaco_pki::{
    BadToken, ClusterCa, JoinToken, NODE_LIFETIME, NodeKey, PeerId, certificates_from_pem,
    csr_key_digest, host_names, spki_digest, validity,
};
use proptest::prelude::*;
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

const NOW: WallMs = WallMs(1_790_000_000_123);

fn cluster() -> ClusterId {
    ClusterId::from("3f2b8a52-8c0e-4f27-9d0c-1f2e3d4c5b6a")
}

fn node() -> NodeId {
    NodeId::from("00112233445566778899aabbccddeeff")
}

fn ca() -> ClusterCa {
    ClusterCa::create(&cluster(), NOW).unwrap()
}

fn sign(ca: &ClusterCa, csr: &[u8]) -> Result<String, jaco_pki::Error> {
    let signed = ca.sign_node(csr, &cluster(), &node(), &[], NOW, NODE_LIFETIME)?;
    Ok(signed.cert_pem)
}

/// Checks the fields that every node certificate must have, regardless of the CSR.
fn check_profile(pem: &str, ca: &ClusterCa) {
    let der = certificates_from_pem(pem).unwrap().swap_remove(0);
    let (_, leaf) = X509Certificate::from_der(&der).unwrap();
    let root_der = certificates_from_pem(&ca.cert_pem).unwrap().swap_remove(0);
    let (_, root) = X509Certificate::from_der(&root_der).unwrap();
    leaf.verify_signature(Some(root.public_key())).unwrap();
    assert_eq!(leaf.subject().to_string(), format!("O={}, OU=node", cluster()));
    assert_eq!(leaf.issuer(), root.subject());
    assert!(!leaf.is_ca());
    let names = leaf.subject_alternative_name().unwrap().unwrap().value.general_names.clone();
    let uri = format!("jaco://{}/node/{}", cluster(), node());
    let dns = format!("node.{}.jaco.internal", cluster());
    assert_eq!(names, [GeneralName::URI(&uri), GeneralName::DNSName(&dns)]);
    let usage = leaf.extended_key_usage().unwrap().unwrap().value;
    assert!(usage.server_auth && usage.client_auth && usage.other.is_empty());
    assert!(!(usage.any || usage.code_signing || usage.email_protection || usage.ocsp_signing));
    let held = validity(pem).unwrap();
    assert_eq!(held.not_before, WallMs(NOW.0 / 1_000 * 1_000 - 3_600_000));
    assert_eq!(held.not_after, WallMs(NOW.0 / 1_000 * 1_000 + 90 * 86_400_000));
    let id = PeerId::from_der(&der).unwrap();
    assert_eq!((id.cluster_id, id.node_id, id.serial.len()), (cluster(), node(), 32));
}

#[test]
fn certificates_have_the_profile_and_name_their_node() {
    let ca = ca();
    let key = NodeKey::create().unwrap();
    let signed = ca.sign_node(&key.csr_der, &cluster(), &node(), &[], NOW, NODE_LIFETIME).unwrap();
    check_profile(&signed.cert_pem, &ca);
    assert_eq!(validity(&signed.cert_pem).unwrap().not_after, signed.not_after);
    let der = certificates_from_pem(&signed.cert_pem).unwrap().swap_remove(0);
    assert_eq!(PeerId::from_der(&der).unwrap().serial, signed.serial);
    let again = ca.sign_node(&key.csr_der, &cluster(), &node(), &[], NOW, NODE_LIFETIME).unwrap();
    assert_ne!(again.serial, signed.serial);
}

#[test]
fn a_renewed_certificate_has_the_same_key_and_the_given_names() {
    let ca = ca();
    let first = NodeKey::create().unwrap();
    let again = NodeKey::from_pem(&first.key_pem).unwrap();
    let names = ["192.0.2.1", "2001:db8::1", "node-1"].map(String::from);
    let signed = ca.sign_node(&again.csr_der, &cluster(), &node(), &names, NOW, NODE_LIFETIME);
    let pem = signed.unwrap().cert_pem;
    assert_eq!(host_names(&pem).unwrap(), names.into());
    let id = PeerId::from_der(&certificates_from_pem(&pem).unwrap()[0]).unwrap();
    assert_eq!(id.key, csr_key_digest(&first.csr_der).unwrap());
    assert_eq!(host_names(&sign(&ca, &first.csr_der).unwrap()).unwrap(), [].into());
}

#[test]
fn the_root_is_a_ca_for_ten_years() {
    let ca = ca();
    let der = certificates_from_pem(&ca.cert_pem).unwrap().swap_remove(0);
    let (_, root) = X509Certificate::from_der(&der).unwrap();
    assert!(root.is_ca());
    let held = validity(&ca.cert_pem).unwrap();
    let years = Duration::from_millis(held.not_after.0 - NOW.0).as_secs() / 86_400 / 365;
    assert_eq!(years, 10);
    assert!(held.not_before < NOW);
    assert!(PeerId::from_der(&der).is_err(), "a root has no node identity");
}

#[test]
fn a_stored_root_is_checked() {
    let one = ca();
    let other = ca();
    assert_ne!(spki_digest(&one.cert_pem).unwrap(), spki_digest(&other.cert_pem).unwrap());
    assert!(ClusterCa::from_pem(&one.cert_pem, &one.key_pem).is_ok());
    assert!(ClusterCa::from_pem(&one.cert_pem, &other.key_pem).is_err());
    assert!(ClusterCa::from_pem("", &one.key_pem).is_err());
    assert!(ClusterCa::from_pem(&one.cert_pem, "nonsense").is_err());
    let key = NodeKey::create().unwrap();
    let leaf = sign(&one, &key.csr_der).unwrap();
    assert!(ClusterCa::from_pem(&leaf, &key.key_pem).is_err(), "a node is not a CA");
}

#[test]
fn secrets_are_not_in_debug_output() {
    let token = JoinToken::create([7; 32]).unwrap();
    assert!(!format!("{token:?}").contains(&token.secret_text()));
    assert!(!format!("{:?}", ca()).contains("PRIVATE"));
    assert!(!format!("{:?}", NodeKey::create().unwrap()).contains("PRIVATE"));
}

#[test]
fn names_and_extensions_in_a_csr_are_ignored() {
    let ca = ca();
    let key = KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
    let mut greedy =
        CertificateParams::new(vec!["evil.example".into(), "10.0.0.1".into()]).unwrap();
    greedy.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    greedy.distinguished_name.push(rcgen::DnType::OrganizationName, "another cluster");
    greedy.key_usages = vec![rcgen::KeyUsagePurpose::KeyCertSign];
    greedy.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::Any];
    let csr = greedy.serialize_request(&key).unwrap();
    check_profile(&sign(&ca, csr.der()).unwrap(), &ca);
}

#[test]
fn other_kinds_of_keys_are_rejected() {
    let ca = ca();
    for algorithm in [&rcgen::PKCS_ECDSA_P256_SHA256, &rcgen::PKCS_ECDSA_P384_SHA384] {
        let key = KeyPair::generate_for(algorithm).unwrap();
        let csr = CertificateParams::default().serialize_request(&key).unwrap();
        let refused = sign(&ca, csr.der());
        assert_matches!(refused, Err(jaco_pki::Error::Request { .. }));
    }
}

#[test]
fn names_and_times_that_do_not_fit_are_rejected() {
    let ca = ca();
    let csr = NodeKey::create().unwrap().csr_der;
    for bad in ["", "a/node/b", "UPPER", "-a", "a b", "ä", &"x".repeat(64)] {
        let node = NodeId::from(bad);
        let refused = ca.sign_node(&csr, &cluster(), &node, &[], NOW, NODE_LIFETIME);
        assert!(matches!(refused, Err(jaco_pki::Error::Name { .. })), "{bad}");
        assert!(ClusterCa::create(&ClusterId::from(bad), NOW).is_err(), "{bad}");
    }
    for now in [u64::MAX, u64::MAX / 1_000, 253_402_300_799_000] {
        let refused = ca.sign_node(&csr, &cluster(), &node(), &[], WallMs(now), NODE_LIFETIME);
        assert!(matches!(refused, Err(jaco_pki::Error::Time(_))), "{now}");
    }
    let early = ca.sign_node(&csr, &cluster(), &node(), &[], WallMs(0), NODE_LIFETIME);
    assert!(early.is_ok());
}

#[test]
fn retries_of_one_key_have_one_digest() {
    let one = NodeKey::create().unwrap();
    let other = NodeKey::create().unwrap();
    let digest = csr_key_digest(&one.csr_der).unwrap();
    assert_eq!((digest.len(), csr_key_digest(&one.csr_der).unwrap()), (64, digest.clone()));
    assert_ne!(csr_key_digest(&other.csr_der).unwrap(), digest);
    let leaf = sign(&ca(), &one.csr_der).unwrap();
    assert_eq!(hex::encode(spki_digest(&leaf).unwrap()), digest);
}

#[test]
fn damaged_tokens_are_distinguished() {
    let text = JoinToken { digest: [1; 32], secret: [2; 16] }.to_string();
    let digest = &text[6..58];
    let secret = &text[59..];
    assert_eq!((digest.len(), secret.len()), (52, 26));
    for (bad, why) in [
        (String::new(), BadToken::Shape),
        (format!("{digest}-{secret}"), BadToken::Shape),
        (format!("JACO1-{digest}-{secret}-x"), BadToken::Shape),
        (format!("{text}\n"), BadToken::Secret),
        (format!(" {text}"), BadToken::Shape),
        (format!("jaco1-{digest}-{secret}"), BadToken::Shape),
        (format!("JACO2-{digest}-{secret}"), BadToken::Version),
        (format!("JACO1-{}-{secret}", &digest[1..]), BadToken::Digest),
        (format!("JACO1-{}-{secret}", digest.to_uppercase()), BadToken::Digest),
        (format!("JACO1-{digest}-{}", &secret[1..]), BadToken::Secret),
        (format!("JACO1-{digest}-{}7", &secret[..25]), BadToken::Secret),
    ] {
        assert_eq!(bad.parse::<JoinToken>(), Err(why), "{bad}");
    }
}

proptest! {
    #[test]
    fn tokens_round_trip(digest: [u8; 32], secret: [u8; 16]) {
        let token = JoinToken { digest, secret };
        let text = token.to_string();
        prop_assert_eq!(text.len(), 6 + 52 + 1 + 26);
        prop_assert_eq!(text.parse::<JoinToken>(), Ok(token.clone()));
        prop_assert_eq!(JoinToken::hash_of_secret(&token.secret_text()), Ok(token.secret_hash()));
    }

    #[test]
    fn texts_are_tokens_or_errors(text in "\\PC{0,90}", digest in "[a-z2-7]{50,54}", secret in "[a-z2-7]{25,27}") {
        prop_assert!(text.parse::<JoinToken>().is_err());
        let text = format!("JACO1-{digest}-{secret}");
        if let Ok(token) = text.parse::<JoinToken>() {
            prop_assert_eq!(token.to_string(), text);
        }
    }

    /// A mutated CSR is either rejected or yields the node profile.
    #[test]
    fn fuzzed_requests_yield_the_profile_or_nothing(
        changes in prop::collection::vec((any::<usize>(), any::<u8>()), 1..4),
        cut in prop::option::of(any::<usize>()),
    ) {
        let ca = ca();
        let mut csr = NodeKey::create().unwrap().csr_der;
        for (at, byte) in changes {
            let at = at % csr.len();
            csr[at] = byte;
        }
        if let Some(cut) = cut {
            csr.truncate(cut % (csr.len() + 1));
        }
        if let Ok(pem) = sign(&ca, &csr) {
            check_profile(&pem, &ca);
        }
    }

    #[test]
    fn noise_is_neither_request_nor_certificate(noise in prop::collection::vec(any::<u8>(), 0..400)) {
        prop_assert!(sign(&ca(), &noise).is_err());
        prop_assert!(PeerId::from_der(&noise).is_err());
    }

    #[test]
    fn damaged_certificates_never_panic(at: usize, byte: u8, cut: usize) {
        let pem = sign(&ca(), &NodeKey::create().unwrap().csr_der).unwrap();
        let mut der = certificates_from_pem(&pem).unwrap().swap_remove(0).to_vec();
        let at = at % der.len();
        der[at] = byte;
        drop(PeerId::from_der(&der));
        der.truncate(cut % der.len());
        prop_assert!(PeerId::from_der(&der).is_err());
    }
}
