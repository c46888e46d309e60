//! Tells an update that cannot migrate data from one that may.

use jaco_model::entity::{Instance, RevisionRecord, RolloutState};
use jaco_model::spec::{ContainerSpec, FileMount};
use jaco_model::{Revision, ServiceName};
use jaco_state::State;

/// Returns true if the instance belongs to an unfinished update that runs the same program on the
/// same data as the last revision that worked. It has nothing to migrate, so a rollback is safe.
pub fn is_update_of_same_program(state: &State, instance: &Instance) -> bool {
    let Some(from) = updated_from(state, instance) else { return false };
    let before = state.revision(&instance.deployment, from);
    let after = state.revision(&instance.deployment, instance.revision);
    before.zip(after).is_some_and(|(old, new)| has_same_program(old, new, &instance.service))
}

/// Returns `None` for a first start and for a restart, which have no revision to return to.
fn updated_from(state: &State, instance: &Instance) -> Option<Revision> {
    let rollout = state.rollouts.get(&(instance.deployment.clone(), instance.service.clone()))?;
    if rollout.to != instance.revision || rollout.state == RolloutState::Completed {
        return None;
    }
    rollout.from.filter(|from| *from != rollout.to)
}

fn has_same_program(before: &RevisionRecord, after: &RevisionRecord, name: &ServiceName) -> bool {
    let Some((old, new)) = before.spec.services.get(name).zip(after.spec.services.get(name)) else {
        return false;
    };
    let old = &old.container;
    let new = &new.container;
    before.images.get(name).map(|pin| &pin.digest) == after.images.get(name).map(|pin| &pin.digest)
        && old.entrypoint == new.entrypoint
        && old.command == new.command
        // Another volume may hold data of an older version.
        && old.mounts == new.mounts
        // With an image such as `python`, the mounted files of the project are the program.
        && project_files(old).eq(project_files(new))
}

fn project_files(container: &ContainerSpec) -> impl Iterator<Item = &FileMount> {
    container.files.iter().filter(|file| file.source.project_path().is_some())
}
