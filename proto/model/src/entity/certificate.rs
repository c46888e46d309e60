//! ACME certificates by domain, with their renewal information and last failure.

use super::CaKind;
use crate::spec::SecretText;
use crate::{WallMs, open_enum};
use serde::{Deserialize, Serialize};

/// The certificate state of a domain. It can exist before a certificate is issued.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certificate {
    pub domain: String,
    /// The certificate being served.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issued: Option<IssuedCertificate>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ari: Option<RenewalAdvice>,
    /// Issue times of the rate-limited certificates of the last week, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub counted: Vec<WallMs>,
    /// Time of the successful staging order, for a domain that has no certificate yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub staged_at: Option<WallMs>,
    /// The failure of the last order; `None` after a success.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<CertificateFailure>,
    /// Time since which no route has used the certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unused_since: Option<WallMs>,
    /// Raft term of the leader that wrote it last.
    pub term: u64,
}

/// A certificate that may be served.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssuedCertificate {
    /// PEM, leaf first.
    pub chain: String,
    /// PKCS#8, PEM.
    pub key: SecretText,
    pub not_before: WallMs,
    pub not_after: WallMs,
    /// Cluster time at which the certificate was stored.
    pub issued_at: WallMs,
    /// The kind of CA that issued it; never `Staging`.
    pub environment: CaKind,
    /// The issuing CA's directory URL.
    pub directory: String,
}

/// ACME Renewal Information (ARI, RFC 9773) for one certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenewalAdvice {
    /// Identifies the certificate by its `issued_at`.
    pub of: WallMs,
    /// The ARI certificate id (RFC 9773 §4.1); empty if the CA does not support ARI.
    pub id: String,
    /// `None` if the CA suggested no window or an invalid one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window: Option<RenewalWindow>,
    pub next_poll: WallMs,
}

/// The renewal window suggested by the CA.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenewalWindow {
    pub start: WallMs,
    /// Always after `start`.
    pub end: WallMs,
    /// The renewal time, chosen at random within the window.
    pub chosen_at: WallMs,
    /// URL of the CA's explanation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub explanation: Option<String>,
}

/// The last failure to obtain a certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateFailure {
    /// State of the order that failed.
    pub stage: String,
    pub class: FailureClass,
    /// The error message from the CA or the network.
    pub detail: String,
    /// Number of consecutive failures.
    pub attempts: u32,
    /// Time of the first of these failures.
    pub since: WallMs,
    pub retry_at: WallMs,
}

open_enum! {
    /// The cause of a failed order, which decides when the next one starts.
    pub enum FailureClass {
        /// The domain has failed the checks that precede an order.
        Preflight = "preflight",
        /// The CA could not validate the challenge.
        Validation = "validation",
        /// The record of a DNS-01 challenge could not be published.
        Dns = "dns",
        RateLimited = "rate_limited",
        Timeout = "timeout",
        /// The CA no longer accepts the account.
        AccountLost = "account_lost",
        /// The CA no longer has the order, or its result does not match the request.
        OrderLost = "order_lost",
        /// The CA has rejected the name or the account, and the operator must correct that.
        Operator = "operator",
        /// Any other error of the CA.
        Refused = "refused",
    }
}
