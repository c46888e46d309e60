//! The effect of a planned stop on visitors.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The effect of a change on the visitors of some addresses. It only informs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VisitorsView {
    pub deployment: String,
    /// Routes such as `shop.example.com/api`, and published ports such as `port 5432`.
    pub addresses: Vec<String>,
    /// The expected length of the interruption. Omitted if nothing was observed or estimated, or if
    /// a service does not come back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected_seconds: Option<u64>,
    /// True if requests are expected to fail, and not only to wait.
    pub expects_errors: bool,
    /// All of this as one sentence.
    pub message: String,
}
