//! The script commands for backups and restores of volumes, and nodes that perform them.

use super::{World, apply_request};
use jaco_fixtures::data::{self as fixtures, group_key};
use jaco_model::command::{
    Command, DataChange, DataReport, DataStep, Maintenance, NewPromotion, NewRestore,
};
use jaco_model::entity::{
    CopyKey, DataOperation, DataPhase, DataWork, GroupKey, NodeStatus, Part, PartKind,
    RestoreOptions, Role,
};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{NodeId, WallMs};
use jaco_state::host_of;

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
/// - `fail <group>`, `rm <name> <host> <number>`, `delete`, `list`
pub(crate) fn run(world: &mut World, spec: &DeploymentSpec, text: &str) -> String {
    let words: Vec<&str> = text.split_whitespace().collect();
    let key = |text: &str| {
        let (service, index) = text.split_once('@').unwrap_or((text, "0"));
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
        ["delete"] => Command::Delete { deployment: spec.name.clone(), volumes: true },
        ["fail", group] => {
            let DataOperation { id, node, .. } = world.state.open_operation(&key(group)).unwrap();
            let fault = super::fault("target_unavailable", None);
            fixtures::report(node, DataReport::Failed { operation: *id, fault })
        }
        ["phase", group, name] => {
            let DataOperation { id, node, .. } = world.state.open_operation(&key(group)).unwrap();
            let phases = [DataPhase::Capturing, DataPhase::Uploading];
            let phase = phases.into_iter().find(|it| it.as_str() == name).unwrap();
            fixtures::report(node, DataReport::Phase { operation: *id, phase })
        }
        ["turns"] => return turns(world),
        ["work", ref more @ ..] => {
            work(world, more == ["shrank"]);
            return String::new();
        }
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
    world.state.undo_command(last.unwrap()).unwrap_or("nothing undoes it".to_owned()) + "\n"
}

fn repeated_jobs(world: &World, key: &GroupKey) -> String {
    let point = world.state.data_groups[key].last_backup.as_ref().unwrap().time;
    let jobs = world.state.repeated_jobs(&world.state.group(key).unwrap(), point);
    format!("run again: [{}]\n", Vec::from_iter(jobs.iter().map(|job| job.as_str())).join(", "))
}

fn new_restore(world: &World, group: GroupKey, host: &str, words: &[&str]) -> NewRestore {
    let other = words.iter().find_map(|it| it.strip_prefix("from="));
    let deployment = other.map_or(group.deployment.clone(), Into::into);
    let from = GroupKey { deployment, ..group.clone() };
    let volume = |key: &&str| Part {
        kind: PartKind::Volume((*key).to_owned()),
        service: from.service.clone(),
        target: format!("/{key}"),
    };
    let parts: Vec<Part> = words.iter().filter(|it| !it.contains('=')).map(volume).collect();
    let last = world.state.data_groups.get(&from).and_then(|it| it.last_backup.clone());
    let backup = last.filter(|_| parts.is_empty()).unwrap_or(fixtures::backup(WallMs(0), parts));
    let options = RestoreOptions {
        skips_jobs: words.contains(&"jobs=skip"),
        overwrites: words.contains(&"data=overwrite"),
    };
    NewRestore {
        group,
        target: "offsite".to_owned(),
        from,
        backup,
        node: world.node_id(host),
        options,
    }
}

/// Sends the next report of each operation and copy on a node that is up. Returns false if there is
/// none.
pub(crate) fn work(world: &mut World, has_shrunk: bool) -> bool {
    let (state, now) = (world.state.clone(), WallMs(world.clock().wall.0));
    let mut reports = Vec::new();
    for open in state.open_operations() {
        let DataOperation { id, node, group, work, phase, .. } = open;
        let (operation, parts) = (*id, state.group(group).map(|it| it.parts).unwrap_or_default());
        reports.push((
            node,
            match (work, phase) {
                (DataWork::Backup(_), _) => DataReport::BackedUp {
                    operation,
                    backup: fixtures::backup(now, parts.into_iter().map(|it| it.0).collect()),
                    maintenance: Maintenance {
                        shrank_from: has_shrunk.then_some(5_000),
                        ..Maintenance::default()
                    },
                },
                (DataWork::Restore(restore), DataPhase::Waiting) => {
                    let has_run = |it: &&(Part, CopyKey)| {
                        it.0.kind == PartKind::Anonymous
                            && state.instances_on(node).next().is_some()
                    };
                    let present = restore.copies.iter().filter(has_run);
                    let anonymous = present.map(|(part, key)| (part.clone(), key.name.clone()));
                    DataReport::Filled { operation, anonymous: anonymous.collect() }
                }
                (DataWork::Promote(_), DataPhase::Waiting) => {
                    DataReport::Filled { operation, anonymous: Vec::new() }
                }
                _ if open.is_overwriting() => DataReport::Overwritten { operation },
                _ => continue,
            },
        ));
    }
    let unmarked = state.volume_copies.values().filter(|it| !it.is_marked);
    for copy in unmarked.filter(|it| it.role != Role::Filling) {
        let report = DataReport::Marked { copy: copy.key.clone(), role: copy.role };
        reports.push((&copy.key.node, report));
    }
    let is_up = |id: &NodeId| state.nodes.get(id).is_some_and(|it| it.status == NodeStatus::Ready);
    reports.retain(|(node, _)| is_up(node));
    for (node, report) in &reports {
        world.send(fixtures::report(node, report.clone())).unwrap();
    }
    !reports.is_empty()
}

fn turns(world: &World) -> String {
    let is_ready = |it: &&DataOperation| {
        (it.phase, &it.work) == (DataPhase::Waiting, &DataWork::Backup(None))
            && world.state.may_begin_backup(it)
    };
    let groups = world.state.open_operations().filter(is_ready).map(|it| it.group.to_string());
    format!("may begin: [{}]\n", Vec::from_iter(groups).join(", "))
}

/// Lists the groups with their newest operations, the volumes and the copies.
fn list(world: &World) -> String {
    let state = &world.state;
    let minute =
        |time: Option<WallMs>| time.map_or("-".to_owned(), |it| it.to_string()[5..16].to_owned());
    let mut lines = Vec::new();
    for group in state.deployments.keys().flat_map(|name| state.groups_of(name)) {
        let record = state.data_groups.get(&group.key);
        lines.push(format!(
            "{} on {}: epoch {}, last {}, {} failed, next {}, overdue {}",
            group.key,
            group.node.as_ref().map_or("-".to_owned(), |it| host_of(state, it)),
            record.map_or(0, |it| it.epoch),
            minute(record.and_then(|it| Some(it.last_backup.as_ref()?.time))),
            record.and_then(|it| it.failures.as_ref()).map_or(0, |it| it.count),
            minute(state.next_backup(&group)),
            minute(state.backup_overdue_at(&group)),
        ));
    }
    lines.extend(state.data_operations.values().next_back().map(|it| {
        let fault = it.fault.as_ref().map(|it| format!(": {it}")).unwrap_or_default();
        format!("operation {} of {} {}{fault}", it.id, it.group, it.phase.as_str())
    }));
    lines.extend(state.volumes.values().map(|it| {
        let removing = if it.removing { ", removing" } else { "" };
        format!("volume {} on {}{removing}", it.name, host_of(state, &it.node))
    }));
    lines.extend(state.volume_copies.values().map(|it| {
        let (host, unmarked) = (host_of(state, &it.key.node), if it.is_marked { "" } else { "?" });
        let unsaved = state.unsaved_files_of(it).map(|files| format!(", {} files", files.as_str()));
        let unsaved = unsaved.unwrap_or_default();
        format!("copy {} on {host}: {}{unmarked}{unsaved}", it.location(), it.role.as_str())
    }));
    lines.into_iter().map(|it| it + "\n").collect()
}

pub(crate) fn describe_step(world: &World, step: &DataStep) -> String {
    match step {
        DataStep::BackUp { group, time: Some(time) } => format!("back up {group} for {time}"),
        DataStep::BackUp { group, time: None } => format!("back up {group} again"),
        DataStep::Fail { operation, fault } => format!("fail operation {operation}: {fault}"),
        DataStep::Switch { operation } => format!("switch operation {operation}"),
        DataStep::Expire(CopyKey { name, node, number }) => {
            format!("expire copy {number} of {name} on {}", world.node_name(node))
        }
    }
}
