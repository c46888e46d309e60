//! Tells what a deletion with volumes does to each kind of data, for its question and its result.
//!
//! Tested by `tests/previews/retired_deployments.rs`.

use super::restore_command;
use jaco_endpoints::view::DeletedView;
use jaco_model::access::Rights;
use jaco_model::entity::{Node, Role, VolumeCopy};
use jaco_model::retired_deployment::RetiredDeployment;
use jaco_model::{DeploymentName, level, prose};
use jaco_queries::repositories_of;
use jaco_state::{State, host_of};
use std::collections::BTreeSet;

/// The whole state before and after the command that deletes a deployment with its volumes.
#[derive(Clone, Copy, Debug)]
pub struct Deletion<'a> {
    pub name: &'a DeploymentName,
    pub before: &'a State,
    pub after: &'a State,
}

impl<'a> Deletion<'a> {
    /// Completes the view of a deletion without `purge`.
    pub fn describe_retirement(self, rights: &Rights, view: &mut DeletedView) {
        let Deletion { name, before, .. } = self;
        if before.feature_level() < level::RETIRED_DEPLOYMENTS {
            let note = "The data is erased at once, because not all nodes are upgraded yet.";
            return view.notes.push(note.to_owned());
        }
        if let Some(retired) = self.record() {
            view.retired_until = Some(retired.expires_at.to_string());
            view.restore_command = Some(restore_command(name));
            if !rights.deploys_all() {
                view.notes.push("Only a token with the scope deploy or admin can do that.".into());
            }
            if !retired.missing.is_empty() {
                let missing = prose::list(&retired.missing);
                view.notes.push(format!("It lacks {missing}, whose node was removed."));
            }
            self.describe_full_nodes(retired, view);
        }
        self.describe_copies(view);
        self.describe_other_data(view);
    }

    fn record(self) -> Option<&'a RetiredDeployment> {
        let incarnation = self.before.incarnation_of(self.name);
        self.after.retired_deployments_of(self.name).find(|retired| {
            let is_new = !self.before.retired_deployments.contains_key(&retired.key);
            retired.is_kept() && (is_new || Some(retired.key.incarnation) == incarnation)
        })
    }

    fn describe_full_nodes(self, retired: &RetiredDeployment, view: &mut DeletedView) {
        for node in retired.nodes().into_iter().filter_map(|id| self.before.nodes.get(id)) {
            if node.has_condition(Node::DISK_PRESSURE) {
                view.notes.push(format!(
                    "{} is short of space now, so it may erase its part of the data at once.",
                    node.name
                ));
            }
        }
    }

    /// Names each retired copy, because one from a restore or an undo has writes that the primary lacks.
    fn describe_copies(self, view: &mut DeletedView) {
        let Deletion { name, before, .. } = self;
        let all = before.volume_copies.values().map(|copy| &**copy);
        let own: Vec<&VolumeCopy> =
            all.filter(|copy| copy.group.deployment == *name && !copy.is_directory()).collect();
        for copy in &own {
            let (volume, number) = (&copy.key.name, copy.key.number);
            let host = host_of(before, &copy.key.node);
            let has_primary = before.primary_copy(volume, &copy.key.node).is_some();
            if copy.role == Role::Retired && !before.is_adopted_original(copy) {
                view.notes.push(format!(
                    "The retired copy {number} of {volume} on {host}, with the data of {}, is \
                     erased at once and does not come back.",
                    copy.data_as_of
                ));
            } else if copy.role == Role::Diverged && number == 0 && has_primary {
                view.notes.push(format!(
                    "{volume} can come back only once its diverged copy 0 on {host} is removed."
                ));
            }
        }
        if own.iter().any(|copy| copy.role == Role::Standby) {
            view.notes.push("Its standbys are erased at once.".to_owned());
        }
    }

    fn describe_other_data(self, view: &mut DeletedView) {
        let Deletion { name, before, .. } = self;
        let own = before.volumes.values().filter(|volume| volume.deployment == *name);
        for volume in own.filter(|volume| !volume.removing && !before.is_adopted(volume)) {
            let host = host_of(before, &volume.node);
            if let Some(path) = volume.written_path() {
                view.notes.push(format!(
                    "The changed file {path} moves to changed-files in the data directory of \
                     {host}, and does not come back."
                ));
            } else if State::cannot_set_aside(volume) {
                view.volumes_removed.retain(|removed| *removed != volume.name);
                view.notes.push(format!(
                    "The volume {} stays on {host} for the next apply, because the driver {} has \
                     its files; --purge removes it.",
                    volume.name, volume.driver
                ));
            }
        }
    }

    /// Completes the view of a purge, with the nodes that erase, the earlier deletions that go and the
    /// backups that remain.
    pub fn describe_purge(self, view: &mut DeletedView) {
        let Deletion { name, before, after } = self;
        let mut hosts = BTreeSet::from_iter(std::mem::take(&mut view.pending_hosts));
        for retired in after.retired_deployments_of(name) {
            hosts.extend(retired.pending.keys().map(|node| host_of(after, node)));
            let volumes = retired.volumes.iter();
            view.volumes_removed.extend(volumes.map(|own| retired.key.location_of(&own.name)));
        }
        for key in after.local_repositories.keys().filter(|key| key.deployment == *name) {
            hosts.insert(host_of(after, &key.node));
        }
        view.pending_hosts = hosts.into_iter().collect();
        let n_earlier = before.retired_deployments_of(name).filter(|own| own.is_kept()).count();
        if n_earlier > 0 {
            let noun = if n_earlier == 1 { "deletion" } else { "deletions" };
            view.notes.push(format!("The data of {n_earlier} earlier {noun} is erased for good."));
        }
        for target in before.backup_targets.keys() {
            if !repositories_of(before, target, name).is_empty() {
                view.notes.push(format!("Its backups in the target {target} stay."));
            }
        }
    }
}
