//! Parses a user-supplied PEM bundle: a certificate, its chain and its key, in any order.
//!
//! The text is stored unchanged. The command line, the API and the proxy all parse it here, so they
//! agree on its content. Signatures and validity dates are not verified.

use crate::WallMs;
use crate::name::is_under_wildcard;
use x509_parser::asn1_rs::FromDer;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::oid_registry;
use x509_parser::pem::Pem;

const BYTE_ORDER_MARK: char = '\u{feff}';
/// Characters in a line of PEM (RFC 7468).
const LINE_LENGTH: usize = 64;

/// Metadata of a leaf certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leaf {
    /// DNS subject alternative names, in lower case.
    pub names: Vec<String>,
    /// The issuer's common name, or else its organisation, or else its full name.
    pub issuer: String,
    pub not_before: WallMs,
    pub not_after: WallMs,
}

impl Leaf {
    /// Extracts the metadata from a parsed certificate.
    ///
    /// # Errors
    /// Fails if the subject alternative name extension is malformed.
    pub fn from_certificate(certificate: &X509Certificate<'_>) -> Result<Leaf, String> {
        let names = certificate.subject_alternative_name().map_err(|error| error.to_string())?;
        let names = names.map(|names| names.value.general_names.as_slice()).unwrap_or_default();
        let names = names.iter().filter_map(|name| match name {
            GeneralName::DNSName(name) => Some(name.to_ascii_lowercase()),
            _ => None,
        });
        Ok(Leaf {
            names: names.collect(),
            issuer: display_name(certificate.issuer()),
            not_before: from_unix_seconds(certificate.validity().not_before.timestamp()),
            not_after: from_unix_seconds(certificate.validity().not_after.timestamp()),
        })
    }
}

/// A certificate that can be served.
#[derive(Clone, PartialEq, Eq)]
pub struct PemBundle {
    /// PEM, leaf first, each certificate followed by its issuer.
    pub chain: String,
    /// PEM: PKCS#8, PKCS#1 or SEC1.
    pub key: String,
    /// The first certificate.
    pub leaf: Leaf,
    /// Non-fatal problems to show to the user.
    pub warnings: Vec<String>,
}

impl std::fmt::Debug for PemBundle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "(certificate of {:?}, and its key)", self.leaf.names)
    }
}

/// One PEM block.
struct Block<'t> {
    label: &'t str,
    /// The block, re-wrapped to the standard line length.
    pem: String,
    der: Vec<u8>,
}

/// A parsed certificate with its PEM text.
struct ParsedCert<'b> {
    pem: &'b str,
    parsed: X509Certificate<'b>,
}

impl PemBundle {
    /// Parses a text with one key and at least one certificate. Blocks need not be separated by
    /// newlines, and text between blocks is ignored.
    ///
    /// # Errors
    /// Returns a message for the user if the bundle is malformed or the key matches no certificate.
    pub fn read(text: &str) -> Result<PemBundle, String> {
        let blocks = parse_blocks(text)?;
        let key = single_key(&blocks)?;
        let mut certs = Vec::new();
        for block in blocks.iter().filter(|block| block.label == "CERTIFICATE") {
            let (_, parsed) = X509Certificate::from_der(&block.der)
                .map_err(|error| format!("a certificate in it is damaged: {error}"))?;
            certs.push(ParsedCert { pem: &block.pem, parsed });
        }
        certs.dedup_by(|a, b| a.pem == b.pem);
        let leaf = take_leaf(&mut certs, &key.der)?;
        let mut chain = vec![leaf];
        // Follow the issuers upwards. Each certificate is used once, so cycles terminate.
        while let Some(at) = chain.last().and_then(|last| find_issuer(&certs, last)) {
            chain.push(certs.remove(at));
        }
        Ok(PemBundle { key: key.pem.clone(), ..PemBundle::from_chain(&chain, &certs)? })
    }

    /// Returns true if the certificate is valid for `domain`, directly or through a wildcard.
    pub fn covers(&self, domain: &str) -> bool {
        self.leaf.names.iter().any(|name| name == domain || is_under_wildcard(domain, name))
    }

    /// Returns the error message for a domain that the certificate does not cover.
    pub fn mismatch_message(&self, domain: &str) -> String {
        if self.leaf.names.is_empty() {
            return format!(
                "the certificate has no DNS name, and clients ignore its common name; issue it \
                 with subjectAltName=DNS:{domain}"
            );
        }
        format!("the certificate is for {}, not for {domain}", self.leaf.names.join(", "))
    }

    fn from_chain(
        chain: &[ParsedCert<'_>],
        unused: &[ParsedCert<'_>],
    ) -> Result<PemBundle, String> {
        let leaf = &chain.first().ok_or("it has no certificate")?.parsed;
        let mut warnings = Vec::new();
        // Public CAs include the URL of their intermediate. Without one, the issuer is assumed to
        // be a private root that clients already trust.
        if chain.len() == 1 && has_ca_issuers_url(leaf) && !is_issued_by(leaf, leaf) {
            warnings.push(format!(
                "the certificate of the issuer \"{}\" is missing, so clients may reject the chain; \
                 add the intermediate certificate",
                display_name(leaf.issuer())
            ));
        }
        for cert in unused {
            let subject = display_name(cert.parsed.subject());
            warnings.push(format!(
                "the certificate of \"{subject}\" is not used: it signed none of the others"
            ));
        }
        Ok(PemBundle {
            chain: chain.iter().map(|cert| cert.pem).collect(),
            key: String::new(),
            leaf: Leaf::from_certificate(leaf)?,
            warnings,
        })
    }
}

/// Returns true if the certificate has a `caIssuers` URL (Authority Information Access, RFC 5280,
/// 4.2.2.1).
fn has_ca_issuers_url(certificate: &X509Certificate<'_>) -> bool {
    certificate.extensions().iter().any(|extension| match extension.parsed_extension() {
        ParsedExtension::AuthorityInfoAccess(access) => access
            .iter()
            .any(|one| one.access_method == oid_registry::OID_PKIX_ACCESS_DESCRIPTOR_CA_ISSUERS),
        _ => false,
    })
}

/// Converts Unix seconds, clamping negative values to the epoch.
fn from_unix_seconds(seconds: i64) -> WallMs {
    WallMs(u64::try_from(seconds).unwrap_or_default().saturating_mul(1_000))
}

/// Returns the common name, or else the organisation, or else the full name.
fn display_name(name: &x509_parser::x509::X509Name<'_>) -> String {
    let mut words = name.iter_common_name().chain(name.iter_organization());
    let word = words.find_map(|word| word.as_str().ok());
    word.map_or_else(|| name.to_string(), str::to_owned)
}

/// Extracts all PEM blocks. A block must start a line or directly follow another block; otherwise
/// it is treated as commented out.
fn parse_blocks(text: &str) -> Result<Vec<Block<'_>>, String> {
    let mut blocks = Vec::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("-----BEGIN ") {
        let line = before.rsplit(['\n', '\r']).next().unwrap_or_default();
        if !line.trim_matches(|c: char| c.is_whitespace() || c == BYTE_ORDER_MARK).is_empty() {
            rest = after;
            continue;
        }
        let (label, after) = after.split_once("-----").ok_or("a PEM block in it has no end")?;
        let end = format!("-----END {label}-----");
        let (body, after) =
            after.split_once(&end).ok_or_else(|| format!("the PEM block {label} has no end"))?;
        rest = after;
        // The key contains the same parameters.
        if label.ends_with("PARAMETERS") {
            continue;
        }
        // Legacy encrypted keys have the ordinary label plus headers (RFC 1421).
        if label == "ENCRYPTED PRIVATE KEY" || body.contains("ENCRYPTED") {
            return Err(
                "its key is encrypted: remove the passphrase with `openssl pkey`".to_owned()
            );
        }
        let digits: Vec<char> = body.chars().filter(|c| !c.is_whitespace()).collect();
        let lines = digits.chunks(LINE_LENGTH).map(|line| line.iter().collect::<String>() + "\n");
        let pem = format!("-----BEGIN {label}-----\n{}{end}\n", lines.collect::<String>());
        let read = Pem::iter_from_buffer(pem.as_bytes()).next().and_then(Result::ok);
        let der = read.ok_or_else(|| format!("the PEM block {label} is damaged"))?.contents;
        blocks.push(Block { label, pem, der });
    }
    if blocks.is_empty() {
        return Err("it has no PEM block; expected the certificates and the key".to_owned());
    }
    Ok(blocks)
}

fn single_key<'b, 't>(blocks: &'b [Block<'t>]) -> Result<&'b Block<'t>, String> {
    let is_key =
        |label: &str| matches!(label, "PRIVATE KEY" | "EC PRIVATE KEY" | "RSA PRIVATE KEY");
    let is_other = |block: &&Block<'_>| block.label != "CERTIFICATE" && !is_key(block.label);
    if let Some(other) = blocks.iter().find(is_other) {
        let label = other.label;
        return Err(format!("it has a PEM block that is neither a certificate nor a key: {label}"));
    }
    let mut keys = blocks.iter().filter(|block| is_key(block.label));
    match (keys.next(), keys.next()) {
        (None, _) => Err("it has no private key; add it to the certificates".to_owned()),
        (Some(_), Some(_)) => {
            Err("it has several private keys; keep only the one that is used".to_owned())
        }
        (Some(key), None) => Ok(key),
    }
}

/// Removes and returns the certificate that matches `key`. If several match, takes the one that
/// expires last.
fn take_leaf<'b>(certs: &mut Vec<ParsedCert<'b>>, key: &[u8]) -> Result<ParsedCert<'b>, String> {
    if certs.is_empty() {
        return Err("it has no certificate".to_owned());
    }
    let public = public_part(key);
    let is_leaf = |(at, cert): &(usize, &ParsedCert<'_>)| match public {
        Some(public) => cert.parsed.public_key().subject_public_key.data.as_ref().ends_with(public),
        // The key has no public part. Accept any certificate that issued none of the others.
        None => certs
            .iter()
            .enumerate()
            .all(|(other, signed)| other == *at || !is_issued_by(&signed.parsed, &cert.parsed)),
    };
    let matching = certs.iter().enumerate().filter(is_leaf);
    // `max_by_key` returns the last maximum, so reverse to prefer the first.
    let end = |cert: &ParsedCert<'_>| cert.parsed.validity().not_after.timestamp();
    let found = matching.rev().max_by_key(|(_, cert)| end(cert)).map(|(at, _)| at);
    let found = found
        .ok_or("key and certificate do not belong together: no certificate matches the key")?;
    Ok(certs.remove(found))
}

/// Returns the index of the issuer of `last`, unless `last` is self-signed.
fn find_issuer(certs: &[ParsedCert<'_>], last: &ParsedCert<'_>) -> Option<usize> {
    if is_issued_by(&last.parsed, &last.parsed) {
        return None;
    }
    certs.iter().position(|cert| is_issued_by(&last.parsed, &cert.parsed))
}

/// Returns true if the issuer of `signed` is the subject of `signer`. The signature is not checked.
fn is_issued_by(signed: &X509Certificate<'_>, signer: &X509Certificate<'_>) -> bool {
    signed.issuer().as_raw() == signer.subject().as_raw()
}

/// Returns the public part of a DER private key, which is a suffix of the certificate's public key.
/// Returns `None` if the key omits it.
fn public_part(key: &[u8]) -> Option<&[u8]> {
    let (tag, inside, _) = split_der(key)?;
    if tag != SEQUENCE {
        return None;
    }
    let (_, _, rest) = split_der(inside)?;
    match split_der(rest)? {
        // PKCS#8: the algorithm, then the key itself.
        (SEQUENCE, _, rest) => public_part(split_der(rest)?.1),
        // PKCS#1: modulus and exponent, as in the certificate.
        (INTEGER, _, after_modulus) => {
            let (_, _, after) = split_der(after_modulus)?;
            rest.get(..rest.len() - after.len())
        }
        // SEC1: the public key is the last element and may be missing.
        (_, _, mut rest) => {
            while let Some((tag, inside, after)) = split_der(rest) {
                if tag == SEC1_PUBLIC_KEY {
                    // The first byte of a BIT STRING is the number of unused bits.
                    return split_der(inside)?.1.get(1..);
                }
                rest = after;
            }
            None
        }
    }
}

const INTEGER: u8 = 0x02;
const SEQUENCE: u8 = 0x30;
const SEC1_PUBLIC_KEY: u8 = 0xa1;

/// Splits off the first DER element and returns its tag, its content and the remaining input.
fn split_der(der: &[u8]) -> Option<(u8, &[u8], &[u8])> {
    let (&[tag, first], rest) = der.split_first_chunk()?;
    let (length, rest) = match first {
        // Long form: the low seven bits give the number of length bytes.
        0x80.. => {
            let (digits, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
            let add =
                |sum: usize, digit: &u8| sum.checked_mul(256)?.checked_add(usize::from(*digit));
            (digits.iter().try_fold(0, add)?, rest)
        }
        short => (usize::from(short), rest),
    };
    let (inside, rest) = rest.split_at_checked(length)?;
    Some((tag, inside, rest))
}
