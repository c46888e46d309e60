//! The rate limit and the password of a route.

use crate::Millis;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A token bucket per key and node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RateLimit {
    /// Requests per `per`.
    pub requests: u32,
    pub per: Millis,
    /// Bucket capacity.
    pub burst: u32,
    pub key: RateKey,
}

/// The attribute that groups requests into buckets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "kind", content = "name")]
pub enum RateKey {
    /// One bucket per client address.
    Ip,
    /// One bucket per value of this header.
    Header(String),
    /// One bucket for the whole route.
    Route,
}

/// HTTP basic authentication for a route.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BasicAuth {
    pub realm: String,
    /// Password hashes (bcrypt, argon2id or a legacy form) by user name.
    pub users: BTreeMap<String, String>,
    /// Forward the `Authorization` header to the service.
    pub forward: bool,
    /// Forward CORS preflights, which never carry credentials, to the service.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub forward_preflights: bool,
}

impl BasicAuth {
    /// Returns true for the apr1 and SHA-1 hashes of `htpasswd`.
    pub fn is_legacy_hash(hash: &str) -> bool {
        hash.starts_with("$apr1$") || hash.starts_with("{SHA}")
    }
}
