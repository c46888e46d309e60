//! An operator who keeps changing which service owns two pieces of data: renames, splits, merges,
//! swaps, rollbacks, and moves to another deployment.

use crate::client::{apply, service};
use crate::phase::Phase;
use crate::requests::{Owner, RequestKind, start_request};
use crate::world::World;
use jaco_model::command::{Command, Rollback};
use jaco_model::entity::{Deployment, ImagePin};
use jaco_model::spec::{
    Condition, Dependency, Mount, MountKind, NodeLossAction, ServiceSpec, UpdateOrder, VolumeSpec,
};
use jaco_model::{DeploymentName, ErrorCode, Millis};
use jaco_runtime_core::{DataMount, PlannedMount};
use jaco_state::{DeploymentStatus, State, deployment_status};

const DEPLOYMENTS: [&str; 2] = ["left", "right"];
/// The service that shares all data on purpose.
pub(crate) const BACKUP: &str = "backup";
/// Containers with this grace period always take a while to stop.
pub(crate) const SLOW_STOP: Millis = Millis::secs(6);

const VOLUME: &str = "books";
const DIRECTORY: &str = "/srv/journal";
/// A symlink to [`DIRECTORY`] on every host.
const LINK: &str = "/opt/journal";

/// Services with their data. Each piece has one owner, and the first service depends on the second.
const LAYOUTS: [&[(&str, &[&str])]; 6] = [
    &[("db", &[VOLUME, DIRECTORY])],
    &[("postgres", &[VOLUME, LINK])],
    &[("db", &[VOLUME]), ("queue", &[DIRECTORY])],
    &[("db", &[LINK]), ("queue", &[VOLUME])],
    &[("db", &[]), ("postgres", &[VOLUME, DIRECTORY])],
    &[("queue", &[VOLUME, "/srv/journal/../journal/wal"])],
];

/// Resolves a mount as a host does.
pub(crate) fn data_mount(planned: &PlannedMount) -> Option<DataMount> {
    let source = planned.volume.as_deref().or(planned.mount.bind_source())?.to_owned();
    let real = source.replace(LINK, DIRECTORY).replace("/../journal", "");
    Some(DataMount { source, real, target: planned.mount.target.clone() })
}

/// Now and then sends the next change. After the faults it deletes the deployment, once that
/// has come to rest.
pub(crate) fn move_data(world: &mut World) {
    let is_busy = world.requests.open().any(|request| matches!(request.owner, Owner::DataMover));
    if world.rescue.is_some() || world.backups.is_some() || is_busy {
        return;
    }
    let state = &world.ledger.newest;
    let mut ours =
        DEPLOYMENTS.iter().filter_map(|name| state.deployments.get(&DeploymentName::from(*name)));
    let live = ours.find(|deployment| deployment.deleting.is_none());
    let delete = |deployment: &Deployment| Command::Delete {
        deployment: deployment.name.clone(),
        volumes: false,
        purge: false,
    };
    let random = &mut world.random;
    let command = match (world.phase, live) {
        (Phase::Heal { .. }, Some(live)) if is_at_rest(state, live) => delete(live),
        (Phase::Chaos, None) => {
            layout(random.pick(&DEPLOYMENTS).unwrap_or_default(), random.next())
        }
        (Phase::Chaos, Some(live)) if random.chance(60) => match random.weighted(&[6, 1, 2]) {
            0 => layout(live.name.as_str(), random.next()),
            1 => Command::Rollback(Rollback {
                deployment: live.name.clone(),
                to: None,
                cause: None,
                discard_writes: false,
                restore_data: None,
                undo: None,
                expected_revision: None,
            }),
            _ => delete(live),
        },
        _ => return,
    };
    start_request(world, Owner::DataMover, RequestKind::Command(command), None);
}

/// Fails while a deployment of this operator exists, which after the faults means that services
/// wait for each other's data.
pub(crate) fn check_data_moved(world: &World) -> Result<(), String> {
    let mut deployments = world.ledger.newest.deployments.keys();
    match deployments.find(|name| DEPLOYMENTS.contains(&name.as_str())) {
        Some(name) => Err(format!("{name} does not come to rest")),
        None => Ok(()),
    }
}

/// Returns true if the deployment runs, or waits for an operator.
fn is_at_rest(state: &State, deployment: &Deployment) -> bool {
    let status = deployment_status(state, deployment).status;
    let replicas = state.replicas.values().filter(|replica| replica.deployment == deployment.name);
    let mut reasons = replicas.filter_map(|replica| replica.waiting.as_ref());
    matches!(status, DeploymentStatus::Active | DeploymentStatus::Paused)
        || reasons.any(|reason| reason.code != ErrorCode::DependsOnUnmet)
}

fn layout(deployment: &str, choice: u64) -> Command {
    let owners = LAYOUTS[choice as usize % LAYOUTS.len()];
    let mut services: Vec<_> = owners.iter().map(|(name, data)| writer(name, data)).collect();
    if let [first, second] = &mut services[..] {
        let (service, condition) = (second.name.clone(), Condition::ServiceHealthy);
        first.depends_on.push(Dependency { service, condition, required: true, restart: false });
    }
    services.push(writer(BACKUP, &[VOLUME, DIRECTORY]));
    let mut request = apply(&deployment.into(), 0, 0, 0, None);
    let pin =
        |service: &ServiceSpec| (service.name.clone(), ImagePin::registry("web:0", "sha256:web:0"));
    request.images = services.iter().map(pin).collect();
    request.spec.services =
        services.into_iter().map(|service| (service.name.clone(), service)).collect();
    let (name, driver) = (VOLUME.to_owned(), "local".to_owned());
    let volume = VolumeSpec { name, driver, external: true, ..VolumeSpec::default() };
    request.spec.volumes.insert(VOLUME.to_owned(), volume);
    Command::Apply(Box::new(request))
}

fn writer(name: &str, data: &[&str]) -> ServiceSpec {
    let mut spec = ServiceSpec { name: name.into(), ..service(0, 1) };
    for (index, source) in data.iter().enumerate() {
        let source = (*source).to_owned();
        let kind = if source == VOLUME {
            MountKind::Volume { volume: source, no_copy: false, subpath: None }
        } else {
            let (propagation, recursive, selinux) = (None, None, None);
            MountKind::Bind {
                source,
                create_host_path: true,
                propagation,
                recursive,
                selinux,
                observed: None,
            }
        };
        spec.container.mounts.push(Mount {
            kind,
            target: format!("/data{index}"),
            read_only: false,
        });
    }
    for policy in [&mut spec.update, &mut spec.rollback] {
        (policy.order, policy.max_unavailable) = (UpdateOrder::StopFirst, 1);
    }
    spec.container.stop_grace_period = SLOW_STOP;
    spec.on_node_loss.action = NodeLossAction::Wait;
    spec
}
