//! Gets the images and the uploaded files of a group before its services stop.

use crate::volumes::Volumes;
use futures_util::future::try_join_all;
use jaco_model::entity::{GroupKey, RevisionRecord};
use jaco_model::spec::ServiceSpec;
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_runtime::{PullFault, PullReason, WantedImage};
use jaco_state::{DataGroup, State};

/// Gets all that the group's containers of the current revision need from elsewhere.
pub(crate) async fn all(
    volumes: &Volumes,
    state: &State,
    group: &DataGroup,
    me: &NodeId,
) -> Result<(), Fault> {
    let Some(revision) = state.current(&group.key.deployment) else { return Ok(()) };
    let services = services_of(revision, group);
    images(volumes, state, &group.key, &services, me).await?;
    for service in services {
        for file in &service.container.files {
            volumes.content.fetch(&file.content).await?;
        }
    }
    Ok(())
}

/// Gets the images that declare volumes. Only the image tells their paths, and that of a stopped
/// service may have been pruned.
pub(crate) async fn images_with_volumes(
    volumes: &Volumes,
    state: &State,
    group: &DataGroup,
    me: &NodeId,
) -> Result<(), Fault> {
    let Some(revision) = state.current(&group.key.deployment) else { return Ok(()) };
    let mut services = services_of(revision, group);
    services.retain(|service| revision.with_anonymous_volumes.contains(&service.name));
    images(volumes, state, &group.key, &services, me).await
}

fn services_of<'a>(revision: &'a RevisionRecord, group: &DataGroup) -> Vec<&'a ServiceSpec> {
    group.services.iter().filter_map(|name| revision.spec.services.get(name)).collect()
}

pub(crate) async fn images(
    volumes: &Volumes,
    state: &State,
    group: &GroupKey,
    services: &[&ServiceSpec],
    me: &NodeId,
) -> Result<(), Fault> {
    let Some(revision) = state.current(&group.deployment) else { return Ok(()) };
    let arch = state.nodes.get(me).map_or("", |node| &node.facts.platform.arch);
    let mut pulls = Vec::new();
    for service in services {
        let Some(pin) = revision.images.get(&service.name) else { continue };
        let image = WantedImage {
            pin: pin.for_arch(arch),
            policy: service.container.pull_policy,
            platform: service.container.platform.clone(),
        };
        pulls.push(pull(volumes, group, image));
    }
    try_join_all(pulls).await.map(drop)
}

pub(crate) async fn pull(
    volumes: &Volumes,
    group: &GroupKey,
    image: WantedImage,
) -> Result<(), Fault> {
    let reference = image.pin.reference.clone();
    let pulled = volumes.driver()?.pull_ahead(group.deployment.clone(), image).await;
    pulled.map_err(|fault| not_pulled(&reference, &fault))
}

fn not_pulled(reference: &str, fault: &PullFault) -> Fault {
    let is_full = fault.reason == PullReason::DiskFull;
    let code = if is_full { ErrorCode::NoSpace } else { ErrorCode::ImagePullFailed };
    Fault::new(code, format!("cannot get the image {reference}: {}", fault.message))
        .with_image(reference)
        .with_pull_reason(fault.reason)
}
