//! Queries for backups of the cluster and for rescues: the backup that is due, the users' commands,
//! and the names of content.

use jaco_model::entity::{AuditEvent, AuditType};
use jaco_model::timetable::Timetable;
use jaco_model::{ContentId, DeploymentName, WallMs};
use jaco_state::{BackupSettings, State};
use std::collections::BTreeSet;

/// Returns the number of the last audit event.
pub fn audited(state: &State) -> u64 {
    state.audit.get_max().map_or(0, |(number, _)| *number)
}

/// Describes the changes that users made after a log index, oldest first. They are taken from
/// the audit log, which outlasts the entries and omits commands without effect. The events up
/// to the number `audited` are known to precede the index.
pub fn user_commands_after(state: &State, index: u64, audited: u64) -> Vec<String> {
    let is_users = |event: &&AuditEvent| match event.kind {
        AuditType::BackupTaken | AuditType::ClusterRecover => false,
        AuditType::NodeDown | AuditType::NodeReturned => false,
        AuditType::ExecSession | AuditType::CopySession => false,
        AuditType::PortForwardSession => false,
        // The leader proposes a join on behalf of a user.
        AuditType::NodeJoin => true,
        _ => event.identity.as_str() != "system",
    };
    let later = state.audit().filter(|event| event.raft_index > index).filter(is_users);
    let oldest = state.audit.values().next();
    let cut = oldest.filter(|line| line.number > audited + 1 && line.event.raft_index > index);
    let cut = cut.map(|line| format!("any before {}, which the audit log lacks", line.event.ts));
    cut.into_iter().chain(later.map(describe)).collect()
}

/// Names what the state stores under the content ids that `is_meant` accepts.
pub fn content_names(state: &State, is_meant: impl Fn(&ContentId) -> bool) -> BTreeSet<String> {
    let of = |name: Option<&DeploymentName>| name.map(|name| format!(" of {name}"));
    let of = |name| of(name).unwrap_or_default();
    let objects =
        state.objects.values().filter(|object| is_meant(&object.content)).map(|object| &object.key);
    let objects =
        objects.map(|key| format!("{} {}{}", key.kind, key.name, of(key.deployment.as_ref())));
    let retired = state.retired_objects().filter(|object| is_meant(&object.content));
    let retired = retired.map(|object| &object.key);
    let retired = retired
        .map(|key| format!("retired {} {}{}", key.kind, key.name, of(key.deployment.as_ref())));
    let logins =
        state.credentials.values().filter(|login| is_meant(&login.content)).map(|login| &login.key);
    let logins =
        logins.map(|key| format!("login for {}{}", key.registry, of(key.deployment.as_ref())));
    let images = state.images.values().filter(|image| is_meant(&image.content));
    let images =
        images.map(|image| format!("image {}", image.references.first().unwrap_or(&image.digest)));
    let is_current = |id: &ContentId| state.objects.values().any(|object| object.content == *id);
    let files = state.revisions.values().flat_map(|record| {
        let files = record.spec.files().filter(|file| is_meant(&file.content));
        let own =
            files.filter(|file| file.source.external().is_none() || !is_current(&file.content));
        own.map(|file| format!("{} of {}", file.source, record.spec.name))
    });
    let targets = state.backup_targets.values().filter(|target| is_meant(&target.secret));
    let targets = targets.map(|target| format!("password of backup target {}", target.name));
    let settings = state.secret_settings.values().filter(|setting| is_meant(&setting.content));
    let settings = settings.map(|setting| format!("setting {}", setting.key));
    let follows = state
        .follows
        .values()
        .filter(|follow| follow.settings.secrets().into_iter().any(&is_meant));
    let follows =
        follows.map(|follow| format!("login and values of the follow of {}", follow.deployment));
    objects
        .chain(retired)
        .chain(logins)
        .chain(targets)
        .chain(settings)
        .chain(follows)
        .chain(images)
        .chain(files)
        .collect()
}

/// Returns the deployments whose current revision needs content that `is_meant` accepts.
pub fn content_users(state: &State, is_meant: impl Fn(&ContentId) -> bool) -> Vec<&DeploymentName> {
    let needs = |name: &&DeploymentName| {
        state.current(name).is_some_and(|record| {
            let digests = record.images.values().flat_map(|pin| pin.digests());
            let images =
                digests.filter_map(|digest| state.images.get(digest)).map(|image| &image.content);
            record.spec.files().map(|file| &file.content).chain(images).any(&is_meant)
        })
    };
    state.deployments.keys().filter(needs).collect()
}

/// Formats an event, such as `2026-01-02T03:04:05Z apply deployment=shop revision=2 by local`.
fn describe(event: &AuditEvent) -> String {
    let facts = event.payload.iter().filter(|(key, _)| *key != "os_user");
    let facts: String = facts.map(|(key, value)| format!(" {key}={value}")).collect();
    format!("{} {}{facts} by {}", event.ts, event.kind.as_str(), event.identity)
}

pub fn timetable(settings: &BackupSettings<'_>) -> Option<Timetable> {
    Timetable::parse(settings.cron, "UTC").ok()
}

/// Returns the time of the schedule for which the leader must take a backup now. One backup
/// makes up for all that were missed.
pub fn due_cluster_backup(state: &State, now: WallMs) -> Option<WallMs> {
    let settings = state.backup_settings()?;
    let record = state.cluster_backup()?;
    if state.is_paused() || state.check_target_writable(settings.target).is_err() {
        return None;
    }
    let latest = timetable(&settings)?.last_until(now)?;
    match &record.failure {
        None => (latest > record.done_until).then_some(latest),
        Some(failure) if latest > failure.due => Some(latest),
        Some(failure) => (now >= failure.retry_at).then_some(failure.due),
    }
}
