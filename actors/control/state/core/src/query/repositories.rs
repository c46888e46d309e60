//! The repositories that a target is known to have, and the data that a new name parts from them.

use super::data_parts::{linked_services, mounted_by, reaches, task_of};
use super::{DataGroup, command_for};
use crate::State;
use jaco_model::entity::{GroupKey, Slot};
use jaco_model::spec::{DeploymentSpec, ServiceSpec};
use jaco_model::{DeploymentName, ErrorCode, Fault};

impl State {
    /// Returns the repositories of a deployment that this cluster has seen in a target, each with
    /// the service that names it.
    pub fn repositories_of(&self, target: &str, name: &DeploymentName) -> Vec<(&str, &str)> {
        let all = self.backup_targets.get(target).into_iter().flat_map(|it| &it.repositories);
        all.filter_map(|path| {
            let rest = path.strip_prefix(name.as_str())?.strip_prefix('/')?;
            Some((path.as_str(), rest.split('@').next()?))
        })
        .collect()
    }

    /// Returns true if this cluster has seen the group's repository in the group's target.
    pub(super) fn has_repository(&self, group: &DataGroup) -> bool {
        let target = group.backup.as_ref().and_then(|it| self.backup_targets.get(&it.to));
        target.is_some_and(|it| it.repositories.contains(&group.key.to_string()))
    }

    /// Warns about data with backups that `spec` would back up under another name.
    pub fn renamed_group_warnings(&self, spec: &DeploymentSpec) -> Vec<Fault> {
        let (before, linked) = (self.groups_of(&spec.name), linked_services(spec));
        let mut warnings = Vec::new();
        for services in &linked {
            let Some(backup) = &services[0].backup else { continue };
            let key = |slot: &Slot| GroupKey {
                deployment: spec.name.clone(),
                service: services[0].name.clone(),
                slot: slot.clone(),
            };
            for old in before.iter().filter(|it| it.key.service != services[0].name) {
                let mounts = |it: &&ServiceSpec| {
                    reaches(&mounted_by(spec, task_of(spec, it, &old.key.slot)), &old.parts)
                };
                let had = old.backup.as_ref().filter(|_| self.has_repository(old));
                if let Some(had) = had.filter(|_| services.iter().any(mounts)) {
                    let target = Some(&*had.to).filter(|it| **it != backup.to);
                    warnings.push(renamed(&old.key.to_string(), &key(&old.key.slot), target));
                }
            }
            // Of a deleted deployment only the names are left.
            let seen = self.repositories_of(&backup.to, &spec.name);
            if before.is_empty() && seen.iter().all(|it| it.1 != services[0].name.as_str()) {
                let is_gone = |name: &str| linked.iter().all(|it| it[0].name.as_str() != name);
                let gone = seen.iter().filter(|(_, service)| is_gone(service));
                warnings.extend(gone.map(|(old, _)| renamed(old, &key(&Slot::Index(0)), None)));
            }
        }
        warnings
    }
}

fn renamed(old: &str, new: &GroupKey, other_target: Option<&str>) -> Fault {
    let target = other_target.map(|it| format!(" --target {it}")).unwrap_or_default();
    let message = format!(
        "{new} is a new name, and does not continue the backups of {old}; they stay, and \
         `{} --from {old}{target}` restores one",
        command_for("restore", new)
    );
    Fault::new(ErrorCode::ValidationFailed, message)
}
