//! The change of a route.

use jaco_model::open_enum;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The planned change to one route.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RouteChange {
    pub action: RouteAction,
    pub domain: String,
    pub path: String,
    /// The guards after the change, or those of a removed route.
    pub guards: Vec<String>,
    /// The route shows its maintenance page now, and will not afterwards.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ends_maintenance: bool,
}

open_enum! {
    /// The effect of an apply on one route.
    pub enum RouteAction {
        Add = "add",
        Change = "change",
        Remove = "remove",
    }
}
