//! Requests and responses for tokens, the caller's identity and the cluster CA.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Body of `POST /v1/tokens`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TokenRequest {
    /// The identity in the audit log.
    pub name: String,
    /// At least one of `read`, `deploy:<name>`, `deploy` and `admin`.
    pub scopes: Vec<String>,
    /// Allow services that can reach the host.
    #[serde(default)]
    pub allows_privileged: bool,
    /// Lifetime of the token; unlimited by default.
    pub ttl_ms: Option<u64>,
}

/// Response to `token issue`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct IssuedTokenView {
    pub identity: String,
    /// `JACOT-<digest>-<secret>`; shown once.
    pub token: String,
    pub scopes: Vec<String>,
    pub allows_privileged: bool,
    /// RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<String>,
}

/// Omits the token.
impl fmt::Debug for IssuedTokenView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IssuedTokenView").field("identity", &self.identity).finish_non_exhaustive()
    }
}

/// A row of `token list`. Times are RFC 3339.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TokenView {
    pub identity: String,
    pub issued_at: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revoked_at: Option<String>,
    pub scopes: Vec<String>,
    pub allows_privileged: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<String>,
    /// The first use on the latest day (UTC) with a use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_used_at: Option<String>,
    pub issued_by: String,
}

/// Response to `token revoke`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RevokedTokenView {
    pub identity: String,
    pub revoked: bool,
    /// The tokens that the token issued, directly or through others, and that were live.
    pub issued_tokens: Vec<String>,
    /// The number of unused join tokens that any of them issued.
    pub issued_join_tokens: u32,
    /// The issued tokens and join tokens were revoked too.
    pub issued_revoked: bool,
}

/// Response to `whoami`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WhoamiView {
    /// The token's name, or `local`.
    pub identity: String,
    /// Id and name of the local user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub os_user: Option<String>,
    pub scopes: Vec<String>,
    pub allows_privileged: bool,
    /// RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<String>,
}

/// Response to `ca show`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CaView {
    /// `sha256:<64 hex digits>`, of the root's SubjectPublicKeyInfo.
    pub ca_digest: String,
    /// RFC 3339.
    pub expires_at: String,
    /// The root certificate.
    pub ca_pem: String,
    /// The time of the last rekey, RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rekeyed_at: Option<String>,
    /// `host:port` of the API of the node that answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<String>,
}
