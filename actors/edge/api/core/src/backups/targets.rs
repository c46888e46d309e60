//! Warns about backup targets that do not protect the data as the manifest expects.

use jaco_endpoints::view::Warning;
use jaco_kit_core::shell_quote;
use jaco_model::entity::{BackupTarget, GroupKey, GroupOwner};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{ErrorCode, Fault, NodeId, ServiceName, prose};
use jaco_state::{DataGroup, State, host_of};
use std::collections::BTreeSet;

/// Returns the target `name`, or a fault that suggests a similar one.
pub fn find_target<'a>(state: &'a State, name: &str) -> Result<&'a BackupTarget, Fault> {
    let known = state.backup_targets.keys().map(String::as_str);
    state.find_target(name).map_err(|fault| fault.suggesting(name, known))
}

/// Warns about targets that this cluster cannot write to or that are lost together with the data.
pub(crate) fn target_warnings(state: &State, spec: &DeploymentSpec) -> Vec<Warning> {
    let mut warnings = Vec::new();
    let groups = state.groups_of(&spec.name);
    let members = state.project_members_of(spec);
    let mut backups = Vec::new();
    let project = GroupKey::of_project(spec.name.clone());
    if let Some((member, backup)) = members.first().zip(spec.project_backup()) {
        backups.push((project.to_string(), &member.name, backup));
    }
    let members = BTreeSet::from_iter(members.iter().map(|member| &member.name));
    for service in spec.services.values().filter(|service| !members.contains(&service.name)) {
        let group = format!("{}/{}", spec.name, service.name);
        backups.extend(service.backup.as_deref().map(|backup| (group, &service.name, backup)));
    }
    for (group, service, backup) in backups {
        let nodes = data_nodes(state, &groups, service);
        warnings.extend(
            nodes.iter().find_map(|node| same_node_warning(state, &backup.to, &group, node)),
        );

        let target = state.backup_targets.get(&backup.to);
        let read_only = read_only_warning(&backup.to);
        if target.is_some_and(|target| !state.owns_target(target)) && !warnings.contains(&read_only)
        {
            warnings.push(read_only);
        }
    }
    warnings
}

/// Names the repositories that get no further backup, because a revision joins their groups to the
/// project's or divides that.
pub(crate) fn left_repositories(state: &State, spec: &DeploymentSpec) -> Option<Warning> {
    let members = state.project_members_of(spec);
    let mut left = Vec::new();
    for group in state.groups_of(&spec.name) {
        let Some(backup) = &group.backup else { continue };
        let is_regrouped = match group.key.owner() {
            GroupOwner::Project => members.is_empty(),
            GroupOwner::Service(name) => members.iter().any(|member| member.name == *name),
        };
        if is_regrouped && has_seen(state, &backup.to, &group.key) {
            left.push(format!("{} in {}", group.key, backup.to));
        }
    }
    if left.is_empty() {
        return None;
    }
    let message = format!(
        "the earlier backups of {} stay and can be restored, but `keep` and the weekly check no \
         longer apply to them",
        prose::list(left)
    );
    let hint = "`jaco volume backups` lists them, and with --check reads them; once you need them \
                no more, `restic forget --prune` removes them";
    Some(Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint))
}

/// Returns true if this cluster has backed up the group to the target.
pub(super) fn has_seen(state: &State, target: &str, group: &GroupKey) -> bool {
    let record = state.backup_targets.get(target);
    record.is_some_and(|record| record.repositories.contains(&group.to_string()))
}

/// Returns the nodes that have the data of a service, or are certain to get it.
fn data_nodes(state: &State, groups: &[DataGroup], service: &ServiceName) -> BTreeSet<NodeId> {
    let own = groups.iter().filter(|group| group.services.contains(service));
    let mut nodes: BTreeSet<NodeId> = own.filter_map(|group| group.node.clone()).collect();
    if state.nodes.len() == 1 {
        nodes.extend(state.nodes.keys().cloned());
    }
    nodes
}

pub fn read_only_warning(name: &str) -> Warning {
    let message = format!(
        "another cluster owns target {name}, or this one before a rescue or restore, so this one \
         restores from it, but makes no backups until `jaco volume target add` with --take-over"
    );
    Fault::new(ErrorCode::TargetNotOwned, message).with("hint", "turn that cluster off first")
}

/// Returns the name of the node that has a `dir://` target.
pub fn node_of_target<'a>(state: &'a State, target: &str) -> Option<&'a str> {
    let (host, _) =
        state.backup_targets.get(target)?.url.strip_prefix("dir://")?.split_once('/')?;
    Some(host)
}

/// Names the `dir://` targets that the cluster loses with a node.
pub fn lost_target_warnings(state: &State, node: &NodeId) -> Vec<Warning> {
    let host = host_of(state, node);
    let warning = |(name, path)| {
        let message = format!(
            "{host} has the backup target {name}; without that node, its backups can be neither \
             made nor restored"
        );
        let url = shell_quote(&format!("dir://NODE{path}"));
        let hint =
            format!("copy {path} to another node, and run `jaco volume target add {name} {url}`");
        Fault::new(ErrorCode::TargetUnavailable, message).with("hint", hint)
    };
    jaco_queries::directory_targets(state, node).into_iter().map(warning).collect()
}

/// Warns if the target is a directory on `node`, which has the data of `group`.
pub fn same_node_warning(
    state: &State,
    target: &str,
    group: &str,
    node: &NodeId,
) -> Option<Warning> {
    let host = node_of_target(state, target)?;
    if host != host_of(state, node) {
        return None;
    }
    let message = format!(
        "target {target} is on {host}, the same node as the data of {group}; if that host is \
         lost, so are the backups"
    );
    let hint = "use another node, S3 or SFTP, unless the directory is a mounted share";
    Some(Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint))
}
