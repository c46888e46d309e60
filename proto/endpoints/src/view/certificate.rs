//! API view of ingress certificates, both ACME and user-supplied.

use jaco_model::entity::CaKind;
use jaco_model::open_enum;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The certificate of one domain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertificateView {
    pub domain: String,
    pub environment: CaEnvironment,
    /// End of validity, RFC 3339. Omitted until a certificate exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_after: Option<String>,
    /// Time at which the certificate was obtained, RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_renewal_at: Option<String>,
    pub state: CertificateState,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer: Option<String>,
    /// Subject alternative names.
    #[serde(default)]
    pub names: Vec<String>,
    /// Start of validity, RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_before: Option<String>,
    /// `auto`, or the name of the secret that holds the certificate.
    pub source: String,
    /// The wildcard whose certificate covers, or will cover, the domain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub served_by: Option<String>,
    /// Deployments with a route for the domain, the owner first.
    #[serde(default)]
    pub deployments: Vec<String>,
    /// Omitted for a user-supplied certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<CertificateStep>,
    /// Number of consecutive failed orders.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub failures: u32,
    /// Class of the last failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// Legacy alias of `code`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The error message from the CA or the network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// Legacy alias of `message`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
    /// Time of the next order, RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_attempt_at: Option<String>,
    /// A current or imminent problem with the validity period.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alarm: Option<String>,
}

open_enum! {
    /// The kind of CA that issues a certificate; `unknown` for a user-supplied certificate.
    pub enum CaEnvironment {
        Production = "prod",
        Staging = "staging",
        Custom = "custom",
        Unknown = "unknown",
    }
}

impl From<CaKind> for CaEnvironment {
    fn from(kind: CaKind) -> CaEnvironment {
        match kind {
            CaKind::Production => CaEnvironment::Production,
            CaKind::Staging => CaEnvironment::Staging,
            CaKind::Custom => CaEnvironment::Custom,
        }
    }
}

open_enum! {
    /// The state of a certificate.
    pub enum CertificateState {
        Pending = "pending",
        Staging = "staging",
        Renewing = "renewing",
        Active = "active",
        Failed = "failed",
        Expired = "expired",
    }
}

open_enum! {
    /// The state of the order of a certificate, from `preflight` to `finalizing`, or else the
    /// reason why there is no order.
    pub enum CertificateStep {
        Preflight = "preflight",
        Ordering = "ordering",
        ChallengeReady = "challenge_ready",
        Validating = "validating",
        Finalizing = "finalizing",
        Wanted = "wanted",
        Issued = "issued",
        Backoff = "backoff",
        PreflightFailed = "preflight_failed",
        RateLimited = "rate_limited",
        /// Needs an operator.
        Failed = "failed",
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(number: &u32) -> bool {
    *number == 0
}
