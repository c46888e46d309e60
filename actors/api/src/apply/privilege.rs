//! Holds a caller without the privileged right to the rules of [`State::check_unprivileged`].
//!
//! The state machine decides again when it applies the command. The check here serves `plan`, comes
//! before any image is looked up or copied, and knows what only the nodes can tell.

#[cfg(test)]
mod tests;

use super::prepare::search;
use crate::cluster_handle::Cluster;
use jaco_inspect::InventoryRequest;
use jaco_model::access::Rights;
use jaco_model::entity::ImagePin;
use jaco_model::spec::DeploymentSpec;
use jaco_model::view::DocumentsRequest;
use jaco_model::{Fault, ServiceName};
use jaco_state::{Candidate, State};
use std::collections::{BTreeMap, BTreeSet};

/// The admission of one apply.
pub(super) enum Admission {
    Privileged,
    /// With the external volumes that have a privileged driver or options on some node.
    Unprivileged(BTreeSet<String>),
}

impl Admission {
    /// Checks everything but the images.
    pub(super) async fn begin(
        cluster: &Cluster,
        state: &State,
        rights: &Rights,
        spec: &DeploymentSpec,
    ) -> Result<Admission, Fault> {
        if rights.privileged {
            return Ok(Admission::Privileged);
        }
        let judged_volumes = external_volumes(spec);
        let current = state.current(&spec.name).map(|it| external_volumes(&it.spec));
        let new = judged_volumes.difference(&current.unwrap_or_default()).next().cloned();
        let request = InventoryRequest { judged_volumes, ..InventoryRequest::default() };
        let (found, unsearched) = search(cluster, state, &request).await;
        let volumes = found.into_iter().flat_map(|(_, it)| it.privileged_volumes).collect();
        state.check_unprivileged(Candidate { spec, images: None, privileged_volumes: &volumes })?;
        if let Some((name, fault)) = new.zip(unsearched.into_iter().next()) {
            let hint = format!(
                "a token needs the privileged right to add the external volume {name} unless every node answers"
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

fn external_volumes(spec: &DeploymentSpec) -> BTreeSet<String> {
    let mounted = spec.services.values().flat_map(|it| it.mounted_volumes());
    let volumes = mounted.filter_map(|key| spec.volumes.get(key));
    volumes.filter(|it| it.external).map(|it| it.name.clone()).collect()
}
