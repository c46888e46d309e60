//! API view of ingress certificates, both ACME and user-supplied.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The certificate of one domain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CertificateView {
    pub domain: String,
    /// The kind of CA: `prod`, `staging` or `custom`; `unknown` for a user-supplied certificate.
    pub environment: String,
    /// End of validity, RFC 3339. Omitted until a certificate exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_after: Option<String>,
    /// Time at which the certificate was obtained, RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_renewal_at: Option<String>,
    /// `pending`, `staging`, `renewing`, `active`, `failed` or `expired`.
    pub state: String,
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
    /// State of the order (`ordering`, `challenge_ready`, `validating`, `finalizing`), or else
    /// `wanted`, `issued` or `backoff`. Omitted for a user-supplied certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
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

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(number: &u32) -> bool {
    *number == 0
}
