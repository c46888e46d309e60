//! ACME state: accounts, orders in progress and challenge responses. Issued certificates are in
//! `certificate.rs`.

use super::KeyChange;
use crate::WallMs;
use crate::spec::{Challenge, SecretText};
use serde::{Deserialize, Serialize};

/// An account at an ACME CA, keyed by (directory, contact).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeAccount {
    /// The CA's directory URL.
    pub directory: String,
    /// Email address; may be empty.
    pub contact: String,
    /// URL of the account.
    pub url: String,
    /// Credentials for signing requests with this account.
    pub credentials: SecretText,
    /// No order starts before this time, at the CA's request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_until: Option<WallMs>,
    /// Set by a rekey. No order starts until the key has changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_change: Option<KeyChange>,
    /// Raft term of the leader that wrote it last.
    pub term: u64,
}

/// State about an ACME CA that exists with or without an account, keyed by (directory, contact).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeDirectoryState {
    /// The CA's directory URL.
    pub directory: String,
    /// Email address; may be empty.
    pub contact: String,
    /// The last failure to create an account; `None` if one exists or none was requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<AccountFailure>,
    /// No orders are placed with the CA while this is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock: Option<CaClockSkew>,
    /// Start times of the rate-limited orders of the last three hours, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub orders: Vec<WallMs>,
    /// Raft term of the leader that wrote it last.
    pub term: u64,
}

/// A failure to create an ACME account, to change its key, or to revoke one of its certificates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountFailure {
    /// The CA's error message.
    pub detail: String,
    /// Number of consecutive failures.
    pub attempts: u32,
    /// Time of the first of these failures.
    pub since: WallMs,
    pub retry_at: WallMs,
}

/// A difference of more than ten minutes between a CA's clock and cluster time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaClockSkew {
    /// The time according to the CA.
    pub authority: WallMs,
    /// Cluster time at the same moment.
    pub cluster: WallMs,
}

/// The kind of ACME CA that an order is placed with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CaKind {
    /// The staging CA, for a trial run whose certificate is discarded.
    Staging,
    /// The public production CA.
    Production,
    /// A CA configured by the operator.
    Custom,
}

impl CaKind {
    /// Returns the name used in API responses, logs and the audit log.
    pub const fn as_str(self) -> &'static str {
        match self {
            CaKind::Staging => "staging",
            CaKind::Production => "production",
            CaKind::Custom => "custom",
        }
    }
}

/// The progress of an order. Each state is committed before the next request is sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "state")]
pub enum OrderState {
    /// Checking that the domain can be validated. The CA has not been contacted yet.
    Preflight,
    /// Creating the order at the CA or, once it has a URL, fetching its challenge.
    Ordering,
    /// The challenge response is in the replicated state.
    ChallengeReady,
    /// Validation was requested from the CA.
    Validating,
    /// The private key exists and the certificate can be requested.
    Finalizing {
        /// PKCS#8, PEM.
        key: SecretText,
    },
}

impl OrderState {
    /// Returns the name used in API responses and the audit log.
    pub const fn as_str(&self) -> &'static str {
        match self {
            OrderState::Preflight => "preflight",
            OrderState::Ordering => "ordering",
            OrderState::ChallengeReady => "challenge_ready",
            OrderState::Validating => "validating",
            OrderState::Finalizing { .. } => "finalizing",
        }
    }
}

/// An order in progress. A domain has at most one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcmeOrder {
    pub domain: String,
    /// The CA's directory URL.
    pub directory: String,
    /// Identifies the account, together with `directory`.
    pub contact: String,
    pub kind: CaKind,
    #[serde(default, skip_serializing_if = "is_default")]
    pub challenge: Challenge,
    /// ARI id (RFC 9773 §4.1) of the certificate that the order replaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<String>,
    /// True if the order counts against the CA's rate limits.
    #[serde(default, skip_serializing_if = "is_default")]
    pub counted: bool,
    pub state: OrderState,
    /// URL of the order, once the CA has created it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub challenge_url: Option<String>,
    /// The challenge's token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// No request for this order is sent before this time, at the CA's request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_before: Option<WallMs>,
    /// Attempt number, from 1.
    pub attempt: u32,
    /// Start in cluster time. The order is abandoned after one hour.
    pub started_at: WallMs,
    /// Raft term of the leader that wrote it last.
    pub term: u64,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The response to an HTTP-01 or DNS-01 challenge, keyed by (domain, token).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChallengeToken {
    pub domain: String,
    /// Last segment of `/.well-known/acme-challenge/<token>`.
    pub token: String,
    /// The HTTP-01 response body; empty for DNS-01.
    pub key_authorisation: String,
    /// The DNS-01 record. It is removed from the zone before this token is deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub record: Option<ChallengeRecord>,
    /// Log index of the command that stored the token. A node can respond once it has applied this
    /// index.
    pub index: u64,
    /// `None` while the order is in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<WallMs>,
}

/// The TXT record of a DNS-01 challenge, named by [`crate::name::challenge_name`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChallengeRecord {
    /// Name of the DNS provider that publishes the record.
    pub provider: String,
    /// The record's value (RFC 8555 §8.4).
    pub value: String,
}
