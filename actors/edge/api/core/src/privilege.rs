//! Applies the rules of [`State::check_unprivileged`] to a caller without the privileged right.
//!
//! The state machine decides again when it applies the command. The check here serves `plan`, comes
//! before any image is looked up or copied, and knows what only the nodes can tell.

use crate::decision::Findings;
use crate::disabled;
use crate::facts::{Facts, Undecided};
use crate::inventory::{InventoryRequest, Search};
use jaco_endpoints::view::ProjectFiles;
use jaco_model::access::Rights;
use jaco_model::entity::ImagePin;
use jaco_model::spec::{DeploymentSpec, VolumeSpec};
use jaco_model::{Fault, ServiceName};
use jaco_state::{Candidate, State};
use std::collections::{BTreeMap, BTreeSet};

/// The admission of one apply.
pub(crate) enum Admission {
    Privileged,
    /// With the volumes that have a privileged driver or options on some node.
    Unprivileged(BTreeSet<String>),
}

impl Admission {
    /// Checks everything but the images, and removes the disabled services that need the right.
    pub(crate) fn begin(
        rights: &Rights,
        facts: &Facts,
        spec: &mut DeploymentSpec,
        findings: &mut Findings,
    ) -> Result<Admission, Undecided> {
        if rights.privileged {
            return Ok(Admission::Privileged);
        }
        let state = &*facts.state;
        let lists_privileged_volumes = spec.mounted_volumes().next().is_some();
        let request = InventoryRequest { lists_privileged_volumes, ..InventoryRequest::default() };
        let Search { found, unsearched } = facts.search(request)?;
        let volumes =
            found.into_iter().flat_map(|(_, inventory)| inventory.privileged_volumes).collect();
        let check = |spec: &DeploymentSpec| {
            state.check_unprivileged(Candidate { spec, images: None, privileged_volumes: &volumes })
        };
        disabled::drop_refused(spec, findings, &check);
        check(spec)?;
        if let Some(fault) = unsearched.into_iter().next()
            && let Some(name) = added_existing_volume(state, spec)
        {
            return Err(unknown_volume_options(fault, name).into());
        }
        Ok(Admission::Unprivileged(volumes))
    }

    /// Checks that no privileged service gets another image.
    pub(crate) fn finish(
        &self,
        state: &State,
        spec: &DeploymentSpec,
        images: &BTreeMap<ServiceName, ImagePin>,
    ) -> Result<(), Fault> {
        let Admission::Unprivileged(privileged_volumes) = self else { return Ok(()) };
        state.check_unprivileged(Candidate { spec, images: Some(images), privileged_volumes })
    }
}

/// Drops an unprivileged caller's claim that the project directory is on this node, which any caller
/// can make.
pub fn drop_host_claim(rights: &Rights, project: &mut ProjectFiles) {
    if !rights.privileged {
        project.host_id.clear();
    }
}

/// Returns a volume that the current revision does not mount, and that a node may already have.
fn added_existing_volume<'a>(state: &State, spec: &'a DeploymentSpec) -> Option<&'a str> {
    let current = state.current(&spec.name).into_iter();
    let mounted: BTreeSet<_> = current
        .flat_map(|record| record.spec.mounted_volumes())
        .map(|volume| (&volume.name, volume.per_replica))
        .collect();
    let is_added = |volume: &VolumeSpec| !mounted.contains(&(&volume.name, volume.per_replica));
    // A node compares the options of any other volume before it mounts it.
    let may_exist = |volume: &VolumeSpec| {
        volume.external || volume.per_replica || state.volumes_named(&volume.name).next().is_some()
    };
    let volume = spec.mounted_volumes().find(|volume| is_added(volume) && may_exist(volume))?;
    Some(&volume.name)
}

fn unknown_volume_options(unsearched: Fault, name: &str) -> Fault {
    let hint =
        format!("adding the volume {name} needs the privileged right unless every node answers");
    unsearched.with("hint", hint)
}
