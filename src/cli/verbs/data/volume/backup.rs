//! `jaco volume backup` and `jaco volume backups`.

use super::failures::for_each;
use super::group::{Group, Subject, await_success, cancel_each, is_failed_hook};
use crate::connect::client::Client;
use crate::output::{Table, frequent_backups, notice, print, short_id, show, visitors};
use crate::verbs::deploy::apply::print_warning;
use crate::verbs::observe::stats::size;
use crate::wait::operations;
use crate::{Failure, Format, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{
    AcknowledgedView, CaptureMethod, ForgottenView, OperationView, VolumeBackupView,
    VolumeBackupsView,
};
use jaco_endpoints::{
    AcknowledgeBackups, BackUpVolumes, BackupsQuery, CancelVolumeBackup, CheckVolumeBackups,
    ListVolumeBackups,
};
use jaco_model::ErrorCode;
use jaco_model::local_backup::LOCAL_TARGET;
use std::collections::{BTreeMap, BTreeSet};

/// back up the volumes of a service now
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "backup")]
pub(super) struct Backup {
    /// a service such as db or shop/db, with the services that share its data; or a whole
    /// deployment, such as shop/
    #[argh(positional, arg_name = "SERVICE")]
    service: String,
    /// if each replica has its own data, the number of the replica, or its node for a global
    /// service
    #[argh(option, arg_name = "N")]
    replica: Option<String>,
    /// return as soon as the backup has begun
    #[argh(switch, short = 'd')]
    detach: bool,
    /// cancel the running backup instead of starting one
    #[argh(switch)]
    cancel: bool,
    /// instead of a backup, confirm that the data has shrunk on purpose, so that old backups are
    /// deleted again
    #[argh(switch)]
    acknowledge: bool,
}

/// list the backups of a service's volumes
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "backups")]
pub(super) struct Backups {
    /// a service such as db or shop/db, or a deployment such as shop/; with --target, it need not
    /// be deployed
    #[argh(positional, arg_name = "SERVICE")]
    service: String,
    /// if each replica has its own data, the number of the replica, or its node for a global
    /// service
    #[argh(option, arg_name = "N")]
    replica: Option<String>,
    /// read this backup target, or @local for the local backups (default: the service's
    /// `backup.to`, or else @local)
    #[argh(option, arg_name = "TARGET")]
    target: Option<String>,
    /// also read all data of the backups, and fail if any is missing or damaged
    #[argh(switch)]
    check: bool,
}

pub(super) fn run(globals: &Globals, client: &Client, verb: &Backup) -> Outcome {
    if verb.cancel && verb.acknowledge {
        return Err(Failure::usage("--cancel and --acknowledge exclude each other"));
    }
    let subject = Subject::resolve(globals, client, &verb.service, verb.replica.as_deref())?;
    if verb.cancel {
        return cancel_each(globals, subject, |group| {
            let (name, body) = group.into_request();
            client.call(CancelVolumeBackup { name, body })
        });
    }
    subject.run(globals, |globals, mut subject| {
        if verb.acknowledge {
            subject.prefer_targets();
        } else {
            subject.merge_local_groups(globals);
        }
        for_each(globals, subject.into_backed_up(globals), |group| {
            if verb.acknowledge {
                acknowledge(globals, client, group)
            } else {
                back_up(globals, client, group, verb.detach)
            }
        })
    })
}

fn back_up(globals: &Globals, client: &Client, group: Group, detach: bool) -> Outcome {
    let (name, body) = group.into_request();
    let mut operation = client.call(BackUpVolumes { name, body })?;
    operation.warnings.iter().for_each(|warning| print_warning(globals, warning));
    let announced = operation.visitors.clone();
    visitors::announce(globals, &announced);
    if !detach {
        await_success(globals, client, &mut operation)?;
        operation.visitors = announced;
    }
    show(globals, &operation, || result(&operation) + "\n" + &forgotten(&operation.forgotten));
    match operation.warnings.into_iter().find(is_failed_hook) {
        Some(fault) => Err(fault.into()),
        None => Ok(()),
    }
}

fn acknowledge(globals: &Globals, client: &Client, group: Group) -> Outcome {
    let (name, body) = group.into_request();
    let view = client.call(AcknowledgeBackups { name, body })?;
    view.warnings.iter().for_each(|warning| print_warning(globals, warning));
    show(globals, &view, || acknowledged(&view));
    Ok(())
}

fn acknowledged(AcknowledgedView { group, shrank_from, .. }: &AcknowledgedView) -> String {
    match shrank_from.map(size) {
        Some(before) => format!("Accepted that the backups of {group} have shrunk from {before}\n"),
        None => format!("The backups of {group} have not shrunk\n"),
    }
}

fn result(operation: &OperationView) -> String {
    let OperationView { group, target, backup, .. } = operation;
    let Some(backup) = backup else { return operations::headline(operation) };
    let name = operations::name(backup);
    let whole = size(backup.size);
    let added = size(backup.added);
    let held = if backup.capture == CaptureMethod::Stop { "stopped" } else { "paused" };
    let paused = backup.paused_ms.map(|ms| format!(", {held} for {ms} ms")).unwrap_or_default();
    format!("Backed up {group} to {target}: {name}, {whole}, {added} added{paused}")
}

fn forgotten(backups: &[ForgottenView]) -> String {
    let line =
        |ForgottenView { id, time }: &ForgottenView| format!("Forgot backup {id:.8} of {time}\n");
    backups.iter().map(line).collect()
}

pub(super) fn list(globals: &Globals, client: &Client, verb: &Backups) -> Outcome {
    let target = verb.target.as_deref();
    let subject =
        Subject::resolve_saved(globals, client, &verb.service, verb.replica.as_deref(), target)?;
    subject.run(globals, |globals, subject| {
        let groups =
            if target.is_some() { subject.into_groups() } else { subject.into_backed_up(globals) };
        let is_one_of_several = groups.len() > 1;
        // A local backup has the data of several groups, so their lists share one table.
        let joins_local = is_one_of_several && globals.output == Format::Table;
        let mut local_lists = Vec::new();
        let outcome = for_each(globals, groups, |group| {
            let view = fetch(client, verb, group)?;
            if joins_local && view.target == LOCAL_TARGET && !is_empty(&view) {
                local_lists.push(view.clone());
            } else {
                show_list(globals, &view, is_one_of_several);
            }
            report_findings(globals, verb, &view)
        });
        if !local_lists.is_empty() {
            print(&joint_table(globals, &local_lists));
        }
        outcome
    })
}

fn fetch(client: &Client, verb: &Backups, group: Group) -> Result<VolumeBackupsView, Failure> {
    let Group { deployment, service, replica } = group;
    let query = BackupsQuery { service, replica, target: verb.target.clone() };
    if verb.check {
        client.call(CheckVolumeBackups { name: deployment, body: query })
    } else {
        client.call(ListVolumeBackups { name: deployment, query })
    }
}

fn is_empty(view: &VolumeBackupsView) -> bool {
    view.backups.is_empty() && view.ranges.is_empty()
}

fn show_list(globals: &Globals, view: &VolumeBackupsView, is_one_of_several: bool) {
    show(globals, view, || {
        if is_empty(view) {
            notice(globals, &format!("{} has no backup of {}", view.target, view.group));
        }
        let backups = table(globals, view, is_one_of_several);
        if view.ranges.is_empty() {
            return backups;
        }
        let ranges = frequent_backups::table(globals, &view.group, &view.ranges);
        if view.backups.is_empty() { ranges } else { format!("{backups}\n{ranges}") }
    });
    if let Some(time) = &view.last_local_backup
        && globals.output == Format::Table
    {
        notice(globals, &local_hint(view, time));
    }
}

/// Prints the warnings of a list, and fails if `--check` has found damage.
fn report_findings(globals: &Globals, verb: &Backups, view: &VolumeBackupsView) -> Outcome {
    let (mut damage, warnings): (Vec<_>, Vec<_>) = view
        .warnings
        .iter()
        .partition(|warning| verb.check && warning.code == ErrorCode::BackupInvalid);
    let last_damage = damage.pop();
    warnings.into_iter().chain(damage).for_each(|warning| print_warning(globals, warning));
    if let Some(fault) = last_damage {
        return Err(fault.clone().into());
    }
    if verb.check && !is_empty(view) {
        notice(
            globals,
            &format!("All data of {} in {} was read, and is sound", view.group, view.target),
        );
    }
    Ok(())
}

/// Points from the list of a target to the local backups, of which the last is of `time`.
fn local_hint(view: &VolumeBackupsView, time: &str) -> String {
    let ends = view.ranges.iter().map(|range| &range.to);
    let mut times = view.backups.iter().map(|backup| &backup.time).chain(ends);
    let which = if times.all(|own| own.as_str() < time) { "a later one" } else { "the last" };
    format!("--target @local lists the local backups of {}, with {which} of {time}", view.group)
}

/// Lists each local backup once, with the groups whose data it has.
fn joint_table(globals: &Globals, lists: &[VolumeBackupsView]) -> String {
    let mut rows = BTreeMap::new();
    for list in lists {
        for backup in &list.backups {
            // Backups of unchanged files have one id.
            let key = (&backup.time, &backup.host, &backup.id);
            let (_, groups) = rows.entry(key).or_insert((backup, BTreeSet::new()));
            groups.insert(list.group.as_str());
        }
    }
    let mut joint = VolumeBackupsView::default();
    for (backup, groups) in rows.into_values() {
        let from = Some(Vec::from_iter(groups).join(", "));
        joint.backups.push(VolumeBackupView { from, ..backup.clone() });
    }
    table(globals, &joint, false)
}

fn table(globals: &Globals, view: &VolumeBackupsView, is_one_of_several: bool) -> String {
    let backups = view.backups.as_slice();
    let mut table = Table::of(backups)
        .column("ID", |backup| short_id(globals, &backup.id))
        .column("TIME", |backup| &backup.time)
        .column("SIZE", |backup| size(backup.size))
        .column("ADDED", |backup| size(backup.added))
        .column("CAPTURE", |backup| &backup.capture)
        .optional("REVISION", |backup| (backup.revision > 0).then_some(backup.revision))
        .column("VERIFIED", |backup| if backup.verified { "yes" } else { "no" });
    let has_other_source = backups.iter().any(|backup| backup.from.is_some());
    // A backup of the project is in the list of each former member.
    if is_one_of_several && has_other_source {
        table = table.column("FOR", |_| view.group.clone());
    }
    if is_one_of_several || has_other_source {
        table = table.column("OF", |backup| backup.from.as_ref().unwrap_or(&view.group).clone());
    }
    if backups.iter().any(|backup| backup.host.is_some()) {
        table = table
            .optional("HOST", |backup| backup.host.clone())
            .optional("CAUSE", |backup| backup.cause.clone());
    }
    if backups.iter().any(|backup| backup.kept.is_some()) {
        table = table.optional("KEPT", kept);
    }
    table.fit(globals.width())
}

fn kept(backup: &VolumeBackupView) -> Option<String> {
    let reasons = backup.kept.as_ref()?;
    Some(if reasons.is_empty() { "until the next backup".to_owned() } else { reasons.join(", ") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_of_several_lists_names_its_service_beside_a_backup_of_the_project() {
        let backup = VolumeBackupView { from: Some("shop/@project".into()), ..Default::default() };
        let backups = vec![backup];
        let view = VolumeBackupsView { group: "shop/db".into(), backups, ..Default::default() };
        let text = table(&Globals::plain(), &view, true);
        assert!(text.contains("shop/db  shop/@project"), "{text}");
    }

    #[test]
    fn a_local_backup_of_several_groups_has_one_row() {
        let list = |group: &str, host: &str, times: &[&str]| {
            let backup = |time: &&str| VolumeBackupView {
                id: "unchanged".into(),
                time: (*time).to_owned(),
                host: Some(host.into()),
                ..Default::default()
            };
            let backups = times.iter().map(backup).collect();
            VolumeBackupsView { group: group.into(), backups, ..Default::default() }
        };
        let lists = [
            list("shop/db", "node-1", &["02:00"]),
            list("shop/files", "node-1", &["01:00", "02:00"]),
            list("shop/mail", "node-2", &["02:00"]),
        ];
        let text = joint_table(&Globals::plain(), &lists);
        let rows = Vec::from_iter(text.lines().skip(1));
        let expected =
            [("01:00", "shop/files"), ("02:00", "shop/db, shop/files"), ("02:00", "shop/mail")];
        assert_eq!(rows.len(), expected.len(), "{text}");
        for (row, (time, groups)) in rows.into_iter().zip(expected) {
            assert!(row.contains(time) && row.contains(&format!("  {groups}  ")), "{text}");
        }
    }
}
