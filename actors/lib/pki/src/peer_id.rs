//! Reads the node identity, the names and the validity period from a certificate.

use std::collections::BTreeSet;
use std::net::IpAddr;

use jaco_model::name::is_dns_label;
use jaco_model::{ClusterId, NodeId, WallMs};
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::X509Certificate;
use x509_parser::x509::AttributeTypeAndValue;

use crate::encoding::{certificates_from_pem, parse, sha256};
use crate::error::Error;

/// Organisational unit (OU) of node certificates.
pub(crate) const NODE_UNIT: &str = "node";

/// The identity in a node certificate. Trust it only after the chain or the key has been verified.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PeerId {
    pub cluster_id: ClusterId,
    pub node_id: NodeId,
    /// The serial number as 32 lowercase hex digits.
    pub serial: String,
    /// The hex SHA-256 of the SubjectPublicKeyInfo.
    pub key: String,
}

impl PeerId {
    /// Reads the identity from a DER certificate.
    ///
    /// # Errors
    /// If the certificate does not have the node profile.
    pub fn from_der(der: &[u8]) -> Result<PeerId, Error> {
        let certificate = parse(der)?;
        let subject = certificate.subject();
        let cluster = only(subject.iter_organization())
            .ok_or(Error::Certificate { reason: "it must have exactly one organisation" })?;
        if only(subject.iter_organizational_unit()) != Some(NODE_UNIT) {
            return Err(Error::Certificate { reason: "its organisational unit is not node" });
        }
        let uri = only_uri(&certificate)
            .ok_or(Error::Certificate { reason: "it must have exactly one URI name" })?;
        let (in_uri, node) = split_uri(uri)
            .ok_or(Error::Certificate { reason: "its URI is not jaco://<cluster>/node/<id>" })?;
        if in_uri != cluster {
            return Err(Error::Certificate { reason: "its URI and organisation differ" });
        }
        Ok(PeerId {
            cluster_id: ClusterId::new(cluster),
            node_id: NodeId::new(node),
            serial: serial_text(certificate.raw_serial())
                .ok_or(Error::Certificate { reason: "its serial has more than 128 bits" })?,
            key: hex::encode(sha256(certificate.public_key().raw)),
        })
    }

    /// Returns the URI subject alternative name of a node.
    pub(crate) fn uri(cluster: &ClusterId, node: &NodeId) -> String {
        format!("jaco://{cluster}/node/{node}")
    }
}

/// Returns the server name that all node certificates of a cluster share.
pub fn dns_name(cluster: &ClusterId) -> String {
    format!("node.{cluster}.jaco.internal")
}

/// Returns the `names` for which [`crate::ClusterCa::sign_node`] issued a certificate in PEM.
///
/// # Errors
/// If the text has no node certificate.
pub fn host_names(pem: &str) -> Result<BTreeSet<String>, Error> {
    let first = certificates_from_pem(pem)?.swap_remove(0);
    let shared = dns_name(&PeerId::from_der(&first)?.cluster_id);
    let certificate = parse(&first)?;
    let extension = certificate.subject_alternative_name().ok().flatten();
    let names = extension.iter().flat_map(|extension| &extension.value.general_names);
    let text = |name: &GeneralName<'_>| match *name {
        GeneralName::DNSName(name) if name != shared => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            let ip = v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
            ip.ok().map(|ip| ip.to_string())
        }
        _ => None,
    };
    Ok(names.filter_map(text).collect())
}

/// Validity period of a certificate, inclusive, with a resolution of one second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    pub not_before: WallMs,
    pub not_after: WallMs,
}

/// Returns the validity period of the first certificate in a PEM text.
///
/// # Errors
/// If there is no certificate.
pub fn validity(pem: &str) -> Result<Validity, Error> {
    let first = certificates_from_pem(pem)?.swap_remove(0);
    let certificate = parse(&first)?;
    let ms = |secs: i64| WallMs(u64::try_from(secs).unwrap_or(0).saturating_mul(1_000));
    let validity = certificate.validity();
    Ok(Validity {
        not_before: ms(validity.not_before.timestamp()),
        not_after: ms(validity.not_after.timestamp()),
    })
}

/// Formats a serial number of up to 128 bits as 32 hex digits.
pub(crate) fn serial_text(bytes: &[u8]) -> Option<String> {
    // DER strips leading zeros and may add one for the sign, so the length varies.
    let significant = bytes.iter().position(|byte| *byte != 0).map_or(&[][..], |at| &bytes[at..]);
    let missing = 16_usize.checked_sub(significant.len())?;
    Some("00".repeat(missing) + &hex::encode(significant))
}

fn only<'a>(mut values: impl Iterator<Item = &'a AttributeTypeAndValue<'a>>) -> Option<&'a str> {
    let value = values.next()?.as_str().ok()?;
    values.next().is_none().then_some(value)
}

fn only_uri<'a>(certificate: &X509Certificate<'a>) -> Option<&'a str> {
    let names = certificate.subject_alternative_name().ok()??.value;
    let mut uris = names.general_names.iter().filter_map(|name| match name {
        GeneralName::URI(uri) => Some(*uri),
        _ => None,
    });
    let uri = uris.next()?;
    uris.next().is_none().then_some(uri)
}

fn split_uri(uri: &str) -> Option<(&str, &str)> {
    let (cluster, node) = uri.strip_prefix("jaco://")?.split_once("/node/")?;
    (is_dns_label(cluster) && is_dns_label(node)).then_some((cluster, node))
}
