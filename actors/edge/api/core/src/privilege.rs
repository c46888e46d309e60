//! Holds a caller without the privileged right to the rules of [`State::check_unprivileged`].
//!
//! The state machine decides again when it applies the command. The check here serves `plan`, comes
//! before any image is looked up or copied, and knows what only the nodes can tell.

#[cfg(test)]
mod tests;

use super::disabled;
use super::prepare::search;
use crate::cluster_handle::Cluster;
use jaco_endpoints::view::{DocumentsRequest, Warning};
use jaco_inspect::InventoryRequest;
use jaco_model::access::Rights;
use jaco_model::entity::ImagePin;
use jaco_model::spec::{DeploymentSpec, VolumeSpec};
use jaco_model::{Fault, ServiceName};
use jaco_state::{Candidate, State};
use std::collections::{BTreeMap, BTreeSet};

/// The admission of one apply.
pub(super) enum Admission {
    Privileged,
    /// With the volumes that have a privileged driver or options on some node.
    Unprivileged(BTreeSet<String>),
}

impl Admission {
    /// Checks everything but the images, and removes the disabled services that need the right.
    pub(super) async fn begin(
        cluster: &Cluster,
        state: &State,
        rights: &Rights,
        spec: &mut DeploymentSpec,
        warnings: &mut Vec<Warning>,
    ) -> Result<Admission, Fault> {
        if rights.privileged {
            return Ok(Admission::Privileged);
        }
        let lists_privileged_volumes = spec.mounted_volumes().next().is_some();
        let request = InventoryRequest { lists_privileged_volumes, ..InventoryRequest::default() };
        let (found, unsearched) = search(cluster, state, &request).await;
        let volumes = found.into_iter().flat_map(|(_, it)| it.privileged_volumes).collect();
        let check = |spec: &DeploymentSpec| {
            state.check_unprivileged(Candidate { spec, images: None, privileged_volumes: &volumes })
        };
        disabled::drop_refused(spec, warnings, &check);
        check(spec)?;
        if let Some(fault) = unsearched.into_iter().next()
            && let Some(name) = added_existing_volume(state, spec)
        {
            let hint = format!(
                "a token needs the privileged right to add the volume {name} unless every node answers"
            );
            return Err(fault.with("hint", hint));
        }
        Ok(Admission::Unprivileged(volumes))
    }

    /// Checks that no privileged service gets another image.
    pub(super) fn finish(
        &self,
        state: &State,
        spec: &DeploymentSpec,
        images: &BTreeMap<ServiceName, ImagePin>,
    ) -> Result<(), Fault> {
        let Admission::Unprivileged(privileged_volumes) = self else { return Ok(()) };
        state.check_unprivileged(Candidate { spec, images: Some(images), privileged_volumes })
    }
}

/// Drops the claim that the project directory is on this node, which any caller can make.
pub(super) fn without_host(rights: &Rights, mut documents: DocumentsRequest) -> DocumentsRequest {
    if let Some(project) = documents.project.as_mut().filter(|_| !rights.privileged) {
        project.host_id.clear();
    }
    documents
}

/// Returns a volume that the current revision does not mount, and that a node may already have.
fn added_existing_volume<'a>(state: &State, spec: &'a DeploymentSpec) -> Option<&'a str> {
    let current = state.current(&spec.name).into_iter().flat_map(|it| it.spec.mounted_volumes());
    let current: BTreeSet<_> = current.map(|it| (&it.name, it.per_replica)).collect();
    let mut added =
        spec.mounted_volumes().filter(|it| !current.contains(&(&it.name, it.per_replica)));
    // A node compares the options of any other volume before it mounts it.
    let may_exist = |it: &&VolumeSpec| {
        it.external || it.per_replica || state.volumes_named(&it.name).next().is_some()
    };
    added.find(may_exist).map(|it| it.name.as_str())
}
