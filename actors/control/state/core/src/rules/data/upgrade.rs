//! The data of a PostgreSQL service, and the revisions that wait for a switch of such data.

use crate::State;
use jaco_model::command::ApplyDeployment;
use jaco_model::data::{DataSource, part_at};
use jaco_model::entity::{DataDirectory, DataOperation, DataPhase, Part, Replica, RevisionRecord};
use jaco_model::spec::DeploymentSpec;
use jaco_model::template::Task;
use jaco_model::{DeploymentName, Revision, ServiceName};

impl State {
    /// Returns the replica of a service that has exactly one.
    pub fn only_replica(&self, name: &DeploymentName, service: &ServiceName) -> Option<&Replica> {
        let mut replicas = self.replicas_of(&(name.clone(), service.clone()));
        let first = replicas.next()?;
        replicas.next().is_none().then_some(&**first)
    }

    /// Returns the volume or host directory in which `spec` gives the only replica of a service its
    /// data directory. Returns `None` for network storage, of which JACO makes no copies.
    pub fn part_of_server(
        &self,
        spec: &DeploymentSpec,
        service: &ServiceName,
        directory: &DataDirectory,
    ) -> Option<(Part, DataSource)> {
        let slot = &self.only_replica(&spec.name, service)?.slot;
        let home = self.home_of(&spec.name, service, slot);
        let node = home.and_then(|home| self.nodes.get(home)).map(AsRef::as_ref);
        let task = Task { node, ..Task::of_slot(spec, spec.services.get(service)?, slot) };
        part_at(spec, task, &directory.mount)
    }

    /// Returns the operation for whose switch the next revision of a deployment waits.
    pub fn operation_before_revision(&self, name: &DeploymentName) -> Option<&DataOperation> {
        self.open_operations().find(|open| {
            open.group.deployment == *name
                && open.phase < DataPhase::Switched
                && open.tied_revision().is_some()
        })
    }

    /// Returns the operations of the undo that the next revision of a deployment waits for, oldest first.
    pub fn unswitched_undo(&self, name: &DeploymentName) -> Vec<&DataOperation> {
        let is_own = |open: &&DataOperation| {
            open.group.deployment == *name && open.phase < DataPhase::Switched && open.is_undo()
        };
        self.open_operations().filter(is_own).collect()
    }

    /// Returns the newest revision before the last upgrade of data in which a service had this image,
    /// unless the service has it now.
    pub fn revision_before_upgrade(
        &self,
        name: &DeploymentName,
        service: &ServiceName,
        image: &str,
    ) -> Option<Revision> {
        let changed_in = self.deployments.get(name)?.data_changed_in?;
        let has_image = |record: &RevisionRecord| {
            record.images.get(service).is_some_and(|pin| pin.reference == image)
        };
        if has_image(self.current(name)?) {
            return None;
        }
        let earlier = self.revisions.range((name.clone(), Revision(0))..(name.clone(), changed_in));
        Some(earlier.map(|(_, record)| record).rev().find(|record| has_image(record))?.number)
    }

    /// Returns the steps that give up the data of an upgrade which has switched, if its former standby
    /// has the data from before.
    pub fn way_without_upgraded_data(&self, operation: &DataOperation) -> Option<String> {
        let before = operation.as_upgrade()?.revision.number.0.saturating_sub(1);
        let group = self.group(&operation.group)?;
        let mut sets = self.retired_sets(&group);
        sets.retain(|set| operation.phase == DataPhase::Switched && self.is_alive(set.node));
        let number = sets.iter().max_by_key(|set| set.retired_at)?.number();
        Some(format!(
            "go on from before the upgrade with `{} --copy {number}` and then `jaco rollback {} \
             --to {before}`",
            group.promote_command(),
            group.key.deployment
        ))
    }

    /// Returns the applies that wait for a switch. Their files and images are in use like those of a
    /// revision.
    pub fn pending_applies(&self) -> impl Iterator<Item = &ApplyDeployment> {
        self.open_operations().filter_map(|open| open.tied_revision()?.pending_apply())
    }
}
