//! The login to a backup target.

use crate::spec::SecretText;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The credentials for the server of a backup target.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum TargetLogin {
    /// A directory needs none.
    #[default]
    None,
    S3 {
        access_key: String,
        secret_key: SecretText,
    },
    /// A private key in the format of OpenSSH.
    SshKey(SecretText),
    SshPassword(SecretText),
}
