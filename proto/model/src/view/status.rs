//! The change of a route.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The planned change to one route.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RouteChange {
    /// `add`, `change` or `remove`.
    pub action: String,
    pub domain: String,
    pub path: String,
    /// The guards after the change, or those of a removed route.
    pub guards: Vec<String>,
}
