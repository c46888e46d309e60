//! Replaces the data of a service or deployment by backups: plans, asks, starts and follows.

use super::Choice;
use crate::connect::client::Client;
use crate::output::{host_copies, notice};
use crate::verbs::data::at::At;
use crate::verbs::data::volume::failures::for_each;
use crate::verbs::data::volume::group::{Group, Subject};
use crate::verbs::data::volume::switch::{OldData, Switch, require_terminal_or_yes};
use crate::wait::operations;
use crate::wait::progress::parse_timeout;
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::view::{
    CopyRole, RestorePlanView, RestoreRequest, VolumeBackupView, VolumeView,
};
use jaco_endpoints::{ListVolumes, PlanRestore, RestoreVolumes};
use jaco_model::entity::GroupKey;
use jaco_model::local_backup::LOCAL_TARGET;
use jaco_model::{Fault, Millis};

/// The default time for a service or job to start on the restored data.
const START_MAX: &str = "10m";

/// The flags of a restore.
#[derive(Debug)]
pub(super) struct Replace<'a> {
    pub(super) choice: Choice<'a>,
    pub(super) from: Option<&'a str>,
    pub(super) node: Option<&'a str>,
    pub(super) skip_jobs: bool,
    pub(super) overwrite: bool,
    pub(super) timeout: Option<&'a str>,
    pub(super) detach: bool,
}

/// The restore of one group, before it starts.
struct Planned {
    deployment: String,
    request: RestoreRequest,
    plan: RestorePlanView,
}

pub(super) fn run(
    globals: &Globals,
    client: &Client,
    subject: Subject,
    flags: &Replace<'_>,
) -> Outcome {
    let at = At::resolve(client, flags.choice.at)?;
    let limit = parse_timeout(flags.timeout.unwrap_or(START_MAX))?;
    require_terminal_or_yes(globals, "volume restore")?;

    let all = plan_all(globals, client, subject, flags, &at)?;
    // The list only makes the question more exact, so the restore goes on without it.
    let volumes = if flags.overwrite {
        Vec::new()
    } else {
        client.call_once(ListVolumes {}).unwrap_or_default()
    };
    for planned in &all {
        let plan = &planned.plan;
        if let Some(until) = &plan.commits_until {
            let text = format!("To read rows without replacing any, use `jaco run --at {until}`");
            notice(globals, &text);
        }
        planned.switch(flags, &volumes, limit).confirm(globals, &question(plan), &plan.warnings)?;
    }
    // All start before any is awaited, because the services of one group may need another.
    let started = Vec::from_iter(all.iter().map(|planned| (planned, client.call(planned.call()))));
    let outcome = for_each(globals, started, |(planned, operation)| {
        let RestorePlanView { group, node, .. } = &planned.plan;
        let result = format!("Restored {group} on {node} from {}", restored_data(&planned.plan));
        planned.switch(flags, &volumes, limit).watch(globals, client, operation?, &result)
    });
    if let Some(planned) = all.first()
        && !flags.detach
        && !flags.overwrite
    {
        host_copies::announce(globals, client, &planned.deployment);
    }
    outcome
}

/// Fails unless each group can be restored. It skips those that lack the backup with a given id,
/// and those that have neither the key `backup` nor a backup.
fn plan_all(
    globals: &Globals,
    client: &Client,
    subject: Subject,
    flags: &Replace<'_>,
    at: &At,
) -> Result<Vec<Planned>, Failure> {
    let from = flags.from.map(|from| source(from, &subject)).transpose()?;
    let mut optional = Vec::new();
    if let Subject::Deployment { name, groups } = &subject {
        let is_any_optional = at.id.is_some() || flags.choice.target == Some(LOCAL_TARGET);
        let unsaved = groups.iter().filter(|group| is_any_optional || group.target.is_none());
        optional.extend(unsaved.map(|group| Group::of(name, group)));
    }
    let is_deployment = matches!(subject, Subject::Deployment { .. });
    let is_own_source = from.is_none() && flags.choice.target.is_none();
    let groups =
        if is_own_source { subject.into_backed_up(globals) } else { subject.into_groups() };
    let mut all = Vec::new();
    let mut skipped = Vec::new();
    for group in groups {
        let request = request(&group, from.as_deref(), flags, at);
        match plan(client, &group, request, is_deployment) {
            Ok(planned) => all.push((group, planned)),
            Err(failure) if optional.contains(&group) && lacks_backup(&failure) => {
                skipped.push((group, failure));
            }
            Err(failure) => return Err(failure),
        }
    }
    let all = align_local_backups(client, all, &mut skipped)?;
    for (group, failure) in skipped {
        if all.is_empty() {
            return Err(failure);
        }
        notice(globals, &format!("Skipping {}, which has no such backup", group.name()));
    }
    Ok(all)
}

/// Gives all groups that read the local backups of one node the newest of those chosen, so that their data
/// is of one instant. A group that this backup has left out is skipped.
fn align_local_backups(
    client: &Client,
    all: Vec<(Group, Planned)>,
    skipped: &mut Vec<(Group, Failure)>,
) -> Result<Vec<Planned>, Failure> {
    let chosen = Vec::from_iter(all.iter().map(|(_, planned)| planned.plan.backup.clone()));
    let mut aligned = Vec::new();
    for (group, planned) in all {
        let Some(newest) = newer_on_host(&planned.plan.backup, &chosen) else {
            aligned.push(planned);
            continue;
        };
        let by_id = RestoreRequest { backup: Some(newest.id.clone()), at: None, ..planned.request };
        match plan(client, &group, by_id, false) {
            Ok(planned) => aligned.push(planned),
            Err(failure) if lacks_backup(&failure) => skipped.push((group, failure)),
            Err(failure) => return Err(failure),
        }
    }
    Ok(aligned)
}

/// Returns the newest of the `chosen` local backups on the host of `own`, unless that is `own`.
fn newer_on_host<'a>(
    own: &VolumeBackupView,
    chosen: &'a [VolumeBackupView],
) -> Option<&'a VolumeBackupView> {
    let on_host = chosen.iter().filter(|other| own.host.is_some() && other.host == own.host);
    let newest = on_host.max_by(|one, other| one.time.cmp(&other.time));
    newest.filter(|newest| newest.id != own.id)
}

/// In a whole deployment, PostgreSQL stays at its backup. Later rows might name files that those of the
/// other groups lack.
fn plan(
    client: &Client,
    group: &Group,
    request: RestoreRequest,
    is_deployment: bool,
) -> Result<Planned, Failure> {
    let deployment = group.deployment.clone();
    let view = client.call(PlanRestore { name: deployment.clone(), body: request.clone() })?;
    if is_deployment && view.commits_until.is_some() {
        let by_id = RestoreRequest { backup: Some(view.backup.id), at: None, ..request };
        return plan(client, group, by_id, false);
    }
    Ok(Planned { deployment, request, plan: view })
}

fn lacks_backup(failure: &Failure) -> bool {
    failure.fault().is_some_and(Fault::is_about_backup)
}

impl Planned {
    fn switch(&self, flags: &Replace<'_>, volumes: &[VolumeView], limit: Millis) -> Switch<'_> {
        let deployment = &self.deployment;
        let old_data =
            if flags.overwrite { OldData::Deleted } else { fate_of_data(volumes, deployment) };
        let RestorePlanView { services, restart, .. } = &self.plan;
        Switch { deployment, services, restart, old_data, detach: flags.detach, limit }
    }

    /// A backup that ends during the question must not take the place of the one that was shown.
    fn call(&self) -> RestoreVolumes {
        let body = RestoreRequest {
            backup: Some(self.plan.backup.id.clone()),
            node: Some(self.plan.node.clone()),
            ..self.request.clone()
        };
        RestoreVolumes { name: self.deployment.clone(), body }
    }
}

/// A volume of a removed node counts as lost until a member has one of its name.
fn fate_of_data(volumes: &[VolumeView], deployment: &str) -> OldData {
    let (lost, present): (Vec<&VolumeView>, Vec<&VolumeView>) = volumes
        .iter()
        .filter(|volume| volume.deployment == deployment && volume.role == CopyRole::Primary)
        .partition(|volume| volume.lost);
    let is_replaced = lost.iter().all(|old| present.iter().any(|new| new.name == old.name));
    if is_replaced { OldData::Kept } else { OldData::Lost }
}

fn request(group: &Group, from: Option<&str>, flags: &Replace<'_>, at: &At) -> RestoreRequest {
    let of_group = |from: &str| {
        if from.ends_with('/') { format!("{from}{}", group.service) } else { from.to_owned() }
    };
    RestoreRequest {
        from: from.map(of_group),
        service: group.service.clone(),
        replica: group.replica.clone(),
        target: flags.choice.target.map(str::to_owned),
        backup: at.id.clone(),
        at: at.time,
        cluster_time: at.is_cluster_time,
        node: flags.node.map(str::to_owned),
        skip_jobs: flags.skip_jobs,
        overwrite: flags.overwrite,
    }
}

/// Returns `--from` as `deployment/service` or `deployment/`. A bare name is of the subject's kind.
fn source(from: &str, subject: &Subject) -> Result<String, Failure> {
    match (subject, from.split_once('/')) {
        (Subject::Service(group), None) => Ok(format!("{}/{from}", group.deployment)),
        (Subject::Deployment { .. }, None) => Ok(format!("{from}/")),
        (Subject::Service(_), Some(_)) | (_, Some((_, "" | GroupKey::PROJECT))) => {
            Ok(from.to_owned())
        }
        (Subject::Deployment { name, .. }, Some((other, _))) => Err(Failure::usage(format!(
            "--from {from} is one service; restore {name}/SERVICE, or all with --from {other}/"
        ))),
    }
}

fn question(plan: &RestorePlanView) -> String {
    let RestorePlanView { group, from, node, .. } = plan;
    let source = if from == group { String::new() } else { format!(" of {from}") };
    format!("Replace the data of {group} by {}{source}, on {node}?", restored_data(plan))
}

fn restored_data(plan: &RestorePlanView) -> String {
    let mut backup = operations::name(&plan.backup);
    if let Some(cause) = &plan.backup.cause {
        backup = format!("the local {backup} ({cause})");
    }
    match &plan.commits_until {
        Some(until) => format!("{backup} and PostgreSQL's commits up to {until}"),
        None => backup,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_backup_of_one_service_never_goes_to_each_group() {
        let staging = Subject::Deployment { name: "staging".to_owned(), groups: Vec::new() };
        assert_eq!(source("shop", &staging).unwrap(), "shop/");
        assert_eq!(source("shop/", &staging).unwrap(), "shop/");
        assert!(source("shop/db", &staging).is_err());
    }

    #[test]
    fn only_the_local_backups_of_one_host_are_aligned() {
        let hosts = [Some("a"), Some("a"), Some("b"), None, None];
        let chosen =
            Vec::from_iter(hosts.into_iter().enumerate().map(|(hour, host)| VolumeBackupView {
                id: hour.to_string(),
                time: format!("2026-01-01T0{hour}:00:00Z"),
                host: host.map(str::to_owned),
                ..VolumeBackupView::default()
            }));
        let newer = chosen.iter().map(|own| newer_on_host(own, &chosen));
        assert_eq!(Vec::from_iter(newer), [Some(&chosen[1]), None, None, None, None]);
    }

    #[test]
    fn no_copy_is_promised_of_data_on_a_removed_node() {
        let volume = |lost| VolumeView {
            name: "jaco_shop_data".to_owned(),
            deployment: "shop".to_owned(),
            role: CopyRole::Primary,
            lost,
            ..VolumeView::default()
        };
        assert_eq!(fate_of_data(&[volume(true)], "shop"), OldData::Lost);
        assert_eq!(fate_of_data(&[volume(true)], "blog"), OldData::Kept);
        assert_eq!(fate_of_data(&[volume(true), volume(false)], "shop"), OldData::Kept);
    }
}
