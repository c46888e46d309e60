//! Finds retired deployments, and recovers one (ADR 0136).
//!
//! A recovery leaves what a deletion without volumes would have left. The revision that follows in
//! the same entry takes that over, as any first revision does.
//!
//! Tested by `tests/previews/retired_deployments.rs` of the API's core.

use crate::{DeletedDeployment, State, being_deleted, host_of};
use jaco_model::entity::{CopyKey, Object, Role, Volume};
use jaco_model::local_backup::{Incarnation, RepositoryKey};
use jaco_model::retired_deployment::{
    PendingTask, RetiredChoice, RetiredDeployment, RetiredKey, RetiredPhase, RetiredTask,
    RetiredVolume,
};
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId, prose};
use std::collections::BTreeMap;

impl State {
    /// Returns the records of a name, in any phase.
    pub fn retired_deployments_of<'a>(
        &'a self,
        name: &DeploymentName,
    ) -> impl Iterator<Item = &'a RetiredDeployment> + use<'a> {
        let key =
            |number| RetiredKey { deployment: name.clone(), incarnation: Incarnation(number) };
        self.retired_deployments.range(key(0)..=key(u64::MAX)).map(|(_, retired)| &**retired)
    }

    /// Returns the record of the deletion with which a local repository ends.
    pub fn retirement_of(&self, repository: &RepositoryKey) -> Option<&RetiredDeployment> {
        let mut records = self.retired_deployments_of(&repository.deployment);
        records.find(|retired| retired.key.incarnation == repository.incarnation)
    }

    /// Returns the secrets and configs of all retired deployments.
    pub fn retired_objects(&self) -> impl Iterator<Item = &Object> {
        self.retired_deployments.values().flat_map(|retired| &retired.objects)
    }

    /// Returns true if a purge would erase a retired deployment or local backups of this name.
    pub fn has_retired_data(&self, name: &DeploymentName) -> bool {
        let mut repositories = self.local_repositories.values();
        self.retired_deployments_of(name).any(RetiredDeployment::is_kept)
            || repositories.any(|own| own.key.deployment == *name && !own.is_erased)
    }

    /// Returns the task that a node must finish before a container of this name gets a volume there.
    pub fn task_before_start(&self, name: &DeploymentName, node: &NodeId) -> Option<&PendingTask> {
        let mut tasks = self.retired_deployments_of(name).filter_map(|own| own.pending.get(node));
        tasks.find(|pending| pending.task.uses_plain_names())
    }

    /// Returns true for a volume of the engine that must not be removed until its files are set aside.
    pub fn awaits_set_aside(&self, location: &str, node: &NodeId) -> bool {
        self.retired_deployments.values().any(|retired| {
            retired.task_of(node) == Some(RetiredTask::SetAside)
                && retired.volumes.iter().any(|own| own.node == *node && own.source == location)
        })
    }

    /// Returns true for a volume that only a purge removes, because another driver has its files.
    pub fn cannot_set_aside(volume: &Volume) -> bool {
        volume.driver != "local" && !volume.is_written_file()
    }

    /// Returns true if a deployment of this name exists, or has left data that is not retired.
    pub fn is_name_in_use(&self, name: &DeploymentName) -> bool {
        self.incarnation_of(name).is_some()
            || self.remaining_volumes(name).any(|volume| !State::cannot_set_aside(volume))
    }

    /// Returns the state in which an apply that makes this choice finds its data.
    ///
    /// # Errors
    /// Fails with the reason why the retired deployment cannot be recovered now.
    pub fn with_recovered(
        &self,
        name: &DeploymentName,
        choice: RetiredChoice,
    ) -> Result<State, Fault> {
        let mut recovered = self.clone();
        recovered.recover(name, choice)?;
        Ok(recovered)
    }

    /// Changes nothing if that incarnation is recovered already.
    pub(crate) fn recover(
        &mut self,
        name: &DeploymentName,
        choice: RetiredChoice,
    ) -> Result<(), Fault> {
        let key = RetiredKey { deployment: name.clone(), incarnation: choice.incarnation };
        let kept = self.retired_deployments.get(&key).filter(|retired| retired.is_kept());
        let Some(retired) = kept.cloned() else {
            if self.incarnation_of(name) == Some(key.incarnation) {
                return Ok(());
            }
            let message = format!("the retired data of {name} has expired or was purged");
            return Err(Fault::new(ErrorCode::NotFound, message).with_deployment(name.as_str()));
        };
        self.check_name_free(&key)?;
        if !choice.accepts_loss {
            check_whole(&retired)?;
        }
        retired.nodes().into_iter().try_for_each(|node| self.check_node_ready(name, node))?;
        retired.volumes.iter().try_for_each(|volume| self.check_volume_free(name, volume))?;
        self.store_recovered(&retired);
        Ok(())
    }

    fn store_recovered(&mut self, retired: &RetiredDeployment) {
        let now = self.cluster_time();
        for volume in retired.volumes.iter().filter_map(|volume| volume.record.clone()) {
            self.put(volume);
        }
        // One that was created since the deletion is meant for this apply.
        for object in &retired.objects {
            if !self.objects.contains_key(&object.key) {
                self.put(object.clone());
            }
        }
        let mut services = retired.services.clone();
        services.values_mut().for_each(|service| service.removed_at = now);
        self.put(DeletedDeployment {
            name: retired.key.deployment.clone(),
            deleted_at: now,
            retired: services,
            database_images: retired.database_images.clone(),
            has_outside_data: retired.has_outside_data,
            incarnation: retired.key.incarnation,
        });
        let mut pending = BTreeMap::new();
        for node in retired.nodes() {
            pending.insert(node.clone(), PendingTask::from(RetiredTask::Return));
        }
        let empty = RetiredDeployment::new(retired.key.clone(), retired.retired_at, now);
        self.put_retired(RetiredDeployment { phase: RetiredPhase::Recovered, pending, ..empty });
    }

    /// Stores a record, or drops that of a recovery which is complete.
    pub(crate) fn put_retired(&mut self, retired: RetiredDeployment) {
        if retired.phase == RetiredPhase::Recovered && retired.pending.is_empty() {
            self.take::<RetiredDeployment>(&retired.key);
        } else {
            self.put(retired);
        }
    }

    fn check_name_free(&self, key: &RetiredKey) -> Result<(), Fault> {
        let name = &key.deployment;
        if self.deployments.get(name).is_some_and(|present| present.deleting.is_some()) {
            return Err(being_deleted(name));
        }
        if !self.is_name_in_use(name) {
            return Ok(());
        }
        let message =
            format!("{name} was applied again since its deletion, and has other data now");
        let hint = format!(
            "`jaco delete {name} --volumes` retires that data too; then `jaco apply --name {name} \
             --restore-from {}` brings the earlier data back",
            key.source()
        );
        Err(Fault::new(ErrorCode::AlreadyExists, message).with("hint", hint))
    }

    /// The task of any deletion of the name counts, because it would take the files that return.
    fn check_node_ready(&self, name: &DeploymentName, node: &NodeId) -> Result<(), Fault> {
        let host = host_of(self, node);
        if !self.can_act(node) {
            let message = format!("retired data of {name} is on {host}, which is down");
            let hint = format!("bring {host} back, or run `jaco node remove --force {host}`");
            let fault = Fault::new(ErrorCode::NodeUnreachable, message);
            return Err(fault.with_host(host).with("hint", hint));
        }
        match self.task_before_start(name, node) {
            Some(pending) => Err(self
                .hindered_retirement(name, node, pending)
                .unwrap_or_else(|| being_deleted(name))),
            None => Ok(()),
        }
    }

    /// Returns the error of a deletion whose node cannot finish its [`RetiredTask`].
    pub fn hindered_retirement(
        &self,
        name: &DeploymentName,
        node: &NodeId,
        pending: &PendingTask,
    ) -> Option<Fault> {
        let cause = pending.fault.as_ref()?;
        let host = host_of(self, node);
        let message = format!(
            "{name} is deleted, but {host} cannot set its volumes aside or remove them: {}",
            cause.message
        );
        let mut hint = format!("the data stays where it is, and {host} keeps trying");
        if pending.task == RetiredTask::SetAside {
            hint += &format!("; `jaco delete {name} --purge` erases it, which needs no space");
        }
        Some(Fault::new(ErrorCode::InUse, message).with_host(host).with("hint", hint))
    }

    fn check_volume_free(
        &self,
        name: &DeploymentName,
        volume: &RetiredVolume,
    ) -> Result<(), Fault> {
        let key = CopyKey { name: volume.name.clone(), node: volume.node.clone(), number: 0 };
        let original = self.volume_copies.get(&key);
        let other = self
            .volumes_named(&volume.name)
            .find(|other| other.node == volume.node || other.deployment != *name || other.removing);
        let is_being_removed = volume.is_erasing
            || other.is_some_and(|other| other.removing)
            || original.is_some_and(|copy| copy.role == Role::Removing);
        if is_being_removed {
            return Err(being_deleted(name));
        }
        let (node, holder, option) = match (other, original) {
            (Some(other), _) => (&other.node, "other data", ""),
            (None, Some(copy)) if copy.role == Role::Diverged => {
                (&volume.node, "a diverged copy, which may have writes of its own,", " --copy 0")
            }
            (None, Some(_)) => (&volume.node, "an earlier copy", " --copy 0"),
            (None, None) => return Ok(()),
        };
        let host = host_of(self, node);
        let plain = &volume.name;
        let message = format!("{holder} has the name of the volume {plain} on {host}");
        let hint = format!(
            "save what you need from the Docker volume {plain} there; then `jaco volume rm {plain} \
             --node {host}{option}` erases it, and leaves the retired data"
        );
        Err(Fault::new(ErrorCode::AlreadyExists, message).with_host(host).with("hint", hint))
    }
}

fn check_whole(retired: &RetiredDeployment) -> Result<(), Fault> {
    if retired.missing.is_empty() {
        return Ok(());
    }
    let name = &retired.key.deployment;
    let missing = prose::list(&retired.missing);
    let message = format!("the retired data of {name} is not whole: it has lost {missing}");
    let hint = "add --new-volumes to recover the rest, and to start these volumes empty";
    Err(Fault::new(ErrorCode::NotFound, message).with("kind", "volume").with("hint", hint))
}
