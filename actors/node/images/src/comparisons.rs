//! Has nodes compare the new digest of a followed tag with those that the follow's core names.

use crate::calls::Compare;
use crate::{Images, failed};
use jaco_image_follow_core::{Candidate, TagLookup};
use jaco_model::entity::ImagePin;
use jaco_model::error::PullReason;
use jaco_model::image::familiar;
use jaco_model::spec::PullPolicy;
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId};
use jaco_runtime::WantedImage;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Two digests of a tag, and the platform whose images are compared.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Comparison {
    /// The deployment whose credentials are used.
    deployment: DeploymentName,
    /// In canonical form.
    reference: String,
    known: String,
    head: String,
    arch: String,
    platform: Option<String>,
}

impl Images {
    /// Returns the value of [`jaco_image_follow_core::FoundTag::equal_digests`].
    pub(crate) async fn find_equal_digests(
        &self,
        tag: &TagLookup,
        head: &str,
    ) -> Result<BTreeMap<DeploymentName, String>, Fault> {
        let mut outcomes = self.comparisons.lock().await;
        outcomes.retain(|earlier, _| earlier.reference != tag.reference || earlier.head == head);
        drop(outcomes);
        let mut equal = BTreeMap::new();
        for candidate in tag.candidates(&self.state(), head) {
            let is_decided = equal.contains_key(&candidate.deployment);
            if !is_decided && self.is_equal_everywhere(tag, &candidate, head).await? {
                equal.insert(candidate.deployment, candidate.digest);
            }
        }
        Ok(equal)
    }

    async fn is_equal_everywhere(
        &self,
        tag: &TagLookup,
        candidate: &Candidate,
        head: &str,
    ) -> Result<bool, Fault> {
        for (platform, node) in &candidate.platforms {
            let comparison = Comparison {
                deployment: candidate.deployment.clone(),
                reference: tag.reference.clone(),
                known: candidate.digest.clone(),
                head: head.to_owned(),
                arch: platform.arch.clone(),
                platform: platform.requested.clone(),
            };
            if !self.compare_on(node, comparison).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn compare_on(&self, node: &NodeId, comparison: Comparison) -> Result<bool, Fault> {
        let earlier = self.comparisons.lock().await.get(&comparison).copied();
        if let Some(is_equal) = earlier {
            return Ok(is_equal);
        }
        let reply = self.cluster.rpc().call(node, Compare { compare: comparison.clone() });
        match reply.await {
            Ok(is_equal) => {
                self.comparisons.lock().await.insert(comparison, is_equal);
                Ok(is_equal)
            }
            Err(fault) if is_registry_outage(&fault) => Err(fault),
            // A node that is down, or a digest that is gone, must not hold up updates.
            Err(fault) => {
                tracing::warn!(
                    image = comparison.reference,
                    fault.message,
                    "cannot compare two digests, so the image counts as new"
                );
                Ok(false)
            }
        }
    }

    pub(crate) async fn compare_here(&self, comparison: &Comparison) -> Result<bool, Fault> {
        let known = self.fetch_compared(comparison, &comparison.known).await?;
        let head = self.fetch_compared(comparison, &comparison.head).await?;
        let engine = self.engine().await?;
        engine.has_equal_images(&known, &head, &comparison.arch).await.map_err(failed(&head))
    }

    /// Returns the exact name of an image once this node's engine has it.
    async fn fetch_compared(&self, comparison: &Comparison, digest: &str) -> Result<String, Fault> {
        let reference = familiar(&comparison.reference);
        let pin = ImagePin::registry(reference, digest);
        let exact = pin.exact_name();
        if self.find(&exact).await?.is_some() {
            return Ok(exact);
        }
        let engine = self.engine().await?;
        let logins = self.logins_for(&comparison.deployment, reference, &[]).await;
        self.note_pulled(&pin).await;
        let image =
            WantedImage { pin, policy: PullPolicy::Missing, platform: comparison.platform.clone() };
        // A peer would send the whole image, while the registry sends only the layers that differ.
        engine.pull_image(image, &logins).await.map_err(failed(reference))?;
        Ok(exact)
    }
}

fn is_registry_outage(fault: &Fault) -> bool {
    fault.code == ErrorCode::ImagePullFailed
        && fault.pull_reason().is_some_and(PullReason::is_outage)
}
