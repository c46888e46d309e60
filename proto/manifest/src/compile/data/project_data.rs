//! The top-level `standby` and `backup`, which make the local data of a deployment one data group.
//!
//! Services that share data are judged together:
//!
//! | they have | they are | their keys |
//! |---|---|---|
//! | `data: separate` | separate | their own |
//! | an [`Obstacle`] | separate, with a warning | their own, and else the project's `backup` |
//! | neither | members, as soon as they have data | the project's, with their own commands and `exclude` |
//!
//! Tested by `tests/manifests/project_data.rs`.

mod member_checks;
mod obstacle;
mod shared_patterns;
mod shared_volumes;

use super::backup::{self, Backup};
use super::{backup_checks, frequent_checks, standby, standby_checks};
use crate::Reason;
use crate::compile::Input;
use crate::compile::decode::context::{Context, Fields, Location, Spanned};
use crate::compile::deploy::service_index::Services;
use jaco_model::ServiceName;
use jaco_model::data::{self, declared_parts};
use jaco_model::entity::GroupKey;
use jaco_model::spec::{BackupSpec, DeploymentSpec, ProjectData, ServiceSpec, StandbySpec};
use obstacle::Obstacle;
use std::collections::BTreeSet;

pub(crate) use shared_volumes::unspecified_volumes;

/// The two keys from one source. `None` means not set.
#[derive(Debug, Default)]
pub(crate) struct ProjectKeys {
    standby: Option<Spanned<StandbySpec>>,
    backup: Option<Spanned<Backup>>,
    /// `backup: false`, which makes no group.
    is_backup_off: bool,
}

impl ProjectKeys {
    pub(crate) fn decode(cx: &mut Context, top: &Fields<'_>) -> ProjectKeys {
        ProjectKeys {
            standby: standby::decode(cx, top),
            backup: backup::decode_of_project(cx, top),
            is_backup_off: backup::decode_off(top).is_some(),
        }
    }

    /// Fills each unset field from `lower`.
    pub(crate) fn or(self, lower: ProjectKeys) -> ProjectKeys {
        ProjectKeys {
            standby: self.standby.or(lower.standby),
            backup: self.backup.or(lower.backup),
            is_backup_off: self.is_backup_off || lower.is_backup_off,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.standby.is_none() && self.backup.is_none()
    }
}

/// Returns the place of a service's `data: separate`.
pub(crate) fn decode_separate(cx: &mut Context, service: &Fields<'_>) -> Option<Location> {
    let item = service.get("data")?;
    item.choice(cx, &[("separate", ())])?;
    Some(item.location)
}

/// Gives `spec` the project's keys, and checks the backups and standbys of all its services.
pub(crate) fn resolve(
    cx: &mut Context,
    input: &Input<'_>,
    keys: &ProjectKeys,
    spec: &mut DeploymentSpec,
    services: &Services<'_>,
) {
    shared_volumes::keep(input, spec);
    spec.without_local_backup = without_local_backup(cx, keys, services);
    if keys.is_empty() {
        for location in services.iter().filter_map(|draft| draft.options.separate.as_ref()) {
            cx.warn(location, "ignored: the project has no top-level standby or backup");
        }
        check_own_keys(cx, spec, services);
        return frequent_checks::check(cx, spec, None, services);
    }

    let division = Division::of(cx, input, keys, spec, services);
    shared_volumes::share(spec, &division.shared_volumes);
    let members = services.filtered(|name| !division.separate.contains(name));
    member_checks::check(cx, keys, spec, &members);
    let project = keys.backup.as_ref();
    let backup = project.map(|backup| hand_down(&backup.value, &division, spec, services));
    check_own_keys(cx, spec, &services.filtered(|name| division.separate.contains(name)));

    let standby = keys.standby.as_ref().map(|standby| standby.value.clone());
    let Division { separate, kept_out, .. } = division;
    spec.project_data = Some(Box::new(ProjectData { standby, backup, separate, kept_out }));
    shared_patterns::hand_over(cx, spec, &members);
    frequent_checks::check(cx, spec, project.map(|backup| &backup.value), services);
}

/// Returns the services with `backup: false`, and warns of those that the project's target still gets.
fn without_local_backup(
    cx: &mut Context,
    keys: &ProjectKeys,
    services: &Services<'_>,
) -> BTreeSet<ServiceName> {
    let mut turned_off = BTreeSet::new();
    for draft in services.iter() {
        if let Some(location) = &draft.options.backup_off
            && keys.backup.is_some()
            && draft.options.separate.is_none()
        {
            let message = "turns off only the local backups; data: separate keeps the service out \
                           of the project's backup";
            cx.warn(location, message);
        }
        if keys.is_backup_off || draft.options.backup_off.is_some() {
            turned_off.insert(draft.name.clone());
        }
    }
    turned_off
}

/// The effect of the project's keys on its services.
#[derive(Debug, Default)]
struct Division {
    separate: BTreeSet<ServiceName>,
    /// As in [`ProjectData::kept_out`].
    kept_out: BTreeSet<ServiceName>,
    /// Those of `separate` whose backup takes the keys of the project.
    backed_up_alone: BTreeSet<ServiceName>,
    /// The keys of the volumes that become `shared`.
    shared_volumes: BTreeSet<String>,
}

impl Division {
    fn of(
        cx: &mut Context,
        input: &Input<'_>,
        keys: &ProjectKeys,
        spec: &DeploymentSpec,
        services: &Services<'_>,
    ) -> Division {
        let mut division = Division::default();
        let mut joining = Vec::new();
        let mut hindered = Vec::new();
        for linked in data::groups(spec) {
            let new_volumes = shared_volumes::candidates(input, spec, &linked);
            let mut drafts = linked.iter().filter_map(|service| services.enabled(&service.name));
            if drafts.any(|draft| draft.options.separate.is_some()) {
                division.separate.extend(linked.iter().map(|service| service.name.clone()));
                division.kept_out.extend(linked.iter().map(|service| service.name.clone()));
            } else if let Some(obstacle) =
                Obstacle::find(&input.cluster, spec, &linked, &new_volumes)
            {
                hindered.push((linked, obstacle));
            } else if backup_owner(spec, &linked).is_some() {
                joining.push(linked);
            }
        }
        // A service that stays out may own the namespace of the next.
        while let Some((position, obstacle)) = Obstacle::foreign_namespace(&joining) {
            hindered.push((joining.remove(position), obstacle));
        }
        division.shared_volumes = shared_volumes::candidates(input, spec, &joining.concat());

        for (linked, obstacle) in hindered {
            division.separate.extend(linked.iter().map(|service| service.name.clone()));
            let owner = backup_owner(spec, &linked);
            division.backed_up_alone.extend(owner.map(|service| service.name.clone()));
            let Some(draft) = services.enabled(obstacle.service) else { continue };
            if obstacle::was_member(&input.cluster, spec, &linked) {
                cx.fail(&draft.location, Reason::Conflict, obstacle.refusal(&linked));
            } else if owner.is_some() || obstacle.is_mount {
                let is_backed_up = owner.is_some() && keys.backup.is_some();
                cx.warn(&draft.location, obstacle.warning(&linked, is_backed_up));
            }
        }
        division
    }
}

/// Chooses the service that gets the backup of `linked`, unless there is nothing to back up.
fn backup_owner<'a>(spec: &DeploymentSpec, linked: &[&'a ServiceSpec]) -> Option<&'a ServiceSpec> {
    let has_data = |service: &&ServiceSpec| {
        service.backup.is_some() || !declared_parts(spec, service).is_empty()
    };
    linked.iter().copied().filter(has_data).min_by_key(|service| {
        (service.backup.is_none(), service.capture.is_none(), spec.job(service).is_some())
    })
}

/// Completes the backups of the services by the project's keys, and returns that of the project.
fn hand_down(
    project: &Backup,
    division: &Division,
    spec: &mut DeploymentSpec,
    services: &Services<'_>,
) -> BackupSpec {
    // All get one default time, so that data which stays out is at least of the same minute.
    let group = ServiceName::new(GroupKey::PROJECT);
    let resolved = project.resolve(&spec.name, &group);
    for draft in services.iter() {
        let Some(service) = spec.services.get_mut(&draft.name) else { continue };
        let own = draft.options.backup.as_ref().map(|own| own.value.clone()).unwrap_or_default();
        let mut backup = own.or(project).resolve(&spec.name, &group);
        if !division.separate.contains(&draft.name) {
            backup.files = resolved.files;
            let has_own_keys = own.commands().next().is_some() || !own.exclude.is_empty();
            service.backup = has_own_keys.then(|| Box::new(backup));
        } else if division.backed_up_alone.contains(&draft.name) && !own.has_target() {
            backup.exclude.extend(resolved.exclude.iter().cloned());
            service.backup = Some(Box::new(backup));
        }
    }
    resolved
}

/// Checks the keys of services that are in no project's group.
fn check_own_keys(cx: &mut Context, spec: &mut DeploymentSpec, services: &Services<'_>) {
    for draft in services.iter() {
        let Some(own) = &draft.options.backup else { continue };
        let resolved = spec.services.get(&draft.name).and_then(|service| service.backup.as_ref());
        if !own.value.has_target() && resolved.is_none_or(|backup| backup.to.is_empty()) {
            cx.fail(&own.location, Reason::Required, "to is required");
        }
    }
    backup_checks::check(cx, spec, services);
    standby_checks::check(cx, spec, services);
}
