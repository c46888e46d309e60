//! A string wrapper that keeps secrets out of debug output.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The content of a secret. It is stored and replicated with the state, but never appears in API
/// responses, logs or `Debug` output.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct SecretText(String);

impl SecretText {
    pub fn new(text: impl Into<String>) -> SecretText {
        SecretText(text.into())
    }

    /// Returns the plain text.
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for SecretText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "(secret, {} bytes)", self.0.len())
    }
}
