//! Upgrades of the singleton's data and the way back: the operator's commands, a node's steps, and
//! invariant 336. Each upgrade gives the service another image. The data itself is not simulated.

use super::{DEPLOYMENT, SINGLETON};
use crate::client::apply;
use crate::event::HostId;
use crate::world::World;
use jaco_model::command::{ApplyDeployment, Command, DataReport, Rollback};
use jaco_model::entity::{
    DataDirectory, DataOperation, DataPhase, DataUpgrade, ImagePin, RestoredData, Role, UpgradeWork,
};
use jaco_model::spec::DeploymentSpec;
use jaco_postgres::Major;
use jaco_runtime_core::volume_location;
use jaco_state::State;

/// Returns an upgrade, or at times the way back from the last one.
pub(super) fn command(world: &mut World, state: &State) -> Option<Command> {
    if world.random.chance(400)
        && let Some(rollback) = way_back(state)
    {
        return Some(rollback);
    }
    let current = state.current(&DEPLOYMENT.into())?;
    let mut spec = DeploymentSpec::clone(&current.spec);
    let mut images = current.images.clone();
    let image = format!("web:{}", current.number);
    images.insert(SINGLETON.into(), ImagePin::registry(&image, format!("sha256:{image}")));
    spec.services.get_mut(SINGLETON)?.container.image = image;
    let directory = DataDirectory { mount: format!("/{SINGLETON}"), below: String::new() };
    let upgrade = Some(DataUpgrade {
        service: SINGLETON.into(),
        from: Major::new(13),
        to: Major::new(18),
        old: directory.clone(),
        new: directory,
    });
    let plain = apply(&spec.name, 0, 0, 0, Some(current.number));
    Some(Command::Apply(Box::new(ApplyDeployment { spec, images, upgrade, ..plain })))
}

fn way_back(state: &State) -> Option<Command> {
    let deployment = state.deployments.get(DEPLOYMENT)?;
    let copies =
        state.volume_copies.values().filter(|copy| copy.part.service.as_str() == SINGLETON);
    let newest =
        copies.filter(|copy| copy.role == Role::Retired).max_by_key(|copy| copy.data_as_of)?;
    Some(Command::Rollback(Rollback {
        deployment: deployment.name.clone(),
        to: Some(deployment.previous?),
        cause: None,
        discard_writes: false,
        expected_revision: Some(deployment.revision),
        restore_data: Some(RestoredData { service: SINGLETON.into(), copy: newest.key.clone() }),
        undo: None,
    }))
}

/// Returns the report of the load, once the service has stopped for it.
///
/// Invariant 336: the old version's private server would start now, and must be alone on its data.
pub(super) fn load(
    world: &mut World,
    host: HostId,
    state: &State,
    operation: &DataOperation,
    work: &UpgradeWork,
) -> Option<DataReport> {
    if operation.phase != DataPhase::Finishing {
        return None;
    }
    let old = volume_location(state, &work.copy.name, &operation.node)?;
    let engine = &world.host(host).engine;
    if engine.containers().any(|facts| facts.running && facts.volumes.contains(&old)) {
        world.violate(format!("invariant 336: {host} loads {old} while a container runs on it"));
    }
    Some(DataReport::Upgraded { operation: operation.id })
}
