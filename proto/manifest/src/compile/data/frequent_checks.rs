//! Rejects `backup.every` beside the keys that a backup of each minute cannot honour.

use super::backup::Backup;
use crate::Reason;
use crate::compile::decode::context::{Context, Location};
use crate::compile::deploy::service_index::Services;
use jaco_model::data;
use jaco_model::spec::{BackupSpec, Capture, DeploymentSpec, ServiceSpec};

/// Judges the finished `spec`, because a service may have the key from `project`.
pub(super) fn check(
    cx: &mut Context,
    spec: &DeploymentSpec,
    project: Option<&Backup>,
    services: &Services<'_>,
) {
    let project_key = project.and_then(Backup::location_of_every);
    let is_member = |service: &&ServiceSpec| {
        spec.project_data.as_ref().is_some_and(|data| !data.separate.contains(&service.name))
    };
    if let Some((key, backup)) = project_key.zip(spec.project_backup()) {
        let members = Vec::from_iter(spec.services.values().filter(is_member));
        check_group(cx, key, backup, &members);
    }
    for linked in data::groups(spec) {
        for owner in linked.iter().copied().filter(|service| !is_member(service)) {
            let Some(backup) = owner.backup.as_deref().filter(|backup| backup.every.is_some())
            else {
                continue;
            };
            let own = services.enabled(&owner.name).and_then(|draft| draft.options.backup.as_ref());
            if let Some(key) = own.and_then(|own| own.value.location_of_every()).or(project_key) {
                check_group(cx, key, backup, &linked);
            }
        }
    }
}

fn check_group(cx: &mut Context, key: &Location, backup: &BackupSpec, services: &[&ServiceSpec]) {
    if !backup.files {
        let message = "frequent backups have files and no dump, but this backup has only a dump; \
                       remove every, and use schedule for more dumps";
        return cx.fail(key, Reason::Conflict, message);
    }
    for service in services {
        if let Some(conflict) = conflict(service) {
            let message = format!("{} {conflict}; remove that, or every", service.name);
            cx.fail(key, Reason::Conflict, message);
        }
    }
}

fn conflict(service: &ServiceSpec) -> Option<&'static str> {
    if service.backup.as_ref().is_some_and(|own| own.before.is_some() || own.after.is_some()) {
        return Some("has backup.before or backup.after, which frequent backups do not run");
    }
    match service.capture.as_ref()? {
        Capture::Stop { .. } => Some("has capture: stop, so each frequent backup would stop it"),
        Capture::Tar { .. } => {
            Some("has capture.tar, so each frequent backup would read all of it")
        }
        Capture::Pause { .. } | Capture::Live | Capture::Postgres => None,
    }
}
