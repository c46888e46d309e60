//! The kinds of a project's paths.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The kind of file at a path of the project.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PathKind {
    Missing,
    EmptyDir,
    NonEmptyDir,
    /// A regular file of this many bytes.
    File(u64),
    /// A socket, a device, or something that cannot be read.
    Other,
}
