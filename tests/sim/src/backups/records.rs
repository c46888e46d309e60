//! Builders of the scenario's target, services and backups.

use super::{DEPLOYMENT, RING, RING_REPLICAS, SINGLETON};
use crate::client::{apply, service};
use jaco_model::command::{Command, DataChange, NewRestore};
use jaco_model::entity::{Backup, BackupTarget, Contents, ImagePin, RestoreOptions};
use jaco_model::spec::{
    BackupSpec, Capture, Healthcheck, HealthcheckTest, Mount, MountKind, NodeLossAction, Retention,
    ServiceMode, ServiceSpec, UpdateOrder, VolumeSpec,
};
use jaco_model::{DeploymentName, Millis, NodeId, WallMs};
use jaco_state::{DataGroup, State};
use std::collections::BTreeSet;

pub(crate) const TARGET: &str = "offsite";

/// Shorter than a compose file allows, so that a run has several frequent backups.
const EVERY: Millis = Millis::secs(10);

pub(crate) fn change(change: DataChange) -> Command {
    Command::ChangeData { change: Box::new(change) }
}

pub(crate) fn target() -> Command {
    change(DataChange::StoreTarget(BackupTarget {
        name: TARGET.to_owned(),
        url: format!("s3://{TARGET}"),
        secret: "secret".into(),
        host_key: None,
        prune: true,
        owned_in: Some(1),
        repositories: BTreeSet::new(),
        created_at: WallMs(0),
    }))
}

/// Returns true for half of the seeds that pause.
pub(super) fn has_every(capture: &Capture, second: u64) -> bool {
    matches!(capture, Capture::Pause { .. }) && second % 2 == 1
}

/// Builds the deployment. All its groups are due at this second of each minute.
pub(super) fn deployment(capture: &Capture, second: u64) -> Command {
    let mut request = apply(&DEPLOYMENT.into(), 0, 0, 0, None);
    request.images.clear();
    request.spec.services.clear();
    let every = has_every(capture, second).then_some(EVERY);
    for (name, replicas) in [(SINGLETON, 1), (RING, RING_REPLICAS)] {
        let mut spec = ServiceSpec {
            singleton: name == SINGLETON,
            capture: Some(capture.clone()),
            backup: Some(Box::new(BackupSpec { every, ..backup_spec(second) })),
            ..with_volume(name, replicas)
        };
        if every.is_some() {
            spec = with_slow_check(spec);
        }
        let volume =
            VolumeSpec { per_replica: name == RING, ..volume_spec(&DEPLOYMENT.into(), name) };
        request.images.insert(name.into(), ImagePin::registry("web:0", "sha256:web:0"));
        request.spec.services.insert(name.into(), spec);
        request.spec.volumes.insert(name.to_owned(), volume);
    }
    Command::Apply(Box::new(request))
}

/// Builds a service that mounts the volume of its name.
pub(crate) fn with_volume(name: &str, replicas: u32) -> ServiceSpec {
    let mode = ServiceMode::Replicated { replicas };
    let mut spec = ServiceSpec { name: name.into(), mode, ..service(0, 1) };
    spec.container.mounts.push(volume_mount(name));
    for policy in [&mut spec.update, &mut spec.rollback] {
        (policy.order, policy.max_unavailable) = (UpdateOrder::StopFirst, 1);
    }
    spec.on_node_loss.action = NodeLossAction::Wait;
    spec
}

/// Adds a health check whose interval is longer than that between the pauses of its group.
pub(crate) fn with_slow_check(mut service: ServiceSpec) -> ServiceSpec {
    service.container.healthcheck = Some(Healthcheck {
        test: HealthcheckTest::Shell("true".to_owned()),
        interval: Some(Millis::secs(30)),
        timeout: None,
        retries: None,
        start_period: None,
        start_interval: None,
    });
    service
}

pub(crate) fn volume_mount(key: &str) -> Mount {
    let kind = MountKind::Volume { volume: key.to_owned(), no_copy: false, subpath: None };
    Mount { kind, target: format!("/{key}"), read_only: false }
}

pub(crate) fn volume_spec(deployment: &DeploymentName, key: &str) -> VolumeSpec {
    let name = format!("jaco_{deployment}_{key}");
    VolumeSpec { name, driver: "local".to_owned(), ..VolumeSpec::default() }
}

/// Builds a backup that is due at this second of each minute.
pub(crate) fn backup_spec(second: u64) -> BackupSpec {
    BackupSpec {
        to: TARGET.to_owned(),
        schedule: format!("{second} * * * * *"),
        timezone: "UTC".to_owned(),
        keep: Retention::default(),
        dump: None,
        files: true,
        before: None,
        after: None,
        exclude: Vec::new(),
        timeout: Millis::secs(40),
        every: None,
    }
}

pub(crate) fn restore(state: &State, group: &DataGroup, node: NodeId) -> Command {
    let (backup, target, key) = (backup_of(state, group), TARGET.to_owned(), &group.key);
    let new = NewRestore {
        group: key.clone(),
        member: None,
        target,
        from: key.clone(),
        backup,
        node,
        options: RestoreOptions::default(),
        replay: None,
    };
    change(DataChange::Restore(new))
}

/// Builds a backup of the group as it is now.
pub(crate) fn backup_of(state: &State, group: &DataGroup) -> Backup {
    let (time, parts) = (state.cluster_time(), group.parts.iter().map(|(part, _)| part.clone()));
    Backup {
        id: format!("{:064x}", time.0),
        time,
        size: 1_000,
        added: 100,
        paused: None,
        is_verified: true,
        contents: Contents { parts: parts.collect(), ..Contents::default() },
    }
}
