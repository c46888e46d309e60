//! The privileged right for backups, restores, moves and standbys, whose agent reads and writes as root.

use super::{Judge, Refusal, refuse, timing};
use crate::State;
use crate::rules::data::data_group::DataGroup;
use jaco_model::Fault;
use jaco_model::data::{DataSource, declared_parts, linked_services};
use jaco_model::spec::{Capture, DeploymentSpec, ServiceSpec, StandbySpec};
use std::collections::BTreeSet;

impl State {
    /// Rejects a backup of a group with host directories.
    pub fn check_unprivileged_backup(&self, group: &DataGroup) -> Result<(), Fault> {
        refuse(of_directories(group, "back up").as_slice(), "wait for its schedule")
    }

    /// Rejects a restore of host directories, or of data that a privileged service mounts.
    pub fn check_unprivileged_restore(&self, group: &DataGroup) -> Result<(), Fault> {
        self.check_unprivileged_switch(group, "restore the data of")
    }

    /// Rejects a move of host directories, or of data that a privileged service mounts.
    pub fn check_unprivileged_move(&self, group: &DataGroup) -> Result<(), Fault> {
        self.check_unprivileged_switch(group, "move the data of")
    }

    fn check_unprivileged_switch(
        &self,
        group: &DataGroup,
        change: &'static str,
    ) -> Result<(), Fault> {
        let no_volumes = BTreeSet::new();
        let judge = Judge::new(self, &no_volumes);
        let spec = self.current(&group.key.deployment).map(|record| &*record.spec);
        let privileges =
            spec.into_iter().flat_map(|spec| judge.privileges(spec, &judge.project_paths(spec)));
        let privileged = privileges
            .filter(|(name, _)| group.services.contains(name))
            .map(|(name, fields)| Refusal { service: name.to_string(), change, fields });
        let refused: Vec<_> = match of_directories(group, change) {
            Some(refusal) => vec![refusal],
            None => privileged.collect(),
        };
        refuse(&refused, "use the node's socket or SSH")
    }
}

fn of_directories(group: &DataGroup, change: &'static str) -> Option<Refusal> {
    let fields = directory_fields(group.parts.iter().map(|(_, source)| source));
    let (first, _) = group.parts.iter().find(|(_, source)| source.is_directory())?;
    let service = group.key.owner().service().unwrap_or(&first.service);
    Some(Refusal { service: service.to_string(), change, fields })
}

fn directory_fields<'a>(sources: impl Iterator<Item = &'a DataSource>) -> BTreeSet<String> {
    sources.filter_map(DataSource::directory).map(|path| format!("volumes ({path})")).collect()
}

/// Returns the backups of `new` that send a host directory to a target which the current revision
/// does not send it to. The directory may be that of another service of the group.
pub(super) fn added_directories(state: &State, new: &DeploymentSpec) -> Vec<Refusal> {
    let current = state.current(&new.name);
    let held = current.map(|record| backed_up_directories(state, &record.spec)).unwrap_or_default();
    let refusal = |(service, target, mut fields): (&ServiceSpec, &str, BTreeSet<String>)| {
        fields
            .retain(|field| !held.iter().any(|(_, to, old)| *to == target && old.contains(field)));
        let service = service.name.to_string();
        (!fields.is_empty()).then_some(Refusal { service, change: "back up", fields })
    };
    backed_up_directories(state, new).into_iter().filter_map(refusal).collect()
}

/// Returns the standbys of `new` that the state does not have in the same way, if they copy a host
/// directory or the data of a privileged service. `privileges` has the fields that make a service so.
pub(super) fn added_standbys(
    state: &State,
    new: &DeploymentSpec,
    privileges: impl Fn(&ServiceSpec) -> BTreeSet<String>,
) -> Vec<Refusal> {
    let current = state.current(&new.name);
    let held =
        current.map(|record| standbys_with_directories(state, &record.spec)).unwrap_or_default();
    let mut refused = Vec::new();
    for (services, standby, mut fields) in standbys_with_directories(state, new) {
        let mut kept = held.iter().filter(|(_, old, _)| *old == standby);
        let is_held = kept.any(|(old_services, _, old_fields)| {
            let was_member =
                |own: &&ServiceSpec| old_services.iter().any(|old| old.name == own.name);
            let mut privileged = services.iter().filter(|own| !privileges(own).is_empty());
            fields.is_subset(old_fields) && privileged.all(was_member)
        });
        fields.extend(services.iter().flat_map(|service| privileges(service)));
        if !is_held && !fields.is_empty() {
            let service = services[0].name.to_string();
            refused.push(Refusal { service, change: "keep a standby of", fields });
        }
    }
    refused
}

/// Returns the services, the settings and the host directories of each standby.
fn standbys_with_directories<'a>(
    state: &State,
    spec: &'a DeploymentSpec,
) -> Vec<(Vec<&'a ServiceSpec>, &'a StandbySpec, BTreeSet<String>)> {
    let mut all = Vec::new();
    if let Some(standby) = spec.project_data.as_ref().and_then(|data| data.standby.as_ref()) {
        for member in state.project_members_of(spec) {
            all.push((vec![member], standby, directories_of(spec, &[member])));
        }
    }
    if spec.services.values().all(|service| service.standby.is_none()) {
        return all;
    }
    for group in linked_services(spec) {
        let standby = group.iter().copied().find_map(|service| service.standby.as_ref());
        let Some(standby) = standby else { continue };
        let directories = directories_of(spec, &group);
        all.push((group, standby, directories));
    }
    all
}

/// Returns the service, the target and the host directories of each backup.
fn backed_up_directories<'a>(
    state: &State,
    spec: &'a DeploymentSpec,
) -> Vec<(&'a ServiceSpec, &'a str, BTreeSet<String>)> {
    let mut all = Vec::new();
    if let Some(backup) = spec.project_backup() {
        for member in state.project_members_of(spec) {
            if member.backup.as_ref().is_none_or(|own| own.to != backup.to) {
                all.push((member, backup.to.as_str(), directories_of(spec, &[member])));
            }
        }
    }
    if spec.services.values().all(|service| service.backup.is_none()) {
        return all;
    }
    for group in linked_services(spec) {
        let Some(backup) = &group[0].backup else { continue };
        all.push((group[0], backup.to.as_str(), directories_of(spec, &group)));
    }
    all
}

fn directories_of(spec: &DeploymentSpec, services: &[&ServiceSpec]) -> BTreeSet<String> {
    let parts = services.iter().flat_map(|service| declared_parts(spec, service));
    let sources: Vec<_> = parts.map(|(_, source)| source).collect();
    directory_fields(sources.iter())
}

/// Returns the verb for a member that the project's keys in `new` back up or pause in another way
/// than it is now.
pub(super) fn project_change(
    state: &State,
    new: &DeploymentSpec,
    service: &ServiceSpec,
) -> Option<&'static str> {
    if state.project_members_of(new).iter().all(|member| member.name != service.name) {
        return None;
    }
    let held = state.backup_spec_of(&new.name, &service.name);
    if let Some(backup) = new.project_backup()
        && (held.is_none_or(|held| held.to != backup.to) || !timing::keeps_backup(backup, held))
    {
        return Some("change the backup of");
    }
    let old = state.current(&new.name)?.spec.services.get(&service.name)?;
    if old.capture == service.capture { None } else { Some("change the capture of") }
}

/// Returns true if `new` runs no command for a backup, and names no target, that `old` does not.
pub(super) fn stays_within(new: &ServiceSpec, old: &ServiceSpec) -> bool {
    let keeps_tar = !matches!(new.capture, Some(Capture::Tar { .. })) || new.capture == old.capture;
    let keeps_backup = new.backup.as_ref().is_none_or(|new| {
        old.backup.as_ref().is_some_and(|old| {
            new.to == old.to
                && (new.dump.is_none() || new.dump == old.dump)
                && (new.before.is_none() || new.before == old.before)
                && (new.after.is_none() || new.after == old.after)
        })
    });
    keeps_tar && keeps_backup
}
