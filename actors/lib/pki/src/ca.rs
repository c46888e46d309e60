//! The cluster CA: creates the root certificate and signs node certificates.

use std::fmt;
use std::time::Duration;

use jaco_kit::Entropy;
use jaco_model::name::is_dns_label;
use jaco_model::{ClusterId, NodeId, WallMs};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ED25519, PublicKeyData, SanType, SerialNumber,
    SubjectPublicKeyInfo, date_time_ymd,
};
use zeroize::Zeroizing;

use crate::csr::{key_pair, public_key_info};
use crate::encoding::{certificates_from_pem, parse};
use crate::error::Error;
use crate::peer_id::{NODE_UNIT, PeerId, dns_name, serial_text};

/// Validity period of a node certificate.
pub const NODE_LIFETIME: Duration = Duration::from_secs(90 * DAY);

const DAY: u64 = 86_400;
const ROOT_LIFETIME: Duration = Duration::from_secs(3_652 * DAY);

/// Certificates are backdated by this much, to tolerate nodes with slow clocks.
const BACKDATE: Duration = Duration::from_hours(1);

/// Start of the year 9000 in Unix seconds. X.509 times have four-digit years.
const SECONDS_MAX: u64 = 221_845_392_000;

/// Root certificate and private key of a cluster.
#[derive(Clone)]
pub struct ClusterCa {
    /// The self-signed certificate.
    pub cert_pem: String,
    /// The private key, PKCS #8.
    pub key_pem: Zeroizing<String>,
}

/// A certificate issued to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeCertificate {
    /// The certificate, without the root.
    pub cert_pem: String,
    /// The serial number as 32 lowercase hex digits.
    pub serial: String,
    pub not_after: WallMs,
}

impl fmt::Debug for ClusterCa {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authority").field("cert_pem", &self.cert_pem).finish_non_exhaustive()
    }
}

impl ClusterCa {
    /// Creates an Ed25519 CA that is valid from one hour before `now` for ten years.
    ///
    /// # Errors
    /// If the cluster id is invalid or key generation fails.
    pub fn create(cluster: &ClusterId, now: WallMs) -> Result<ClusterCa, Error> {
        check_name("cluster id", cluster.as_str())?;
        let key = KeyPair::generate_for(&PKCS_ED25519).map_err(Error::make("root key"))?;
        let (mut params, _) = params(now, ROOT_LIFETIME)?;
        params.distinguished_name.push(DnType::OrganizationName, cluster.as_str());
        params.distinguished_name.push(DnType::CommonName, "JACO cluster root");
        // Path length 0 forbids intermediate CAs.
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate = params.self_signed(&key).map_err(Error::make("root certificate"))?;
        Ok(ClusterCa { cert_pem: certificate.pem(), key_pem: key.serialize_pem().into() })
    }

    /// Loads a stored CA.
    ///
    /// # Errors
    /// If certificate or key are unreadable or do not belong together.
    pub fn from_pem(cert_pem: &str, key_pem: &str) -> Result<ClusterCa, Error> {
        let ca = ClusterCa { cert_pem: cert_pem.into(), key_pem: key_pem.to_owned().into() };
        let key = ca.key()?;
        let der = certificates_from_pem(cert_pem)?.swap_remove(0);
        let certificate = parse(&der)?;
        if !certificate.is_ca() {
            return Err(Error::Certificate { reason: "it is not a CA certificate" });
        }
        if certificate.public_key().raw != key.subject_public_key_info() {
            return Err(Error::Key { reason: "it does not match the certificate" });
        }
        Ok(ca)
    }

    /// Issues a node certificate for the public key in a CSR. All other fields of the CSR are
    /// ignored. `names` are further hostnames and IP addresses, which the caller has validated.
    ///
    /// The certificate is valid from one hour before `now` until `ttl` after it.
    ///
    /// # Errors
    /// [`Error::Request`] if the CSR is malformed, has a bad signature, or its key is weak or not
    /// Ed25519. Other errors if a name or time cannot be encoded.
    pub fn sign_node(
        &self,
        csr_der: &[u8],
        cluster: &ClusterId,
        node: &NodeId,
        names: &[String],
        now: WallMs,
        ttl: Duration,
    ) -> Result<NodeCertificate, Error> {
        check_name("cluster id", cluster.as_str())?;
        check_name("node id", node.as_str())?;
        let public_key = SubjectPublicKeyInfo::from_der(&public_key_info(csr_der)?)
            .map_err(|_| Error::Request { reason: "its key is malformed" })?;
        let serial: [u8; 16] = Entropy.bytes().map_err(Error::Random)?;
        let (mut params, not_after) = params(now, ttl)?;
        params.serial_number = Some(SerialNumber::from_slice(&serial));
        params.distinguished_name.push(DnType::OrganizationName, cluster.as_str());
        params.distinguished_name.push(DnType::OrganizationalUnitName, NODE_UNIT);
        params.subject_alt_names = vec![
            SanType::URI(ia5(PeerId::uri(cluster, node))?),
            SanType::DnsName(ia5(dns_name(cluster))?),
        ];
        for name in names {
            params.subject_alt_names.push(match name.parse() {
                Ok(ip) => SanType::IpAddress(ip),
                Err(_) => SanType::DnsName(ia5(name.clone())?),
            });
        }
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        // A node uses the same certificate on both sides of mutual TLS.
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        let issuer = Issuer::from_ca_cert_pem(&self.cert_pem, self.key()?)
            .map_err(Error::make("issuer from the root"))?;
        let certificate =
            params.signed_by(&public_key, &issuer).map_err(Error::make("node certificate"))?;
        let serial = serial_text(&serial).unwrap_or_default();
        Ok(NodeCertificate { cert_pem: certificate.pem(), serial, not_after })
    }

    fn key(&self) -> Result<KeyPair, Error> {
        key_pair(&self.key_pem)
    }
}

/// Returns certificate parameters with an empty subject, and the expiry time.
fn params(now: WallMs, lifetime: Duration) -> Result<(CertificateParams, WallMs), Error> {
    let start = (now.0 / 1_000).saturating_sub(BACKDATE.as_secs());
    let end = (now.0 / 1_000)
        .checked_add(lifetime.as_secs())
        .filter(|end| *end < SECONDS_MAX)
        .ok_or(Error::Time(now.0))?;
    let epoch = date_time_ymd(1970, 1, 1);
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.not_before = epoch + Duration::from_secs(start);
    params.not_after = epoch + Duration::from_secs(end);
    Ok((params, WallMs(end.saturating_mul(1_000))))
}

fn check_name(what: &'static str, name: &str) -> Result<(), Error> {
    if is_dns_label(name) { Ok(()) } else { Err(Error::Name { what, name: name.into() }) }
}

fn ia5(text: String) -> Result<rcgen::string::Ia5String, Error> {
    text.try_into().map_err(Error::make("name"))
}
