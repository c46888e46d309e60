//! Responses for the routes of the ingress.

use super::ReplicaState;
use jaco_model::open_enum;
use jaco_model::spec::RouteOptions;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// One route.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RouteRow {
    pub domain: String,
    /// Path prefix; empty matches every path.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub path: String,
    #[serde(default, skip_serializing_if = "PathMatch::is_empty")]
    pub path_match: PathMatch,
    pub deployment: String,
    /// The target service; empty if the proxy responds itself.
    pub service: String,
    /// Port in the containers.
    pub port: Option<u16>,
    /// `auto`, `off`, or the secret with the certificate.
    pub tls: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub strip_path: bool,
    /// The options that can block a request, such as `basic_auth`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub guards: Vec<String>,
    /// Visitors get the maintenance page.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_maintenance: bool,
    /// Replicas that are receiving requests.
    pub ready_replicas: usize,
    /// Replicas that should be receiving requests.
    pub total_replicas: usize,
}

open_enum! {
    /// The way in which the path of a route is compared with that of a request.
    pub enum PathMatch {
        Segments = "segments",
        Characters = "characters",
        Exact = "exact",
    }
}

impl From<&RouteOptions> for PathMatch {
    fn from(options: &RouteOptions) -> PathMatch {
        if options.matches_exactly {
            PathMatch::Exact
        } else if options.matches_characters {
            PathMatch::Characters
        } else {
            PathMatch::Segments
        }
    }
}

/// Response to `get route`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RouteView {
    pub domain: String,
    /// In matching order.
    pub routes: Vec<RouteEntry>,
}

/// One route of a domain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RouteEntry {
    #[serde(flatten)]
    pub row: RouteRow,
    /// True if the route matches every path that no other route matches.
    pub catch_all: bool,
    /// The deployment that owns the domain.
    pub owner: String,
    pub upstreams: Vec<UpstreamRow>,
}

/// A replica behind a route.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UpstreamRow {
    pub replica: String,
    /// Empty until the replica has an address.
    #[serde(default)]
    pub ip: String,
    /// Legacy alias of `ip`.
    pub address: String,
    pub state: ReplicaState,
}
