//! The images of an engine, and the login to a registry.

use crate::WallMs;
use crate::data::ImageLayout;
use crate::spec::SecretText;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An image in one engine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct EngineImage {
    /// The engine's image id.
    pub id: String,
    /// All `repository@digest` names of the image.
    pub repo_digests: Vec<String>,
    /// Architecture, such as `amd64`.
    pub arch: String,
    /// Size in bytes.
    pub size: u64,
    /// Time of the last build or `docker tag`. Docker's classic image store does not set it on load
    /// or pull.
    pub tagged_at: Option<WallMs>,
    /// True if this apply has built the image, so that no other of its name may stand in for it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub built: bool,
    /// The TCP ports of its `EXPOSE` instructions; `None` from a sender that does not read them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exposed_ports: Option<Vec<u16>>,
    /// `None` from a sender that does not read it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub layout: Option<ImageLayout>,
}

impl EngineImage {
    /// Returns the value for `exposed_ports`, from the `Config` of an inspected image.
    pub fn ports_of(config: &serde_json::Value) -> Vec<u16> {
        let names = config["ExposedPorts"].as_object().into_iter().flat_map(|ports| ports.keys());
        names.filter_map(|name| name.trim_end_matches("/tcp").parse().ok()).collect()
    }
}

/// A credential with its secret. Body of `POST /v1/registries`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Login {
    /// `host[:port][/namespace…]`.
    pub registry: String,
    /// The user, or [`Login::TOKEN_USER`].
    pub username: String,
    /// The password or token.
    pub secret: SecretText,
}

impl Login {
    /// The user name by which Docker marks an identity token.
    pub const TOKEN_USER: &str = "<token>";
}
