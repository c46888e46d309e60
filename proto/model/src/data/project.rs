//! Finds the members of a project's group, which the top-level `standby` or `backup` makes.
//!
//! Linked services join or stay out together. Only a node can tell that an image declares a volume,
//! so the caller says which services have one.

use super::{CopyObstacle, DataUse, declared_data, groups};
use crate::ServiceName;
use crate::entity::GroupOwner;
use crate::spec::{BackupSpec, DeploymentSpec, ServiceMode, ServiceSpec};
use std::collections::BTreeSet;

impl DeploymentSpec {
    pub fn project_backup(&self) -> Option<&BackupSpec> {
        self.project_data.as_ref()?.backup.as_ref()
    }

    pub fn backup_of(&self, owner: GroupOwner<'_>) -> Option<&BackupSpec> {
        match owner {
            GroupOwner::Project => self.project_backup(),
            GroupOwner::Service(name) => self.services.get(name)?.backup.as_deref(),
        }
    }

    /// Returns the backup of the project, and then those of its services.
    pub fn backups(&self) -> impl Iterator<Item = &BackupSpec> {
        let own = self.services.values().filter_map(|service| service.backup.as_deref());
        self.project_backup().into_iter().chain(own)
    }
}

/// Returns the members, or none without the project's keys. Those with `backup` come first,
/// then lasting ones before jobs, and writers before readers.
pub fn project_members<'a>(
    spec: &'a DeploymentSpec,
    with_anonymous_volumes: &BTreeSet<ServiceName>,
) -> Vec<&'a ServiceSpec> {
    if spec.project_data.is_none() {
        return Vec::new();
    }
    let has_data = |service: &&ServiceSpec| {
        declares_data(spec, service)
            || (with_anonymous_volumes.contains(&service.name) && may_join_project(spec, service))
    };
    let mut members = Vec::new();
    for linked in groups(spec) {
        if linked.iter().any(has_data) && !linked.iter().any(|service| stays_out(spec, service)) {
            members.extend(linked);
        }
    }
    members.sort_by_cached_key(|service| {
        let is_job = spec.job(service).is_some();
        (service.backup.is_none(), is_job, !service.writes_data(), service.name.clone())
    });
    members
}

/// Returns true if a volume of its image makes the service a member. One that could not move with
/// the others stays out, because it would cost them their standby.
pub fn may_join_project(spec: &DeploymentSpec, service: &ServiceSpec) -> bool {
    let is_obstacle = |used: &DataUse<'_>| CopyObstacle::of_mount(used, &[]).is_some();
    let mut owners =
        service.namespace_owners().into_iter().flat_map(|name| spec.services.get(name));
    !stays_out(spec, service)
        && keeps_anonymous_volumes(spec, service)
        && !declared_data(spec, service).iter().any(is_obstacle)
        && owners.all(|owner| declares_data(spec, owner) && !stays_out(spec, owner))
}

/// Returns false if the anonymous volumes of a service end with each container.
pub fn keeps_anonymous_volumes(spec: &DeploymentSpec, service: &ServiceSpec) -> bool {
    !spec.has_scratch_volumes(service) && !service.has_explicit_start_first()
}

fn stays_out(spec: &DeploymentSpec, service: &ServiceSpec) -> bool {
    service.mode == ServiceMode::Global
        || spec.project_data.as_ref().is_none_or(|data| data.separate.contains(&service.name))
}

fn declares_data(spec: &DeploymentSpec, service: &ServiceSpec) -> bool {
    let is_kept = |used: &DataUse<'_>| {
        used.is_part() && (!used.source.is_anonymous() || keeps_anonymous_volumes(spec, service))
    };
    service.backup.is_some() || declared_data(spec, service).iter().any(is_kept)
}
