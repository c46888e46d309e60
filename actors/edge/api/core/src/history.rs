//! Describes what a revision has changed. It names fields, and never their values.

use jaco_model::entity::RevisionRecord;
use jaco_model::spec::{DeploymentSpec, ServiceSpec};
use jaco_scheduler::changed_container_fields;

/// The number of fields that are named for one service.
const FIELDS_NAMED: usize = 6;

/// Returns a phrase for each change, such as `change web (image, env.MODE)` or `remove cache`.
pub fn describe_changes(before: &RevisionRecord, after: &RevisionRecord) -> Vec<String> {
    let mut changes = Vec::new();
    for (name, new) in &after.spec.services {
        let Some(old) = before.spec.services.get(name) else {
            changes.push(format!("add {name}"));
            continue;
        };
        let mut fields = Vec::new();
        if before.hashes.get(name) != after.hashes.get(name) {
            fields = changed_container_fields(before, after, name);
            fields.sort_by_key(|field| field != "image");
        }
        for setting in changed_settings(old, new) {
            if !fields.iter().any(|field| field == setting) {
                fields.push(setting.to_owned());
            }
        }
        if !fields.is_empty() {
            changes.push(format!("change {name} ({})", abridge(&fields)));
        } else if old != new {
            changes.push(format!("change {name}"));
        }
    }
    let removed =
        before.spec.services.keys().filter(|name| !after.spec.services.contains_key(*name));
    changes.extend(removed.map(|name| format!("remove {name}")));
    if before.spec.routes != after.spec.routes {
        changes.push("change routes".to_owned());
    }
    changes.extend(project_changes(&before.spec, &after.spec));
    changes
}

/// Names the changes to the top-level `standby` and `backup`, and to the services that they cover.
fn project_changes(before: &DeploymentSpec, after: &DeploymentSpec) -> Vec<String> {
    let old = before.project_data.clone().unwrap_or_default();
    let new = after.project_data.clone().unwrap_or_default();
    let mut changes = Vec::new();
    changes.extend(key_change("standby", old.standby.as_ref(), new.standby.as_ref()));
    changes.extend(key_change("backup", old.backup.as_ref(), new.backup.as_ref()));
    let toggled = before.without_local_backup.symmetric_difference(&after.without_local_backup);
    for name in toggled.filter(|name| after.services.contains_key(*name)) {
        let verb = if after.without_local_backup.contains(name) { "turn off" } else { "turn on" };
        changes.push(format!("{verb} the local backups of {name}"));
    }
    if before.project_data.is_none() || after.project_data.is_none() {
        return changes;
    }
    for name in old.separate.symmetric_difference(&new.separate) {
        if before.services.contains_key(name) && after.services.contains_key(name) {
            let verb = if new.separate.contains(name) { "separate" } else { "include" };
            changes.push(format!("{verb} the data of {name}"));
        }
    }
    changes
}

fn key_change<T: PartialEq>(key: &str, old: Option<&T>, new: Option<&T>) -> Option<String> {
    let verb = match (old, new) {
        (None, Some(_)) => "add",
        (Some(_), None) => "remove",
        _ if old == new => return None,
        _ => "change",
    };
    Some(format!("{verb} the project's {key}"))
}

/// Names the changed settings outside the container, as a compose file does.
fn changed_settings(old: &ServiceSpec, new: &ServiceSpec) -> Vec<&'static str> {
    // The container and its probe are in the spec hash, and `changed_container_fields` names them.
    #[rustfmt::skip]
    let ServiceSpec {
        name: _, container, probe, mode, placement, ports, update, rollback, restart,
        start_limit, is_start_limit_fixed, drain_timeout, depends_on, labels, on_node_loss, singleton, partition_grace,
        rebalance, job, schedules, capture, backup, standby, follow_image,
    } = new;
    // The default of `start_limit` follows from the checks.
    let has_same_checks = old.container.healthcheck == container.healthcheck && old.probe == *probe;
    let settings = [
        ("replicas", old.mode != *mode),
        ("placement", old.placement != *placement),
        ("ports", old.ports != *ports),
        ("update_config", old.update != *update),
        ("rollback_config", old.update == *update && old.rollback != *rollback),
        ("restart", old.restart != *restart),
        (
            "start_limit",
            has_same_checks
                && (old.start_limit, old.is_start_limit_fixed)
                    != (*start_limit, *is_start_limit_fixed),
        ),
        ("drain_timeout", old.drain_timeout != *drain_timeout),
        ("depends_on", old.depends_on != *depends_on),
        ("deploy.labels", old.labels != *labels),
        ("on_node_loss", old.on_node_loss != *on_node_loss),
        ("singleton", old.singleton != *singleton),
        ("partition", old.partition_grace != *partition_grace),
        ("rebalance", old.rebalance != *rebalance),
        ("job", old.job != *job),
        ("schedule", old.schedules != *schedules),
        ("capture", old.capture != *capture),
        ("backup", old.backup != *backup),
        ("standby", old.standby != *standby),
        ("follow_image", old.follow_image != *follow_image),
    ];
    settings.into_iter().filter(|(_, has_changed)| *has_changed).map(|(name, _)| name).collect()
}

fn abridge(fields: &[String]) -> String {
    if fields.len() <= FIELDS_NAMED {
        return fields.join(", ");
    }
    format!("{} and {} more", fields[..FIELDS_NAMED].join(", "), fields.len() - FIELDS_NAMED)
}
