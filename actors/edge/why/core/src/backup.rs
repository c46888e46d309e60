//! The links about the backups of a data group, and about a restore that keeps its services stopped.

use crate::chain::{BrokenLink, Chain, Link, broken};
use crate::checks::Context;
use crate::endpoint::is_down;
use crate::replica::in_progress;
use crate::{data_move, standby};
use jaco_model::entity::{
    DataOperation, DataPhase, DataWork, Failures, GroupKey, GroupRecord, LastingFault,
};
use jaco_model::view::ProblemKind;
use jaco_model::{DeploymentName, ErrorCode, Fault, WallMs};
use jaco_reports::{backup_overdue_at, next_backup};
use jaco_state::DataGroup;

/// Adds the last backup of a group that has `backup`, or each problem with its backups.
pub(crate) fn links(cx: Context<'_>, chain: &mut Chain, group: &DataGroup) {
    let Some(spec) = &group.backup else { return };
    let key = &group.key;
    let target = &spec.to;
    let findings = findings(cx, group);
    if findings.is_empty() {
        let record = cx.state.data_groups.get(key);
        let last = record.and_then(|record| record.newest_backup());
        let detail = match last {
            Some(last) => format!("the last backup of {key} to {target} is of {}", last.time),
            None => format!("{key} has no scheduled backup in {target} from this cluster yet"),
        };
        chain.add("backups", "state", Ok(detail));
        chain.warn_if(last.is_none());
        // It is too short for an alert, but whoever asks must learn of it.
        if let Some(failure) = record.and_then(|record| record.frequent_failure()) {
            chain.add("backups", "state", Err(frequent_failed(key, failure).into_warning()));
        }
    }
    for (_, link) in findings {
        chain.add("backups", "state", Err(link.into_warning()));
    }
}

/// Returns the problems with the backups of a group.
pub(crate) fn findings(cx: Context<'_>, group: &DataGroup) -> Vec<(ProblemKind, BrokenLink)> {
    if group.backup.is_none() {
        return Vec::new();
    }
    let Some(record) = cx.state.data_groups.get(&group.key) else { return Vec::new() };
    let back_up = cx.state.command_for_group("backup", &group.key);
    let failure = read_only(cx, group).or_else(|| failed(cx, group, record, &back_up));
    let lasting = record.alarming_frequent_failure();
    let failure = failure.or(lasting.map(|lasting| frequent_failed(&group.key, lasting)));
    let all = [
        (ProblemKind::BackupFailed, failure),
        (ProblemKind::BackupOverdue, overdue(cx, group, record, &back_up)),
        (ProblemKind::BackupShrank, shrank(cx, record, &back_up)),
        (ProblemKind::BackupMaintenanceFailed, unmaintained(record, &back_up)),
    ];
    all.into_iter().filter_map(|(kind, link)| Some((kind, link?))).collect()
}

/// The next backup is certain to fail, and the alert need not wait for it.
fn read_only(cx: Context<'_>, group: &DataGroup) -> Option<BrokenLink> {
    let fault = cx.state.check_target_writable(&group.backup.as_ref()?.to).err()?;
    let detail = format!("{} is not backed up, because {}", group.key, fault.message);
    Some(BrokenLink::new(fault.code, detail, remedy(&fault).to_owned()))
}

/// Only the next attempt can end it, so the advice says when that comes.
fn failed(
    cx: Context<'_>,
    group: &DataGroup,
    record: &GroupRecord,
    back_up: &str,
) -> Option<BrokenLink> {
    let Failures { count, at, fault, .. } = record.failures.as_ref()?;
    let key = &group.key;
    let times = if *count == 1 { String::new() } else { format!(" {count} times in a row") };
    let lead = if has_frequent_backup_since(record, *at) {
        format!("the frequent backups of {key} work, but its scheduled or requested backup")
    } else {
        format!("the backup of {key}")
    };
    let detail = format!("{lead} has failed{times}: {}", fault.message);
    let retry = if cx.state.open_operation(key).is_some_and(is_backup) {
        "another attempt is in progress".to_owned()
    } else if let Some(next) = next_backup(cx.state, group) {
        format!("the next attempt is at {next}, or at once with `{back_up}`")
    } else {
        format!("`{back_up}` then tries again")
    };
    Some(BrokenLink::new(fault.code, detail, format!("{}; {retry}", remedy(fault))))
}

fn is_backup(operation: &DataOperation) -> bool {
    matches!(operation.work, DataWork::Backup(_))
}

/// Returns true if the line of the frequent backups in `status` is better news than one of `time`.
fn has_frequent_backup_since(record: &GroupRecord, time: WallMs) -> bool {
    let working = record.frequent.as_ref().filter(|frequent| frequent.failure.is_none());
    let coverage = working.and_then(|frequent| frequent.coverage.as_ref());
    coverage.is_some_and(|coverage| coverage.until > time)
}

fn frequent_failed(key: &GroupKey, LastingFault { since, fault }: &LastingFault) -> BrokenLink {
    let detail =
        format!("the frequent backups of {key} have failed since {since}: {}", fault.message);
    let fix = format!("{}; they go on by themselves", remedy(fault));
    BrokenLink::new(fault.code, detail, fix)
}

fn overdue(
    cx: Context<'_>,
    group: &DataGroup,
    record: &GroupRecord,
    back_up: &str,
) -> Option<BrokenLink> {
    if cx.observed.now < backup_overdue_at(cx.state, group)? {
        return None;
    }
    let key = &group.key;
    let schedule = &group.backup.as_ref()?.schedule;
    let since = record.last_backup.as_ref().map_or(record.since, |backup| backup.time);
    let lacking = if has_frequent_backup_since(record, since) { "scheduled" } else { "good" };
    let detail =
        format!("{key} has had no {lacking} backup since {since}; its schedule is {schedule}");
    let node = group.node.as_ref().and_then(|id| cx.state.nodes.get(id));
    let fix = match (node.filter(|node| is_down(node)), cx.state.open_operation(key)) {
        (Some(node), _) => format!(
            "bring back {}, which has the data, or run `{} --node NODE` to go on from the last backup",
            node.name,
            cx.state.command_for_group("restore", key)
        ),
        (None, Some(open)) => format!(
            "an operation on {} is in the phase {} since {}; {}",
            cx.host(&open.node),
            open.phase.as_str(),
            open.changed_at,
            cx.state.advice_to_wait(open)
        ),
        (None, None) => format!("`{back_up}` makes one now, or says why it cannot"),
    };
    Some(BrokenLink::new(ProblemKind::BackupOverdue.as_str(), detail, fix))
}

fn shrank(cx: Context<'_>, record: &GroupRecord, back_up: &str) -> Option<BrokenLink> {
    let key = &record.key;
    let before = record.shrank_from?;
    let last = record.last_backup.as_ref()?.size;
    let finding = if key.is_project() {
        format!("a volume or dump in the backups of {key} has shrunk to less than half")
    } else {
        format!(
            "the backups of {key} have shrunk from {before} bytes to less than half, and the last \
             has {last}"
        )
    };
    let spared = if record.frequent.is_some() { "scheduled backup" } else { "backup" };
    let cause = if is_just_upgraded(cx, key) {
        ", perhaps because the upgrade of its data has left dead rows and old WAL behind"
    } else {
        ""
    };
    let detail = format!("{finding}{cause}; no {spared} is forgotten meanwhile");
    let fix = format!(
        "if data was lost, choose a backup with `{}` and restore it; otherwise run `{back_up} \
         --acknowledge`",
        cx.state.command_for_group("backups", key)
    );
    Some(BrokenLink::new(ProblemKind::BackupShrank.as_str(), detail, fix))
}

/// Ended operations are kept only for a few more, and for some days.
fn is_just_upgraded(cx: Context<'_>, key: &GroupKey) -> bool {
    cx.state.data_operations.values().any(|done| {
        done.group == *key && done.phase == DataPhase::Succeeded && done.as_upgrade().is_some()
    })
}

fn unmaintained(record: &GroupRecord, back_up: &str) -> Option<BrokenLink> {
    let key = &record.key;
    let of_frequent = record.frequent.as_ref().and_then(|own| own.maintenance_fault.as_ref());
    let fault = record.maintenance_fault.as_ref().or(of_frequent)?;
    let (lead, fix) = match fault.code {
        ErrorCode::HookFailed => (
            format!("the backup of {key} is stored, but"),
            "check that the service is not left as `backup.before` put it, and correct the hook",
        ),
        ErrorCode::BackupInvalid => (
            format!("the backups of {key} are damaged:"),
            "check the target's storage; the next backup stores again what the volumes still have",
        ),
        _ => (
            format!("the backups of {key} could not be pruned or checked:"),
            "check that the target lets this cluster delete, and run `restic check --read-data` on \
             the repository",
        ),
    };
    let detail = format!("{lead} {}", fault.message);
    let fix = fault.detail("hint").unwrap_or(fix);
    let fix = if record.maintenance_fault.is_some() {
        format!("{fix}; `{back_up}` then tries again")
    } else {
        format!("{fix}; the frequent backups try again within an hour")
    };
    Some(BrokenLink::new(ProblemKind::BackupMaintenanceFailed.as_str(), detail, fix))
}

/// Adds the upgrade of data that is being prepared. Its later phases show in the service that is stopped.
pub(crate) fn upgrade_link(cx: Context<'_>, chain: &mut Chain, name: &DeploymentName) {
    let open = cx.state.operation_before_revision(name);
    let Some(operation) = open.filter(|open| open.phase < DataPhase::Stopping) else { return };
    if let Some(work) = operation.as_upgrade() {
        let (key, host, to) = (operation.subject(), cx.host(&operation.node), work.upgrade.to);
        let detail = format!("{host} prepares PostgreSQL {to}, and then {key} stops for the load");
        chain.add("upgrade", "state", Err(in_progress("upgrading", detail, name)));
    }
}

/// Explains the restore, promotion or move that keeps services stopped. The link is never intact.
pub(crate) fn lock_link(cx: Context<'_>, operation: &DataOperation) -> Link {
    if let Some(work) = operation.as_standby_promotion()
        && operation.fault.is_none()
    {
        return standby::promotion_link(cx, operation, work);
    }
    match operation.as_move() {
        Some(work) => data_move::link(cx, operation, work),
        None => restore_link(cx, operation),
    }
}

fn restore_link(cx: Context<'_>, restore: &DataOperation) -> Link {
    let key = restore.subject();
    let target = &restore.target;
    let host = cx.host(&restore.node);
    if let Some(fault) = &restore.fault {
        let detail = format!(
            "the restore of {key} from {target} has failed, so its services do not start: {}",
            fault.message
        );
        let fix = format!("{}; {}", remedy(fault), cx.state.ways_after_failure(restore));
        return Err(BrokenLink::new(ProblemKind::RestoreFailed.as_str(), detail, fix));
    }
    let doing = match restore.phase {
        _ if restore.is_overwriting() => format!("{host} overwrites its files"),
        DataPhase::Switched => format!("{host} switches to the restored data"),
        DataPhase::Stopping => {
            "its services stop, so that the restored data can be used".to_owned()
        }
        _ => format!("the backup is being copied to {host}"),
    };
    let detail = match &restore.work {
        DataWork::Upgrade(work) if restore.phase == DataPhase::Switched => {
            format!("{key} has new data of PostgreSQL {} on {host}", work.upgrade.to)
        }
        DataWork::Upgrade(work) => {
            format!(
                "{key} is stopped while {host} loads its data into PostgreSQL {}",
                work.upgrade.to
            )
        }
        DataWork::Promote(promotion) => {
            format!("{key} is being restored from its copy {}: {doing}", promotion.number)
        }
        _ => format!("{key} is being restored from {target}: {doing}"),
    };
    let (noun, code) = if restore.as_upgrade().is_some() {
        ("upgrade", "upgrading")
    } else {
        ("restore", "restoring")
    };
    let cancel = cx.state.cancel_command(restore);
    let cancel = cancel.map(|command| format!("; `{command}` ends the {noun}")).unwrap_or_default();
    if !cx.state.is_alive(&restore.node) {
        let mut fix = format!("bring {host} back{cancel}");
        if let Some(ways) = cx.state.way_without_upgraded_data(restore) {
            fix += &format!(", or {ways}");
        }
        return broken(ErrorCode::NodeLost, format!("{detail}, but {host} is down"), fix);
    }
    let link = in_progress(code, detail, &key.deployment);
    Err(BrokenLink { fix: link.fix + &cancel, ..link })
}

/// Returns the advice for the error of a backup, restore or move. Its own hint takes precedence.
pub(crate) fn remedy(fault: &Fault) -> &str {
    fault.detail("hint").unwrap_or(match fault.code {
        ErrorCode::TargetUnavailable => {
            "check that the node reaches the target, and may write to it"
        }
        ErrorCode::TargetMissing => "put the target's files back, or mount its share again",
        ErrorCode::TargetNotOwned => {
            "if no other cluster uses the target, add it again with `--take-over`"
        }
        ErrorCode::WrongPassword => "add the target again with its password",
        ErrorCode::PauseTooLong => {
            "raise `max_pause`, use `dump` or `capture: {tar: …}`, or keep volumes on XFS or btrfs"
        }
        ErrorCode::ForeignWriter => "stop the other container that writes to the data",
        ErrorCode::NoSpace => "free space on that disk",
        ErrorCode::NodeLost => "wait until the data is on a node that is up",
        _ => "remove the cause",
    })
}
