//! Tests with PEM bundles as users assemble them from `openssl` output and their CA's files.

#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

use jaco_model::pem_bundle::PemBundle;
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, CustomExtension, DnType, IsCa, Issuer,
    KeyPair, date_time_ymd,
};

/// A root, an intermediate and a certificate, as PEM.
struct Files {
    root: String,
    intermediate: String,
    leaf: String,
    /// A leaf for the same key that expires earlier.
    old: String,
    key: String,
}

fn params(name: &str, is_ca: bool) -> CertificateParams {
    let names = if is_ca { Vec::new() } else { vec![name.to_owned()] };
    let mut params = CertificateParams::new(names).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_after = date_time_ymd(2100, 1, 1);
    if is_ca {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    }
    params
}

/// Builds the `caIssuers` extension that public CAs include (RFC 5280, 4.2.2.1).
fn ca_issuers_extension(url: &str) -> CustomExtension {
    let length = u8::try_from(url.len()).unwrap();
    let ca_issuers = [0x06, 8, 0x2b, 6, 1, 5, 5, 7, 0x30, 2];
    let description = [&ca_issuers[..], &[0x86, length], url.as_bytes()].concat();
    let inner = [&[0x30, length + 12], &description[..]].concat();
    let content = [&[0x30, length + 14], &inner[..]].concat();
    CustomExtension::from_oid_content(&[1, 3, 6, 1, 5, 5, 7, 1, 1], content)
}

impl Files {
    fn new() -> Files {
        let keys = [(); 3].map(|()| KeyPair::generate().unwrap());
        let [root_key, intermediate_key, key] = &keys;
        let (root, intermediate) = (params("Root", true), params("Between", true));
        let root_cert = root.self_signed(root_key).unwrap();
        let root = Issuer::new(root, root_key);
        let intermediate_cert = intermediate.signed_by(intermediate_key, &root).unwrap();
        let intermediate = Issuer::new(intermediate, intermediate_key);
        let signed = |year| -> Certificate {
            let mut params = params("a.test", false);
            params.not_after = date_time_ymd(year, 1, 1);
            params.custom_extensions.push(ca_issuers_extension("http://a.test"));
            params.signed_by(key, &intermediate).unwrap()
        };
        Files {
            root: root_cert.pem(),
            intermediate: intermediate_cert.pem(),
            leaf: signed(2090).pem(),
            old: signed(2080).pem(),
            key: key.serialize_pem(),
        }
    }
}

fn read(parts: &[&str]) -> PemBundle {
    PemBundle::read(&parts.concat()).unwrap()
}

/// Normalises line endings.
fn without_cr(text: &str) -> String {
    text.replace('\r', "")
}

#[test]
fn the_chain_is_sorted_whatever_the_order_of_the_file() {
    let Files { root, intermediate, leaf, key, .. } = &Files::new();
    let chain = without_cr(&[leaf.as_str(), intermediate, root].concat());
    for parts in [
        [leaf, intermediate, root, key],
        [key, leaf, intermediate, root],
        [root, intermediate, leaf, key],
        [leaf, root, intermediate, key],
        [intermediate, key, root, leaf],
    ] {
        let bundle = read(&parts.map(String::as_str));
        assert_eq!(
            (without_cr(&bundle.chain), without_cr(&bundle.key)),
            (chain.clone(), without_cr(key))
        );
        assert_eq!(bundle.warnings, Vec::<String>::new());
        assert_eq!(
            (bundle.leaf.issuer.as_str(), bundle.leaf.names),
            ("Between", vec!["a.test".to_owned()])
        );
    }
}

#[test]
fn a_private_root_may_be_omitted() {
    let (root, keys) = (params("Our house", true), [(); 2].map(|()| KeyPair::generate().unwrap()));
    let leaf = params("a.test", false).signed_by(&keys[1], &Issuer::new(root, &keys[0])).unwrap();
    assert_eq!(read(&[&leaf.pem(), &keys[1].serialize_pem()]).warnings, Vec::<String>::new());
}

#[test]
fn commented_out_blocks_are_ignored() {
    let Files { intermediate, leaf, old, key, .. } = &Files::new();
    let other_key = Files::new().key;
    let comment = |text: &str| text.lines().map(|line| format!("# {line}\n")).collect::<String>();
    let bundle = read(&[&comment(old), &comment(&other_key), leaf, intermediate, key]);
    assert_eq!(without_cr(&bundle.chain), without_cr(&format!("{leaf}{intermediate}")));
}

#[test]
fn blocks_are_found_without_line_ends_and_behind_a_byte_order_mark() {
    let Files { intermediate, leaf, key, .. } = &Files::new();
    let joined = [leaf.trim_end(), intermediate.trim_end(), key.trim_end()].concat();
    assert!(joined.contains("-----END CERTIFICATE----------BEGIN CERTIFICATE-----"));
    let marked = format!("\u{feff}{leaf}{intermediate}{key}");
    let windows =
        [leaf.as_str(), intermediate, key].concat().replace('\r', "").replace('\n', "\r\n");
    for text in [joined, marked, windows] {
        let bundle = PemBundle::read(&text).unwrap();
        assert_eq!(without_cr(&bundle.chain), without_cr(&format!("{leaf}{intermediate}")));
        assert_eq!(bundle.warnings, Vec::<String>::new());
    }
}

#[test]
fn missing_and_unused_certificates_cause_warnings() {
    let Files { root, intermediate, leaf, old, key } = &Files::new();
    let missing = read(&[leaf, key]).warnings;
    assert!(missing.len() == 1 && missing[0].contains("\"Between\""), "{missing:?}");
    assert!(missing[0].contains("add the intermediate certificate"), "{missing:?}");
    // CAs usually omit the root, which clients already have.
    assert_eq!(read(&[leaf, intermediate, key]).warnings, Vec::<String>::new());
    let renewed = read(&[old, leaf, intermediate, root, key]);
    assert!(
        without_cr(&renewed.chain).starts_with(&without_cr(leaf)),
        "the one that is valid longest"
    );
    let unused = renewed.warnings;
    assert!(unused.len() == 1 && unused[0].contains("\"a.test\" is not used"), "{unused:?}");
}

#[test]
fn keys_of_rsa_and_attributes_of_pkcs12_are_fine() {
    let text = include_str!("testdata/pkcs1.pem");
    let bundle = PemBundle::read(text).unwrap();
    assert!(bundle.covers("rsa.test") && !bundle.covers("a.rsa.test"));
    let other = Files::new();
    let mixed = format!("{}{}", other.leaf, &text[text.find("-----BEGIN RSA").unwrap()..]);
    assert!(PemBundle::read(&mixed).unwrap_err().contains("do not belong together"));
}

#[test]
fn unusable_bundles_are_rejected_with_a_reason() {
    let Files { leaf, intermediate, key, .. } = &Files::new();
    let other_key = Files::new().key;
    let encrypted = key.replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY");
    let headers = "-----BEGIN EC PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n\nAAAA\n\
                   -----END EC PRIVATE KEY-----\n";
    let damaged = leaf.replacen("MII", "M!I", 1);
    for (parts, reason) in [
        (vec![leaf.as_str(), intermediate, &other_key], "do not belong together"),
        (vec![leaf, intermediate], "no private key"),
        (vec![key], "no certificate"),
        (vec![leaf, &encrypted], "encrypted"),
        (vec![leaf, headers], "encrypted"),
        (vec![leaf, key, &other_key], "several private keys"),
        (vec!["\u{fffd}0\u{fffd}\u{1}"], "no PEM block"),
        (vec!["-----BEGIN CERTIFICATE-----\nAAAA"], "no end"),
        (vec![&damaged, key], "damaged"),
    ] {
        let error = PemBundle::read(&parts.concat()).unwrap_err();
        assert!(error.contains(reason), "{reason}: {error}");
    }
}

#[test]
fn a_certificate_with_only_a_common_name_is_told_what_it_lacks() {
    let key = KeyPair::generate().unwrap();
    let mut params = params("shop.test", false);
    params.subject_alt_names.clear();
    let pem = params.self_signed(&key).unwrap().pem() + &key.serialize_pem();
    let message = PemBundle::read(&pem).unwrap().mismatch_message("shop.test");
    assert!(message.ends_with("subjectAltName=DNS:shop.test"), "{message}");
}
