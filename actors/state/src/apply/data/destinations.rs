//! Matches the parts of a backup with those of a group, and checks the node of a restore.
//!
//! | a part of the backup | fills |
//! |---|---|
//! | is a volume whose key the group has | that volume |
//! | has the path of one of the group's parts | that part, preferably of the same service |
//! | is anonymous, and its service mounts nothing there | the volume that the image declares |
//! | any other | nothing; it is refused if the group also has a part without a match |

use crate::apply::node::unknown_node;
use crate::ownership::is_specific_data;
use crate::query::{
    DataGroup, PartSource, command_for, mounted_by, reaches, replica_in, restore_of, task_of,
};
use crate::{State, assess_instance, host_of};
use jaco_model::entity::{
    Backup, DataOperation, Instance, InstanceState, Node, NodeStatus, Part, PartKind, Slot,
};
use jaco_model::spec::{Constraint, ServiceSpec};
use jaco_model::{ErrorCode, Fault, NodeId};
use std::path::Path;

/// A part of a backup, and the data of the group that it replaces.
#[derive(Debug)]
pub(super) struct Destination {
    pub(super) saved: Part,
    pub(super) part: Part,
    pub(super) source: PartSource,
    /// The name of its copies.
    pub(super) name: String,
}

impl Destination {
    fn new(saved: &Part, (part, source): (Part, PartSource)) -> Destination {
        Destination { saved: saved.clone(), name: source.copy_name(&part), part, source }
    }
}

/// Returns the destinations of a restore onto `node`.
pub(super) fn of(
    state: &State,
    group: &DataGroup,
    backup: &Backup,
    node: &NodeId,
) -> Result<Vec<Destination>, Fault> {
    let destinations = match_parts(state, group, backup)?;
    destinations.iter().try_for_each(|it| check_replaceable(state, group, it))?;
    let node = state.nodes.get(node).ok_or_else(|| unknown_node(node))?;
    check_placement(state, group, &destinations, node)?;
    check_other_users(state, group, &destinations, node)?;
    check_singletons(state, group, node)?;
    if let Some(old) = group.node.as_ref().filter(|it| **it != node.id) {
        check_left_behind(state, group, &destinations, old)?;
    }
    Ok(destinations)
}

/// Returns true if the backup of a restore still maps to the copies that it fills.
pub(super) fn still_fit(state: &State, group: &DataGroup, operation: &DataOperation) -> bool {
    restore_of(operation).is_some_and(|restore| {
        let filled = restore.copies.iter().map(|(part, key)| (part.clone(), key.name.clone()));
        match_parts(state, group, &restore.backup)
            .is_ok_and(|all| all.into_iter().map(|it| (it.saved, it.name)).eq(filled))
    })
}

fn match_parts(
    state: &State,
    group: &DataGroup,
    backup: &Backup,
) -> Result<Vec<Destination>, Fault> {
    let (mut saved, mut own) = (Vec::from_iter(&backup.contents.parts), group.parts.clone());
    if saved.is_empty() {
        return Err(refusal(group, "the backup has only a dump, and no files"));
    }
    let rules: [fn(&Part, &Part) -> bool; 3] = [
        |a, b| matches!(a.kind, PartKind::Volume(_)) && a.kind == b.kind,
        |a, b| a.service == b.service && Path::new(&a.target) == Path::new(&b.target),
        |a, b| Path::new(&a.target) == Path::new(&b.target),
    ];
    let mut found = Vec::new();
    for is_match in rules {
        saved.retain(|part| {
            let matches: Vec<_> = (0..own.len()).filter(|at| is_match(part, &own[*at].0)).collect();
            let [at] = matches[..] else { return true };
            found.push(Destination::new(part, own.remove(at)));
            false
        });
    }
    saved.retain(|part| {
        let declared = of_image(state, group, part).map(|it| Destination::new(part, it));
        let declared = declared.filter(|new| found.iter().all(|it| it.name != new.name));
        declared.map(|it| found.push(it)).is_none()
    });
    if found.is_empty() || !saved.is_empty() && !own.is_empty() {
        let theirs = list(saved.iter().copied());
        let ours = list(own.iter().map(|(part, _)| part));
        return Err(refusal(group, &format!("the backup has {theirs}, but the group has {ours}")));
    }
    Ok(found)
}

/// Returns the anonymous volume that an image declares at the path of a saved one.
fn of_image(state: &State, group: &DataGroup, saved: &Part) -> Option<(Part, PartSource)> {
    let key = &group.key;
    let name = group.services.iter().find(|it| **it == saved.service).unwrap_or(&key.service);
    let service = state.live_spec(&key.deployment)?.services.get(name)?;
    let mut mounts = service.container.mounts.iter();
    let is_free = mounts.all(|it| Path::new(&it.target) != Path::new(&saved.target));
    (saved.kind == PartKind::Anonymous && is_free).then(|| {
        let replica = replica_in(&key.deployment, name, &key.slot);
        (Part { service: name.clone(), ..saved.clone() }, PartSource::Anonymous(replica))
    })
}

fn list<'a>(parts: impl Iterator<Item = &'a Part>) -> String {
    let describe = |part: &Part| match &part.kind {
        PartKind::Volume(key) => format!("volume {key} at {}", part.target),
        PartKind::Anonymous | PartKind::Folder => format!("{} of {}", part.target, part.service),
    };
    let all: Vec<String> = parts.map(describe).collect();
    if all.is_empty() { "no such mount".to_owned() } else { all.join(" and ") }
}

/// Rejects data that a copy cannot stand in for.
fn check_replaceable(state: &State, group: &DataGroup, to: &Destination) -> Result<(), Fault> {
    let spec = state.live_spec(&group.key.deployment);
    let has_device = matches!(&to.part.kind, PartKind::Volume(key)
        if spec.and_then(|it| it.volumes.get(key)).is_some_and(|it| it.has_device()));
    let reason = match &to.source {
        PartSource::Volume { is_external: true, .. } => "is an external volume",
        PartSource::Volume { .. } if has_device => "is a device",
        PartSource::Folder(path) if !is_specific_data(path) => "also has files of other programs",
        PartSource::Folder(path) if path.contains("{{") => "has a template without a value yet",
        _ => return Ok(()),
    };
    Err(refusal(group, &format!("{} {reason}, which JACO does not replace", to.name)))
}

fn refusal(group: &DataGroup, reason: &str) -> Fault {
    let restore = command_for("restore", &group.key);
    Fault::new(ErrorCode::ValidationFailed, format!("{} cannot be restored: {reason}", group.key))
        .with("field", "backup")
        .with("reason", "conflict")
        .with("hint", format!("`{restore} --output FILE` writes the backup to a file"))
}

/// Rejects a node on which the group's services could not start.
fn check_placement(
    state: &State,
    group: &DataGroup,
    destinations: &[Destination],
    node: &Node,
) -> Result<(), Fault> {
    // The switch lifts the constraints that an apply has added for data which the node then has.
    let is_lifted = |it: &Constraint| match it.equal {
        _ if it.data.is_empty() => false,
        true => state.nodes.values().all(|node| node.name.as_str() != it.value),
        false => {
            it.data.iter().all(|path| destinations.iter().any(|to| to.source.is_reached_by(path)))
        }
    };
    let is_excluded = |(service, slot): &(&ServiceSpec, Slot)| {
        let mut placement = service.placement.clone();
        placement.constraints.retain(|it| !is_lifted(it));
        matches!(slot, Slot::Index(_)) && !placement.admits(node)
    };
    let is_global_elsewhere = matches!(&group.key.slot, Slot::Node(host) if *host != node.name);
    let reason = match state.group_slots(group).into_iter().find(is_excluded) {
        _ if node.status != NodeStatus::Ready => format!("it is {}", node.status.as_str()),
        _ if !node.schedulable => "it is cordoned or drained".to_owned(),
        _ if is_global_elsewhere => "the replica belongs to another node".to_owned(),
        Some((service, _)) => format!("the placement of {} excludes it", service.name),
        None => return Ok(()),
    };
    let message = format!("{} cannot be restored on {}: {reason}", group.key, node.name);
    let fault = Fault::new(ErrorCode::Unschedulable, message).with("host", &node.name);
    Err(fault.with("hint", "choose a node on which its services can run with --node"))
}

/// Rejects a restore that would replace or take away data of anything but the group.
fn check_other_users(
    state: &State,
    group: &DataGroup,
    destinations: &[Destination],
    node: &Node,
) -> Result<(), Fault> {
    let (key, members) = (&group.key, state.group_instances(group));
    let is_move = group.node.as_ref() != Some(&node.id);
    let is_affected = |other: &NodeId| *other == node.id || Some(other) == group.node.as_ref();
    let others = state.groups_of(&key.deployment);
    for Destination { name, part, source, .. } in destinations {
        let parts = [(part.clone(), source.clone())];
        let instances = state.instances.values().filter(|it| is_affected(&it.node));
        let mut instances = instances.filter(|it| !state.is_finished(it)).filter(|it| {
            members.iter().all(|member| member.id != it.id)
                && state.specs_of(it).is_some_and(|(spec, service)| {
                    reaches(&mounted_by(spec, task_of(spec, service, &it.slot)), &parts)
                })
        });
        let has_part =
            |it: &&DataGroup| !source.is_anonymous() && it.parts.iter().any(|it| it.1 == *source);
        let mut groups = others
            .iter()
            .filter(has_part)
            .filter(|it| is_move && it.key != *key && it.node.as_ref().is_some_and(is_affected));
        let mut restores =
            state.open_operations().filter(|it| it.group != *key && it.node == node.id);
        let fills = |it: &&DataOperation| {
            restore_of(it).is_some_and(|it| it.copies.iter().any(|(_, copy)| copy.name == *name))
        };
        let owner = state.volumes.get(&(name.clone(), node.id.clone())).map(|it| &it.deployment);
        let owner =
            owner.filter(|it| **it != key.deployment && state.deployments.contains_key(*it));
        // The caller may not read other deployments, so they are not named.
        let user = match instances.next().map(|it| (&it.deployment, &it.id.replica)) {
            Some((deployment, replica)) if *deployment == key.deployment => {
                Some(replica.to_string())
            }
            found => found.map(|it| it.0).or(owner).map(|_| "another deployment".to_owned()),
        };
        let other = groups.next().map(|it| &it.key).or(restores.find(fills).map(|it| &it.group));
        let other = other.map(|it| match it.deployment == key.deployment {
            true => it.to_string(),
            false => "another deployment".to_owned(),
        });
        if let Some(user) = user.or(other) {
            let message =
                format!("{key} cannot be restored on {}: {user} also uses {name}", node.name);
            let fault = Fault::new(ErrorCode::InUse, message).with("kind", "volume");
            return Err(fault.with("name", name).with("by", user));
        }
    }
    Ok(())
}

/// Rejects a move away from a singleton that nothing can stop. It would run beside its successor.
fn check_singletons(state: &State, group: &DataGroup, node: &Node) -> Result<(), Fault> {
    let may_run = |it: &&Instance| {
        (it.node != node.id && state.nodes.contains_key(&it.node) && !it.status.leased)
            && state.spec_of(it).is_some_and(|it| it.singleton)
            && assess_instance(state, it).0 == InstanceState::Lost
    };
    let Some(old) = state.group_instances(group).into_iter().find(may_run) else { return Ok(()) };
    let (key, host, name) = (&group.key, host_of(state, &old.node), &old.service);
    let message = format!("{key} cannot leave {host}: the singleton {name} may still run there");
    let hint =
        format!("bring {host} back, or turn it off and run `jaco node remove --force {host}`");
    Err(Fault::new(ErrorCode::NodeLost, message).with("host", host).with("hint", hint))
}

/// Rejects a move away from a member that would keep some of the group's data, and so its slots.
fn check_left_behind(
    state: &State,
    group: &DataGroup,
    destinations: &[Destination],
    old: &NodeId,
) -> Result<(), Fault> {
    let is_left = |(_, source): &&(Part, PartSource)| {
        destinations.iter().all(|it| it.source != *source)
            && state.records_of(source).iter().any(|(node, _)| *node == old)
    };
    let parts = group.parts.iter().filter(is_left).map(|(part, source)| source.copy_name(part));
    let slots = state.group_slots(group);
    let files = slots.iter().flat_map(|it| state.written_files_of(&group.key.deployment, it.0));
    let mut left = parts.chain(files.filter(|it| it.node == *old).map(|it| it.key.clone()));
    let Some(name) = left.next().filter(|_| state.nodes.contains_key(old)) else { return Ok(()) };
    let host = host_of(state, old);
    let message = format!("{} cannot leave {host}: the backup lacks {name}", group.key);
    let hint =
        format!("restore on {host}, or give that data up with `jaco node remove --force {host}`");
    let fault = Fault::new(ErrorCode::InUse, message).with("kind", "volume").with("name", name);
    Err(fault.with("host", host).with("hint", hint))
}
