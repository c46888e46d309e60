//! The differences between two revisions, in a form that a `read` token may see.

use jaco_model::open_enum;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Selects two revisions of a deployment.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangesQuery {
    /// Without it, every field counts as added.
    pub from: Option<u64>,
    /// Defaults to the current revision.
    pub to: Option<u64>,
}

/// A field that differs. It has neither `from` nor `to` if its values could be secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FieldChange {
    /// The path in the documents, such as `services.web.image`.
    pub field: String,
    pub change: ChangeKind,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
}

open_enum! {
    /// The way in which a field differs.
    pub enum ChangeKind {
        Added = "added",
        Removed = "removed",
        Changed = "changed",
    }
}
