//! Checks the keys of the members of a project's group, and the project's keys against their data.

use super::ProjectKeys;
use crate::Reason;
use crate::compile::data::backup::Backup;
use crate::compile::data::backup_checks::{check_commands, check_contents, saved_targets};
use crate::compile::data::{exclude, postgres_checks, standby_checks};
use crate::compile::decode::context::{Context, Spanned};
use crate::compile::deploy::service::Draft;
use crate::compile::deploy::service_index::Services;
use jaco_model::spec::{DeploymentSpec, ServiceSpec};

const EMPTY_MEMBER: &str =
    "omits every file of the service; to keep its data out of the backup, set `data: separate`";

/// `members` has the services without declared data too, because their images may have volumes.
pub(super) fn check(
    cx: &mut Context,
    keys: &ProjectKeys,
    spec: &DeploymentSpec,
    members: &Services<'_>,
) {
    let mut services = Vec::new();
    for draft in members.iter() {
        let Some(service) = spec.services.get(&draft.name) else { continue };
        services.push(service);
        reject_standby(cx, draft);
        reject_capture(cx, draft);
        let Some(own) = &draft.options.backup else { continue };
        reject_group_keys(cx, keys, draft, own);
        check_commands(cx, spec, draft, service);
        let targets = saved_targets(spec, &[service]);
        for pattern in &own.value.exclude {
            exclude::check(cx, &pattern.value, &pattern.location, &targets, EMPTY_MEMBER);
        }
    }
    postgres_checks::check_capture(cx, spec, &services, members);
    if let Some(standby) = &keys.standby {
        postgres_checks::check_sync(cx, spec, &services, standby);
        standby_checks::check_patterns(cx, spec, &services, standby);
    }
    if let Some(backup) = &keys.backup {
        check_backup(cx, spec, &services, backup);
    }
}

fn reject_standby(cx: &mut Context, draft: &Draft) {
    let Some(standby) = &draft.options.standby else { return };
    let message = format!(
        "the data of {} is part of the project's, which has one standby; set standby only at the \
         top level, or give the service `data: separate`",
        draft.name
    );
    cx.fail(&standby.location, Reason::Conflict, message);
}

fn reject_capture(cx: &mut Context, draft: &Draft) {
    let Some(location) = draft.options.capture.unfit_for_project() else { return };
    let message = format!(
        "the data of {} is part of the project's, which is read at one instant by a pause; remove \
         capture, or give the service `data: separate`",
        draft.name
    );
    cx.fail(location, Reason::Conflict, message);
}

fn reject_group_keys(cx: &mut Context, keys: &ProjectKeys, draft: &Draft, own: &Spanned<Backup>) {
    let name = &draft.name;
    for location in &own.value.group_keys {
        let message = format!(
            "the data of {name} is part of the project's, which has one backup; set this key in \
             the top-level backup, or give the service `data: separate`"
        );
        cx.fail(location, Reason::Conflict, message);
    }
    if keys.backup.is_none() && own.value.group_keys.is_empty() {
        let message = format!(
            "the data of {name} is part of the project's, which has no backup; add `backup: {{to: \
             TARGET}}` at the top level, or give the service `data: separate` and a target"
        );
        cx.fail(&own.location, Reason::Required, message);
    }
}

fn check_backup(
    cx: &mut Context,
    spec: &DeploymentSpec,
    members: &[&ServiceSpec],
    backup: &Spanned<Backup>,
) {
    let Some(files) = backup.value.files.as_ref().filter(|files| !files.value) else {
        return check_contents(cx, spec, members, backup);
    };
    let mut own_backups = members.iter().filter_map(|member| member.backup.as_ref());
    if own_backups.all(|own| own.dump.is_none()) {
        let message =
            "the backups would be empty; give a service backup.dump, or remove files: false";
        cx.fail(&files.location, Reason::Required, message);
    }
}
