//! DNS providers, which publish the records for ACME DNS-01 challenges.

use crate::Millis;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

/// One entry of `acme_dns`. It holds no credentials, only the name of their secret
/// ([`DnsMethod::secret`]).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DnsProvider {
    pub method: DnsMethod,
    /// Maximum wait for a record to appear on all authoritative servers.
    pub propagation: Millis,
    /// Resolvers for finding zones and their servers; empty uses the node's default.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub resolvers: Vec<SocketAddr>,
    /// If the challenge name is a CNAME, publish the record at its target.
    pub follow_cname: bool,
}

impl DnsProvider {
    /// Default of `propagation`.
    pub const PROPAGATION: Millis = Millis(120_000);

    /// Creates a provider with default settings.
    pub fn new(method: DnsMethod) -> DnsProvider {
        let propagation = DnsProvider::PROPAGATION;
        DnsProvider { method, propagation, resolvers: Vec::new(), follow_cname: true }
    }
}

/// The mechanism for creating and deleting records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "type")]
pub enum DnsMethod {
    /// Dynamic updates (RFC 2136), signed with TSIG (RFC 8945).
    Rfc2136 {
        /// The primary server: host or address, with an optional port (53).
        server: String,
        /// If `None`, the zone is found with an SOA query to the server.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        zone: Option<String>,
        /// Name of the TSIG key on the server.
        key_name: String,
        /// Secret that holds the key, in base64.
        key_secret: String,
        algorithm: TsigAlgorithm,
    },
    /// An HTTP endpoint operated by the user.
    Webhook {
        /// The `https` URL to post to.
        url: String,
        /// Secret that holds request headers, one `Name: value` per line.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        headers_secret: Option<String>,
    },
    /// A program on the node that runs the order. Not allowed in manifests.
    Exec {
        /// The program's absolute path and its leading arguments.
        command: Vec<String>,
    },
    /// The API of Cloudflare.
    Cloudflare {
        /// Secret that holds an API token.
        token_secret: String,
    },
    /// The API of Amazon Route 53.
    Route53 {
        /// Secret that holds an access key, as in AWS's `credentials` file.
        credentials_secret: String,
        /// The hosted zone; `None` selects the public zone closest to the record.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        zone_id: Option<String>,
    },
}

impl DnsMethod {
    /// Returns the value of `type`.
    pub const fn type_name(&self) -> &'static str {
        match self {
            DnsMethod::Rfc2136 { .. } => "rfc2136",
            DnsMethod::Webhook { .. } => "webhook",
            DnsMethod::Exec { .. } => "exec",
            DnsMethod::Cloudflare { .. } => "cloudflare",
            DnsMethod::Route53 { .. } => "route53",
        }
    }

    /// Returns the name of the secret with the credentials, if any.
    pub fn secret(&self) -> Option<&str> {
        match self {
            DnsMethod::Rfc2136 { key_secret, .. } => Some(key_secret),
            DnsMethod::Webhook { headers_secret, .. } => headers_secret.as_deref(),
            DnsMethod::Exec { .. } => None,
            DnsMethod::Cloudflare { token_secret } => Some(token_secret),
            DnsMethod::Route53 { credentials_secret, .. } => Some(credentials_secret),
        }
    }
}

/// A TSIG signature algorithm (RFC 8945).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum TsigAlgorithm {
    #[default]
    #[serde(rename = "hmac-sha256")]
    HmacSha256,
    #[serde(rename = "hmac-sha384")]
    HmacSha384,
    #[serde(rename = "hmac-sha512")]
    HmacSha512,
}

impl TsigAlgorithm {
    pub const ALL: [TsigAlgorithm; 3] =
        [TsigAlgorithm::HmacSha256, TsigAlgorithm::HmacSha384, TsigAlgorithm::HmacSha512];

    /// Returns the name used in manifests and in DNS messages.
    pub fn name(self) -> &'static str {
        match self {
            TsigAlgorithm::HmacSha256 => "hmac-sha256",
            TsigAlgorithm::HmacSha384 => "hmac-sha384",
            TsigAlgorithm::HmacSha512 => "hmac-sha512",
        }
    }
}
