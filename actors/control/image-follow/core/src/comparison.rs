//! [`Candidate`]: a known digest that may have the same images as a new one, and the nodes that can tell.
//!
//! The digest of an index changes with the image of any platform, and with any attestation. Docker
//! does not pass on the entries of an index, so a node of each architecture compares the images.

use crate::TagLookup;
use jaco_model::entity::{Node, NodeStatus};
use jaco_model::image::platform_arch;
use jaco_model::spec::ServiceSpec;
use jaco_model::{DeploymentName, NodeId};
use jaco_state::{FollowedImage, State};
use std::collections::{BTreeMap, BTreeSet};

/// A digest that stays the head of a deployment if it has the tag's image for each of `platforms`.
#[derive(Clone, Debug)]
pub struct Candidate {
    pub deployment: DeploymentName,
    pub digest: String,
    /// Each with the node that compares. Never empty.
    pub platforms: BTreeMap<UsedPlatform, NodeId>,
}

/// A platform on which a service runs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UsedPlatform {
    pub arch: String,
    /// The `platform` of the service.
    pub requested: Option<String>,
}

impl TagLookup {
    /// Returns the digests to compare with `head`. The first of a deployment that is equal counts.
    pub fn candidates(&self, state: &State, head: &str) -> Vec<Candidate> {
        let mut candidates = Vec::new();
        for deployment in &self.served {
            let Some(image) = state.followed_image(deployment, &self.reference) else { continue };
            let platforms = used_platforms(state, &image);
            if platforms.is_empty() {
                continue;
            }
            candidates.extend(known_digests(&image, head).into_iter().map(|digest| Candidate {
                deployment: deployment.clone(),
                digest,
                platforms: platforms.clone(),
            }));
        }
        candidates
    }
}

/// Returns the digest that runs and a head that was rolled back, if `head` is new.
fn known_digests(image: &FollowedImage<'_>, head: &str) -> Vec<String> {
    let is_known = image.runs(head)
        || image.tag.head.as_deref() == Some(head)
        || image.tag.skipped.iter().any(|skipped| skipped.digest == head);
    // A comparison pulls, which `notify` must not.
    if is_known || image.setting.notify {
        return Vec::new();
    }
    let mut pinned = image.record.digests_of(image.reference).into_values();
    let running = pinned.find(|digest| image.runs(digest));
    let skipped = image.tag.skipped_head().map(|skipped| skipped.digest.as_str());
    running.into_iter().chain(skipped).map(str::to_owned).collect()
}

fn used_platforms(state: &State, image: &FollowedImage<'_>) -> BTreeMap<UsedPlatform, NodeId> {
    let mut uses = Vec::new();
    for service in image.services() {
        let requested = &service.container.platform;
        for node in nodes_of(state, image.deployment(), service) {
            let arch = requested.as_deref().and_then(platform_arch);
            let arch = arch.unwrap_or_else(|| node.facts.platform.arch.clone());
            uses.push((UsedPlatform { arch, requested: requested.clone() }, node));
        }
    }
    uses.sort_by_key(|(_, node)| node.status != NodeStatus::Ready);
    let mut platforms = BTreeMap::new();
    for (platform, node) in uses {
        platforms.entry(platform).or_insert_with(|| node.id.clone());
    }
    platforms
}

/// A service without an instance, such as a scheduled job, may start on any node.
fn nodes_of<'a>(
    state: &'a State,
    deployment: &DeploymentName,
    service: &ServiceSpec,
) -> Vec<&'a Node> {
    let key = (deployment.clone(), service.name.clone());
    let used = BTreeSet::from_iter(state.instances_of_service(&key).map(|instance| &instance.node));
    let nodes = state.nodes.values().map(|node| &**node);
    nodes.filter(|node| used.is_empty() || used.contains(&node.id)).collect()
}
