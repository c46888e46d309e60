//! Compares two images in the engine by their content. With the containerd store the id of an image
//! is the digest of its index, so equal images can have different ids.

use crate::engine::Engine;
use jaco_runtime_core::PullFault;
use serde_json::Value;

impl Engine {
    /// Returns true if the engine has both pinned images for `arch`, with equal layers and settings.
    pub async fn has_equal_images(
        &self,
        one: &str,
        other: &str,
        arch: &str,
    ) -> Result<bool, PullFault> {
        let Some((_, one)) = self.inspect_pinned(one).await? else { return Ok(false) };
        let Some((_, other)) = self.inspect_pinned(other).await? else { return Ok(false) };
        Ok(are_equal(&one, &other, arch))
    }
}

fn are_equal(one: &Value, other: &Value, arch: &str) -> bool {
    // The containerd store may omit any field.
    let is_described = one["RootFS"]["Layers"][0].is_string() && one["Config"].is_object();
    let fields = ["Os", "Architecture", "Variant", "RootFS", "Config"];
    is_described
        && one["Architecture"] == arch
        && fields.into_iter().all(|field| one[field] == other[field])
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn image(id: &str, layers: &[&str], user: &str) -> Value {
        json!({
            "Id": id,
            "Architecture": "amd64",
            "RootFS": { "Layers": layers },
            "Config": { "User": user },
        })
    }

    #[test]
    fn images_are_equal_by_their_known_layers_and_settings() {
        let old = image("old", &["a"], "app");
        assert!(are_equal(&old, &image("new", &["a"], "app"), "amd64"));
        assert!(!are_equal(&old, &image("new", &["b"], "app"), "amd64"));
        assert!(!are_equal(&old, &image("new", &["a"], "root"), "amd64"));
        assert!(!are_equal(&old, &old, "arm64"));
        assert!(!are_equal(&image("old", &[], "app"), &image("new", &[], "app"), "amd64"));
    }
}
