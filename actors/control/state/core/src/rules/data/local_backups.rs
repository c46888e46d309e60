//! Finds local backups, and takes the data of one group from them (ADR 0134).
//!
//! Tested by `tests/state/data/local_backups.rs`.

use super::data_group::DataGroup;
use crate::State;
use jaco_model::catalog::Selection;
use jaco_model::data::{DataSource, part_at};
use jaco_model::entity::{Backup, Part, PartKind, RevisionRecord, Slot};
use jaco_model::local_backup::{Incarnation, LocalBackup, LocalRepository};
use jaco_model::name::replica_in;
use jaco_model::template::Task;
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId, Revision, WallMs};
use std::path::Path;

impl State {
    /// The number of requests for local backups that a deployment keeps for the clients that follow them.
    pub const LOCAL_REQUESTS_KEPT: usize = 16;

    /// Returns the incarnation of a deployment, also if it was deleted without its data.
    pub fn incarnation_of(&self, name: &DeploymentName) -> Option<Incarnation> {
        match self.deployments.get(name) {
            Some(deployment) => Some(deployment.incarnation),
            None => self.deleted_deployments.get(name).map(|deleted| deleted.incarnation),
        }
    }

    /// Returns the repositories of a deployment's present incarnation that are not erased.
    pub fn local_repositories_of<'a>(
        &'a self,
        name: &DeploymentName,
    ) -> impl Iterator<Item = &'a LocalRepository> + use<'a> {
        let incarnation = self.incarnation_of(name);
        let name = name.clone();
        self.kept_local_repositories().filter(move |repository| {
            repository.key.deployment == name && Some(repository.key.incarnation) == incarnation
        })
    }

    /// Returns the newest local backup with this id, which may be of any incarnation.
    pub fn find_local_backup(&self, id: &str) -> Option<(&LocalRepository, &LocalBackup)> {
        self.kept_local_repositories().find_map(|repository| {
            let found = repository.backups.iter().rfind(|local| local.backup.id == id)?;
            Some((repository, found))
        })
    }

    /// Returns the time of the last request for a local backup of a deployment on a node.
    pub fn local_backup_requested_at(
        &self,
        name: &DeploymentName,
        node: &NodeId,
    ) -> Option<WallMs> {
        let requests = &self.deployments.get(name)?.backup_requests;
        requests.iter().rfind(|request| request.node == *node).map(|request| request.at)
    }

    /// Returns the revision that a local backup has the data of. Returns `None` for a backup from before
    /// a deletion, after which the numbers begin again.
    pub fn revision_of_local_backup(
        &self,
        name: &DeploymentName,
        backup: &Backup,
    ) -> Option<Revision> {
        (self.first_applied_at(name)? <= backup.time).then_some(Revision(backup.contents.revision))
    }

    /// Fails while the node of a repository is down.
    pub fn check_local_readable(&self, repository: &LocalRepository) -> Result<(), Fault> {
        let node = &repository.key.node;
        if self.is_alive(node) {
            return Ok(());
        }
        let host = crate::host_of(self, node);
        let message = format!("the local backup is on {host}, which is down");
        let hint = format!("bring {host} back, or restore from a target");
        Err(Fault::new(ErrorCode::NodeUnreachable, message).with_host(host).with("hint", hint))
    }

    fn kept_local_repositories(&self) -> impl Iterator<Item = &LocalRepository> {
        let all = self.local_repositories.values().map(|repository| &**repository);
        all.filter(|repository| !repository.is_erased)
    }

    /// Narrows a local backup to the data of a group or subgroup. Returns `None` if it has none of that.
    ///
    /// A restore also matches parts by their paths in the containers. Unrelated services use paths such
    /// as `/data`, so it must get no part of theirs.
    pub fn local_backup_of(&self, group: &DataGroup, backup: &Backup) -> Option<Backup> {
        let kept = self.revision(&group.key.deployment, Revision(backup.contents.revision));
        // The numbers begin again after a deletion.
        let saved_in = kept.map(|record| &**record).filter(|own| own.applied_at <= backup.time);
        let is_own = |saved: &&Part| match saved.kind {
            PartKind::Volume(_) => group.parts.iter().any(|(own, _)| own.kind == saved.kind),
            PartKind::Anonymous => self.has_anonymous_part(group, saved),
            PartKind::Directory => self.has_directory_part(group, saved, saved_in),
        };
        let parts = Vec::from_iter(backup.contents.parts.iter().filter(is_own).cloned());
        if parts.is_empty() {
            return None;
        }
        let mut narrowed = backup.clone();
        narrowed
            .contents
            .narrow(&Selection { services: group.services.clone(), ..Selection::default() });
        narrowed.contents.parts = parts;
        Some(narrowed)
    }

    fn has_anonymous_part(&self, group: &DataGroup, saved: &Part) -> bool {
        let key = &group.key;
        if !group.services.contains(&saved.service) {
            return false;
        }
        if key.is_project() {
            return self.anonymous_replicas(key, &saved.service).contains(&saved.replica);
        }
        // The only replica of a linked service may have another index than the group.
        let slot = Slot::Index(saved.replica);
        let owner = DataSource::Anonymous(replica_in(&key.deployment, &saved.service, &slot));
        key.slot == slot || group.parts.iter().any(|(_, source)| *source == owner)
    }

    /// A backup does not have the host path. Without its revision, the service's mount stands for it.
    fn has_directory_part(
        &self,
        group: &DataGroup,
        saved: &Part,
        saved_in: Option<&RevisionRecord>,
    ) -> bool {
        let slot = &group.key.slot;
        let node = group.node.as_ref();
        match saved_in.and_then(|record| self.source_of(record, saved, slot, node)) {
            Some(directory) => group.parts.iter().any(|(_, source)| *source == directory),
            None => group.parts.iter().any(|(own, _)| {
                own.service == saved.service && Path::new(&own.target) == Path::new(&saved.target)
            }),
        }
    }

    pub(crate) fn source_of(
        &self,
        record: &RevisionRecord,
        part: &Part,
        slot: &Slot,
        node: Option<&NodeId>,
    ) -> Option<DataSource> {
        let spec = &*record.spec;
        let service = spec.services.get(&part.service)?;
        let node = node.and_then(|node| self.nodes.get(node)).map(|node| &**node);
        let task = Task { node, ..Task::of_slot(spec, service, slot) };
        part_at(spec, task, &part.target).map(|(_, source)| source)
    }
}
