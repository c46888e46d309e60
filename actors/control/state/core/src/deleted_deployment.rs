//! The record of a deployment that was deleted without its volumes (ADR 0123).
//!
//! It has all that the next apply of that name needs to go on with the data, and that no record of a
//! volume has. That apply takes it over. Otherwise it ends with the last of the data.

use crate::State;
use crate::store::{Entity, Visit};
use jaco_codec::impl_json;
use jaco_model::data::{DataSource, DataUse, Storage, declared_data};
use jaco_model::database::Database;
use jaco_model::entity::{Deployment, ImagePin, RetiredService, RevisionRecord, Role, Volume};
use jaco_model::local_backup::Incarnation;
use jaco_model::{DeploymentName, ServiceName, WallMs, level};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The remains of a deleted deployment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedDeployment {
    pub name: DeploymentName,
    /// The secrets and configs from before this time go with the last of the data.
    pub deleted_at: WallMs,
    /// As in [`jaco_model::entity::Deployment::retired`].
    pub retired: BTreeMap<ServiceName, RetiredService>,
    /// The images that have written the data of its known databases.
    pub database_images: BTreeMap<ServiceName, ImagePin>,
    /// It has written to a host path or an external volume, whose removal JACO would not notice.
    pub has_outside_data: bool,
    /// The next apply goes on with it, and so with the local backups.
    #[serde(default, skip_serializing_if = "Incarnation::is_default")]
    pub incarnation: Incarnation,
}

impl Entity for DeletedDeployment {
    fn visit_times(&mut self, visit: Visit<'_>) {
        visit(&mut self.deleted_at);
        self.retired.values_mut().for_each(|service| visit(&mut service.removed_at));
    }
}

impl_json!(DeletedDeployment);

impl State {
    /// Returns the record that a deployment leaves if it is purged at `now`.
    pub(crate) fn remains_of(
        &self,
        deployment: &Deployment,
        now: WallMs,
    ) -> Option<DeletedDeployment> {
        let current = self.current(&deployment.name)?;
        let mut database_images = current.images.clone();
        database_images.retain(|service, pin| {
            let has_data =
                current.spec.services.get(service).is_some_and(|own| current.has_data(own));
            has_data && Database::of_image(&pin.reference).is_some()
        });
        Some(DeletedDeployment {
            name: deployment.name.clone(),
            deleted_at: now,
            retired: deployment.retired.clone(),
            database_images,
            has_outside_data: writes_outside(current),
            incarnation: deployment.incarnation,
        })
    }

    /// Returns true if the secrets and configs outlast a deletion without volumes, which has begun.
    pub fn keeps_objects_of(&self, deployment: &Deployment) -> bool {
        let remains = self.remains_of(deployment, self.cluster_time());
        remains.is_some_and(|remains| self.has_data_of(&remains))
    }

    /// Returns true if a deployment is gone, and has left something for a deletion with volumes.
    pub fn has_remains(&self, name: &DeploymentName) -> bool {
        self.feature_level() >= level::DELETED_DEPLOYMENTS
            && !self.deployments.contains_key(name)
            && (self.deleted_deployments.contains_key(name)
                || self.remaining_volumes(name).next().is_some())
    }

    /// Returns the volumes that go with the remains of a deleted deployment.
    pub fn remaining_volumes<'a>(
        &'a self,
        name: &'a DeploymentName,
    ) -> impl Iterator<Item = &'a Volume> {
        self.volumes.values().map(AsRef::as_ref).filter(move |volume: &&Volume| {
            volume.deployment == *name
                && !volume.removing
                && !volume.adopted
                && !self.is_volume_declared(&volume.name)
        })
    }

    /// Returns true if a deployment names this volume. One that has it as `external`, as after a
    /// rename, never takes over its record.
    pub(crate) fn is_volume_declared(&self, volume: &str) -> bool {
        let current = self.deployments.keys().filter_map(|name| self.current(name));
        let mut declared = current.flat_map(|record| record.spec.volumes.values());
        declared.any(|declared| declared.name == volume)
    }

    /// Returns true while any data of a deleted deployment is left.
    pub fn has_data_of(&self, deleted: &DeletedDeployment) -> bool {
        let name = &deleted.name;
        let mut volumes = self.volumes.values().filter(|volume| !volume.removing);
        let mut copies = self.volume_copies.values().filter(|copy| copy.role != Role::Removing);
        deleted.has_outside_data
            || deleted.retired.values().any(|service| !service.homes.is_empty())
            || volumes.any(|volume| volume.deployment == *name)
            || copies.any(|copy| copy.group.deployment == *name)
            || self.written_directories().any(|(_, written)| written.deployment == *name)
    }
}

fn writes_outside(record: &RevisionRecord) -> bool {
    let is_outside = |used: &DataUse<'_>| {
        let holds_data = matches!(used.storage, Storage::Node | Storage::Remote);
        let is_foreign = matches!(
            used.source,
            DataSource::Directory(_) | DataSource::Volume { is_external: true, .. }
        );
        used.is_writable && holds_data && is_foreign
    };
    let mut services = record.spec.services.values();
    services.any(|service| declared_data(&record.spec, service).iter().any(is_outside))
}
