//! The script commands for backups and restores of volumes, and nodes that perform them.

use super::{World, apply_request};
use jaco_fixtures::data::{self as fixtures, group_key};
use jaco_model::command::{
    Command, DataChange, DataReport, DataStep, Maintenance, NewPromotion, NewRestore,
};
use jaco_model::entity::{
    CopyKey, Coverage, DataOperation, DataPhase, DataWork, FrequentBackups, GroupKey, LastingFault,
    NodeStatus, Part, PartKind, PromotionKind, RestoreOptions, Role, Volume, VolumeCopy,
};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{NodeId, WallMs};
use jaco_queries::may_begin_backup;
use jaco_reports::{backup_overdue_at, next_backup, undo_command};
use jaco_state::{DataGroup, State, host_of};

/// Runs what follows `data` in a script. A group is `db` or `db@1`.
///
/// - `target` adds the target `offsite`
/// - `backup|cancel|acknowledge <group>`
/// - `restore <group> <host> [from=<deployment>] [<volume>…]` restores the last backup, or one that
///   has these volumes; `jobs=skip` and `data=overwrite` are its options
/// - `promote <group> <number> [<host>] [jobs=skip]`, and `undo` prints the command for the last switch
/// - `jobs <group>` lists those that a restore of the last backup would run again
/// - `kept <name> <host> <number>`: the node has found writes in an expired copy
/// - `apply <group> <host> <volume>…` applies the spec with such a restore
/// - `work [shrank]`: the nodes take the next step of each operation, and mark their copies
/// - `phase <group> <phase>` reports a backup's progress, and `turns` lists those that may begin
/// - `frequent <group> fails|idle|stores` reports a frequent backup
/// - `fail <group> [<code>]`, `rm <name> <host> <number>`, `delete`, `list`
/// - `next` prints the seconds until the next backup of each group
pub(crate) fn run(world: &mut World, spec: &DeploymentSpec, text: &str) -> String {
    let words: Vec<&str> = text.split_whitespace().collect();
    let key = |text: &str| {
        let (service, index) =
            text.split_once('@').filter(|(service, _)| !service.is_empty()).unwrap_or((text, "0"));
        group_key(spec.name.as_str(), service, index.parse().unwrap())
    };
    let command = match words[..] {
        ["target"] => fixtures::change(DataChange::StoreTarget(fixtures::target("offsite"))),
        ["backup", group] => fixtures::change(DataChange::BackUp { group: key(group) }),
        ["cancel", group] => fixtures::change(DataChange::Cancel { group: key(group) }),
        ["acknowledge", group] => fixtures::change(DataChange::Acknowledge { group: key(group) }),
        ["restore", group, host, ref more @ ..] => {
            fixtures::change(DataChange::Restore(new_restore(world, key(group), host, more)))
        }
        ["apply", group, host, ref more @ ..] => {
            let mut request = apply_request(spec.clone());
            request.restores.push(new_restore(world, key(group), host, more));
            Command::Apply(Box::new(request))
        }
        ["promote", group, number, ref more @ ..] => promotion(world, key(group), number, more),
        ["undo"] => return undo(world),
        ["jobs", group] => return repeated_jobs(world, &key(group)),
        ["rm", name, host, number] => {
            fixtures::change(DataChange::RemoveCopy(copy_key(world, name, host, number)))
        }
        ["kept", name, host, number] => {
            let copy = copy_key(world, name, host, number);
            fixtures::report(&world.node_id(host), DataReport::Kept { copy })
        }
        ["delete"] => {
            Command::Delete { deployment: spec.name.clone(), volumes: true, purge: false }
        }
        ["frequent", group, outcome] => frequent(world, key(group), outcome),
        ["fail", group, ref code @ ..] => {
            let DataOperation { id, node, .. } = world.state.open_operation(&key(group)).unwrap();
            let fault = super::fault(code.first().unwrap_or(&"target_unavailable"), None);
            fixtures::report(node, DataReport::Failed { operation: *id, fault })
        }
        ["phase", group, name] => {
            let DataOperation { id, node, .. } = world.state.open_operation(&key(group)).unwrap();
            let phases = [DataPhase::Capturing, DataPhase::Uploading];
            let phase = phases.into_iter().find(|phase| phase.as_str() == name).unwrap();
            fixtures::report(node, DataReport::Phase { operation: *id, phase })
        }
        ["turns"] => return turns(world),
        ["work", ref more @ ..] => {
            work(world, more == ["shrank"]);
            return String::new();
        }
        ["next"] => return next(world),
        ["list"] => return list(world),
        _ => panic!("no such command: {text}"),
    };
    world.send(command).err().map(|fault| format!("refused: {fault}\n")).unwrap_or_default()
}

fn copy_key(world: &World, name: &str, host: &str, number: &str) -> CopyKey {
    CopyKey { name: name.to_owned(), node: world.node_id(host), number: number.parse().unwrap() }
}

fn promotion(world: &World, group: GroupKey, number: &str, words: &[&str]) -> Command {
    let node = words.iter().find(|word| !word.contains('=')).map(|host| world.node_id(host));
    let skips_jobs = words.contains(&"jobs=skip");
    let new = NewPromotion { group, number: number.parse().unwrap(), node, skips_jobs };
    fixtures::change(DataChange::Promote(new))
}

fn undo(world: &World) -> String {
    let last = world.state.data_operations.values().rfind(|operation| operation.replaces_data());
    undo_command(&world.state, last.unwrap()).unwrap_or("nothing undoes it".to_owned()) + "\n"
}

fn repeated_jobs(world: &World, key: &GroupKey) -> String {
    let point = world.state.data_groups[key].last_backup.as_ref().unwrap().time;
    let jobs = world.state.repeated_jobs(&world.state.group(key).unwrap(), point);
    format!("run again: [{}]\n", Vec::from_iter(jobs.iter().map(|job| job.as_str())).join(", "))
}

fn new_restore(world: &World, group: GroupKey, host: &str, words: &[&str]) -> NewRestore {
    let other = words.iter().find_map(|word| word.strip_prefix("from="));
    let deployment = other.map_or(group.deployment.clone(), Into::into);
    let from = GroupKey { deployment, ..group.clone() };
    let volume = |key: &&str| Part {
        kind: PartKind::Volume((*key).to_owned()),
        service: from.service.clone(),
        target: format!("/{key}"),
        replica: 0,
    };
    let parts: Vec<Part> = words.iter().filter(|word| !word.contains('=')).map(volume).collect();
    let last = world.state.data_groups.get(&from).and_then(|record| record.last_backup.clone());
    let backup = match last {
        Some(last) if parts.is_empty() => last,
        Some(_) | None => fixtures::backup(WallMs(0), parts),
    };
    let options = RestoreOptions {
        skips_jobs: words.contains(&"jobs=skip"),
        overwrites: words.contains(&"data=overwrite"),
    };
    NewRestore {
        group,
        member: None,
        target: "offsite".to_owned(),
        from,
        backup,
        node: world.node_id(host),
        options,
        replay: None,
    }
}

/// Sends the next report of each operation, standby and copy on a node that is up. Returns false if
/// there is none.
pub(crate) fn work(world: &mut World, has_shrunk: bool) -> bool {
    let state = world.state.clone();
    let now = WallMs(world.clock().wall.0);
    let mut reports = Vec::new();
    for operation in state.open_operations() {
        if let Some(report) = next_report(&state, operation, now, has_shrunk) {
            reports.push((&operation.node, report));
        }
    }
    reports.extend(super::standbys::next_reports(&state, now));
    let unmarked = state.volume_copies.values().filter(|copy| !copy.is_marked);
    for copy in unmarked.filter(|copy| copy.role != Role::Filling) {
        let report = DataReport::Marked { copy: copy.key.clone(), role: copy.role };
        reports.push((&copy.key.node, report));
    }
    let is_up =
        |id: &NodeId| state.nodes.get(id).is_some_and(|node| node.status == NodeStatus::Ready);
    reports.retain(|(node, _)| is_up(node));
    for (node, report) in &reports {
        world.send(fixtures::report(node, report.clone())).unwrap();
    }
    !reports.is_empty()
}

fn next_report(
    state: &State,
    open: &DataOperation,
    now: WallMs,
    has_shrunk: bool,
) -> Option<DataReport> {
    let operation = open.id;
    match (&open.work, open.phase) {
        (DataWork::Backup(_), _) => {
            let parts = state.group(&open.group).map(|group| group.parts).unwrap_or_default();
            let backup = fixtures::backup(now, parts.into_iter().map(|(part, _)| part).collect());
            let shrank_from = if has_shrunk { Some(5_000) } else { None };
            let maintenance = Maintenance { shrank_from, ..Maintenance::default() };
            Some(DataReport::BackedUp { operation, backup, maintenance })
        }
        (DataWork::Restore(restore), DataPhase::Waiting) => {
            let has_run = state.instances_on(&open.node).next().is_some();
            let mut anonymous = Vec::new();
            for (part, key) in &restore.copies {
                if has_run && part.kind == PartKind::Anonymous {
                    anonymous.push((part.clone(), key.name.clone()));
                }
            }
            Some(DataReport::Filled { operation, anonymous })
        }
        (DataWork::Promote(work), DataPhase::Waiting) if work.kind == PromotionKind::Standby => {
            let data_as_of = work.lost.as_ref().map_or(now, |lost| WallMs(lost.since.0 - 1_000));
            Some(DataReport::Settled {
                operation,
                data_as_of,
                wal_as_of: None,
                fingerprint: work.sync_record.and(Some(super::standbys::FINGERPRINT)),
                silence: None,
                anonymous: Vec::new(),
            })
        }
        (DataWork::Upgrade(_), DataPhase::Finishing) => Some(DataReport::Upgraded { operation }),
        (DataWork::Promote(_) | DataWork::Upgrade(_), DataPhase::Waiting) => {
            Some(DataReport::Filled { operation, anonymous: Vec::new() })
        }
        (DataWork::Move(work), _) => super::moves::next_report(state, open, work),
        _ if open.is_overwriting() => Some(DataReport::Overwritten { operation }),
        _ => None,
    }
}

fn turns(world: &World) -> String {
    let is_ready = |operation: &&DataOperation| {
        operation.phase == DataPhase::Waiting
            && operation.work == DataWork::Backup(None)
            && may_begin_backup(&world.state, operation)
    };
    let groups =
        world.state.open_operations().filter(is_ready).map(|operation| operation.group.to_string());
    format!("may begin: [{}]\n", Vec::from_iter(groups).join(", "))
}

/// Lists the groups with their newest operations, the volumes and the copies.
fn frequent(world: &World, group: GroupKey, outcome: &str) -> Command {
    let now = WallMs(world.clock().wall.0);
    let node = world.state.group(&group).unwrap().node.unwrap();
    let stored_at = if outcome == "stores" { now } else { WallMs(0) };
    let newest = fixtures::backup(stored_at, Vec::new());
    let fault = super::fault("target_unavailable", None);
    let progress = FrequentBackups {
        attempted_at: now,
        stretch: None,
        coverage: Some(Coverage { oldest: WallMs(0), newest, until: now, full_backup_cause: None }),
        failure: (outcome == "fails").then_some(LastingFault { since: now, fault }),
        maintained_at: None,
        pruned_at: now,
        maintenance_fault: None,
    };
    let target = "offsite".to_owned();
    fixtures::report(&node, DataReport::FrequentBackup { group, target, progress })
}

fn next(world: &World) -> String {
    let state = &world.state;
    let groups = state.deployments.keys().flat_map(|name| state.groups_of(name));
    let times = groups.filter_map(|group| next_backup(state, &group));
    times.map(|at| format!("in {}s\n", at.0.saturating_sub(world.clock().wall.0) / 1_000)).collect()
}

fn list(world: &World) -> String {
    let state = &world.state;
    let groups = state.deployments.keys().flat_map(|name| state.groups_of(name));
    let mut lines: Vec<_> = groups.map(|group| describe_group(state, &group)).collect();
    lines.extend(state.data_operations.values().next_back().map(|last| describe_operation(last)));
    lines.extend(state.volumes.values().map(|volume| describe_volume(state, volume)));
    lines.extend(state.volume_copies.values().map(|copy| describe_copy(state, copy)));
    lines.into_iter().map(|line| line + "\n").collect()
}

fn describe_group(state: &State, group: &DataGroup) -> String {
    let minute = |time: Option<WallMs>| {
        time.map_or("-".to_owned(), |time| time.to_string()[5..16].to_owned())
    };
    let record = state.data_groups.get(&group.key);
    format!(
        "{} on {}: epoch {}, last {}, {} failed, next {}, overdue {}",
        group.key,
        group.node.as_ref().map_or("-".to_owned(), |node| host_of(state, node)),
        record.map_or(0, |record| record.epoch),
        minute(record.and_then(|record| Some(record.last_backup.as_ref()?.time))),
        record.and_then(|record| record.failures.as_ref()).map_or(0, |failures| failures.count),
        minute(next_backup(state, group)),
        minute(backup_overdue_at(state, group)),
    )
}

fn describe_operation(operation: &DataOperation) -> String {
    let DataOperation { id, group, phase, fault, .. } = operation;
    let fault = fault.as_ref().map(|fault| format!(": {fault}")).unwrap_or_default();
    format!("operation {id} of {group} {}{fault}", phase.as_str())
}

fn describe_volume(state: &State, volume: &Volume) -> String {
    let removing = if volume.removing { ", removing" } else { "" };
    format!("volume {} on {}{removing}", volume.name, host_of(state, &volume.node))
}

fn describe_copy(state: &State, copy: &VolumeCopy) -> String {
    let host = host_of(state, &copy.key.node);
    let unmarked = if copy.is_marked { "" } else { "?" };
    let unsaved = state.unsaved_files_of(copy).map(|files| format!(", {} files", files.as_str()));
    let unsaved = unsaved.unwrap_or_default();
    format!("copy {} on {host}: {}{unmarked}{unsaved}", copy.location(), copy.role.as_str())
}

pub(crate) fn describe_step(world: &World, step: &DataStep) -> String {
    match step {
        DataStep::BackUp { group, time: Some(time) } => format!("back up {group} for {time}"),
        DataStep::BackUp { group, time: None } => format!("back up {group} again"),
        DataStep::Fail { operation, fault } => format!("fail operation {operation}: {fault}"),
        DataStep::Switch { operation } => format!("switch operation {operation}"),
        DataStep::Stop { operation } => format!("stop for operation {operation}"),
        DataStep::Finish { operation } => format!("finish operation {operation}"),
        DataStep::Standby { group, step } => super::standbys::describe_step(world, group, step),
        DataStep::ExpireService { deployment, service } => format!("expire {deployment}/{service}"),
        DataStep::ExpireDeployment(key) => format!("expire retired {}", key.deployment),
        DataStep::EndBackupWait { deployment, .. } => format!("end the backups of {deployment}"),
        DataStep::Expire(CopyKey { name, node, number }) => {
            format!("expire copy {number} of {name} on {}", world.node_name(node))
        }
    }
}
