//! Reads the configuration of a pinned image, from any engine that has it.

use crate::{Images, failed};
use jaco_model::view::EngineImage;
use jaco_model::{DeploymentName, Fault};
use jaco_runtime::{PullFault, PullReason, WantedImage};
use jaco_views::ProjectFiles;
use std::collections::BTreeSet;

impl Images {
    /// Returns one `field` of an image, or `None` if no engine that reports the field has the image.
    /// With `may_fetch`, this node's engine gets it in that case.
    pub async fn read_config<T>(
        &self,
        deployment: &DeploymentName,
        image: WantedImage,
        caller: &ProjectFiles,
        may_fetch: bool,
        field: fn(EngineImage) -> Option<T>,
    ) -> Result<Option<T>, Fault> {
        let exact = image.pin.exact_name();
        let reference = &image.pin.reference.clone();
        let callers = caller.images.get(reference).filter(|built| built.id == image.pin.digest);
        if let Some(value) = callers.cloned().and_then(field) {
            return Ok(Some(value));
        }
        if let Some(own) = self.find(&exact).await? {
            return Ok(field(own));
        }
        let known = self.peer_copies(&exact).await.into_values().flatten().find_map(field);
        if known.is_some() || !may_fetch {
            return Ok(known);
        }
        let Some(driver) = self.driver.get() else { return Ok(None) };
        let logins = self.logins_for(deployment, reference, &caller.logins).await;
        let engine = self.engine().await?;
        self.note_pulled(&image.pin).await;
        let pulls = driver.pulls();
        let fetch = |image| pulls.fetch(&engine, image, &logins);
        fetch_for_any(image, self.node_platforms(), fetch).await.map_err(failed(reference))?;
        Ok(self.find(&exact).await?.and_then(field))
    }

    fn node_platforms(&self) -> BTreeSet<String> {
        let state = self.state();
        let platforms = state.nodes.values().map(|node| &node.facts.platform);
        platforms.map(|platform| format!("{}/{}", platform.os, platform.arch)).collect()
    }
}

/// Fetches an image for one of `platforms` if it is not offered for this node, which only reads it.
async fn fetch_for_any<T, Fetching: Future<Output = Result<T, PullFault>>>(
    image: WantedImage,
    platforms: BTreeSet<String>,
    fetch: impl Fn(WantedImage) -> Fetching,
) -> Result<T, PullFault> {
    let mut result = fetch(image.clone()).await;
    if image.platform.is_some() {
        return result;
    }
    for platform in platforms {
        if result.as_ref().is_err_and(|fault| fault.reason == PullReason::NoPlatform) {
            result = fetch(WantedImage { platform: Some(platform), ..image.clone() }).await;
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::entity::ImagePin;
    use jaco_model::spec::PullPolicy;

    /// The registry offers only `linux/arm64`, and answers any other request with `refusal`.
    async fn is_fetched(platform: Option<&str>, refusal: PullReason) -> bool {
        let image = WantedImage {
            pin: ImagePin::registry("app", "sha256:1"),
            policy: PullPolicy::default(),
            platform: platform.map(str::to_owned),
        };
        let platforms = ["linux/amd64", "linux/arm64", "linux/s390x"].map(str::to_owned);
        let fetch = async |image: WantedImage| match image.platform.as_deref() {
            Some("linux/arm64") => Ok(()),
            _ => Err(PullFault::new(refusal, "refused")),
        };
        fetch_for_any(image, platforms.into(), fetch).await.is_ok()
    }

    #[tokio::test]
    async fn only_an_image_that_this_node_cannot_run_is_fetched_for_another() {
        assert!(is_fetched(None, PullReason::NoPlatform).await);
        assert!(!is_fetched(None, PullReason::Network).await);
        assert!(!is_fetched(Some("linux/amd64"), PullReason::NoPlatform).await);
    }
}
