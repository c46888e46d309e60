//! The repositories that a target is known to have, and the data that a new name parts from them.

use super::data_group::DataGroup;
use super::data_operation::command_for;
use crate::State;
use jaco_model::data::{linked_services, mounts_any};
use jaco_model::entity::{GroupKey, Slot};
use jaco_model::spec::{DeploymentSpec, ServiceSpec};
use jaco_model::template::Task;
use jaco_model::{DeploymentName, ErrorCode, Fault};

impl State {
    /// Returns the repositories of a deployment that this cluster has seen in a target, each with
    /// the service that names it.
    pub fn repositories_of(&self, target: &str, name: &DeploymentName) -> Vec<(&str, &str)> {
        let all =
            self.backup_targets.get(target).into_iter().flat_map(|target| &target.repositories);
        all.filter_map(|path| {
            let rest = path.strip_prefix(name.as_str())?.strip_prefix('/')?;
            Some((path.as_str(), rest.split('@').next()?))
        })
        .collect()
    }

    /// Returns true if this cluster has seen the group's repository in the group's target.
    pub(crate) fn has_repository(&self, group: &DataGroup) -> bool {
        let target = group.backup.as_ref().and_then(|backup| self.backup_targets.get(&backup.to));
        target.is_some_and(|target| target.repositories.contains(&group.key.to_string()))
    }

    /// Warns about data with backups that `spec` would back up under another name.
    pub fn renamed_group_warnings(&self, spec: &DeploymentSpec) -> Vec<Fault> {
        let before = self.groups_of(&spec.name);
        let linked = linked_services(spec);
        let mut warnings = Vec::new();
        for services in &linked {
            let Some(backup) = &services[0].backup else { continue };
            let key = |slot: &Slot| GroupKey {
                deployment: spec.name.clone(),
                service: services[0].name.clone(),
                slot: slot.clone(),
            };
            for old in before.iter().filter(|old| old.key.service != services[0].name) {
                let Some(had) = &old.backup else { continue };
                let mounts = |service: &&ServiceSpec| {
                    mounts_any(spec, Task::of_slot(spec, service, &old.key.slot), &old.parts)
                };
                if self.has_repository(old) && services.iter().any(mounts) {
                    let target = Some(&*had.to).filter(|target| **target != backup.to);
                    let new = key(&old.key.slot);
                    let restore = command_for("restore", &new, self.has_sibling_groups(&old.key));
                    warnings.push(renamed(&old.key.to_string(), &new, &restore, target));
                }
            }
            // Of a deleted deployment only the names are left.
            let seen = self.repositories_of(&backup.to, &spec.name);
            if before.is_empty()
                && seen.iter().all(|(_, service)| *service != services[0].name.as_str())
            {
                let is_gone =
                    |name: &str| linked.iter().all(|group| group[0].name.as_str() != name);
                let new = key(&Slot::Index(0));
                for (old, service) in seen.iter().filter(|(_, service)| is_gone(service)) {
                    let has_siblings =
                        seen.iter().any(|(path, other)| other == service && path != old);
                    let restore = command_for("restore", &new, has_siblings);
                    warnings.push(renamed(old, &new, &restore, None));
                }
            }
        }
        warnings
    }
}

fn renamed(old: &str, new: &GroupKey, restore: &str, other_target: Option<&str>) -> Fault {
    let target = other_target.map(|name| format!(" --target {name}")).unwrap_or_default();
    let message = format!(
        "{new} is a new name, and does not continue the backups of {old}; they stay, and \
         `{restore} --from {old}{target}` restores one"
    );
    Fault::new(ErrorCode::ValidationFailed, message)
}
