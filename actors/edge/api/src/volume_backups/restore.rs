//! Plans and starts a restore: selects the backup and the node, and says what differs.

use super::listing::Listing;
use super::source::{Source, backup_view};
use super::{command, groups, operations, switch};
use crate::caller::Caller;
use crate::context::{Api, Handle};
use crate::nodes::find_node;
use crate::request::RequestContext;
use crate::response::{ApiResult, invalid_field};
use jaco_endpoints::view::{OperationView, RestorePlanView, RestoreRequest, Warning};
use jaco_endpoints::{PlanRestore, RestoreVolumes};
use jaco_model::access::TokenScope;
use jaco_model::command::{Command, DataChange, NewRestore};
use jaco_model::entity::{
    Backup, Contents, DataWork, GroupKey, Node, NodeStatus, Part, RestoreOptions, Slot,
};
use jaco_model::spec::{ServiceMode, ServiceSpec};
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_state::{DataGroup, State, host_of};
use std::sync::Arc;

impl Handle for PlanRestore {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<RestorePlanView> {
        Ok(plan(&api, &request.caller, &self.name, &self.body).await?.1)
    }
}

impl Handle for RestoreVolumes {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<OperationView> {
        let request = request.with_body(&self.body);
        let prepare = async {
            let (restore, view) = plan(&api, &request.caller, &self.name, &self.body).await?;
            Ok((restore, view.warnings))
        };
        let (reply, warnings) = api.write(&request, prepare).await?;
        operations::replied(&api, &reply, warnings)
    }
}

async fn plan(
    api: &Api,
    caller: &Caller,
    deployment: &str,
    request: &RestoreRequest,
) -> ApiResult<(Command, RestorePlanView)> {
    let visible = api.read(true).await?;
    let group = groups::find(&visible, deployment, &request.service, request.replica.as_deref())?;
    let source = source(api, caller, &group, request)?;
    let state = api.states.unfiltered();
    // The preview of the command has all rights.
    if !caller.rights.privileged {
        state.check_unprivileged_restore(&group)?;
    }
    let node = match (&request.node, &group.node) {
        (Some(name), _) => fitting(&state, &group, find_node(&state, name)?)?,
        (None, Some(own)) => own_node(&state, &group, own)?,
        (None, None) => free_node(&state, &group, &[])?,
    };
    let wanted = request.backup.as_deref();
    let found = source.list(api, caller, &group.key.deployment, wanted).await?;
    let backup = found.select(wanted, request.at)?.clone();
    groups::check_access(&state, caller, &found.group, &backup.contents.parts)?;
    let backup = found.fitted_to(&backup, &group);
    let mut view = RestorePlanView {
        group: group.key.to_string(),
        services: group.services.iter().map(ToString::to_string).collect(),
        from: found.group.to_string(),
        target: found.target.clone(),
        node: host_of(&state, &node),
        backup: backup_view(&backup),
        restart: switch::restart_plan(&state, &group, backup.time, request.skip_jobs),
        warnings: Vec::from_iter(image_warning(&state, &group.key, &backup)),
    };
    view.warnings.extend(target_warning(&state, &group, &node));
    let is_default = wanted.is_none() && request.at.is_none();
    view.warnings.extend(found.doubts(&backup, is_default));
    if is_default {
        view.warnings.extend(age_warning(&state, &found, &backup));
    }
    let new = NewRestore {
        group: group.key.clone(),
        target: found.target,
        from: found.group,
        backup,
        node,
        options: RestoreOptions { skips_jobs: request.skip_jobs, overwrites: request.overwrite },
    };
    let restore = command(DataChange::Restore(new));
    let started = api.checked_preview(&restore)?;
    switch::check_nothing_inside(&started, &group)?;
    view.warnings.extend(omissions(&started, &group));
    view.warnings.extend(switch::excluded_warnings(&started, &group));
    Ok((restore, view))
}

/// Returns the group's own backups, or those of `from`, which the caller must deploy too.
fn source(
    api: &Api,
    caller: &Caller,
    group: &DataGroup,
    request: &RestoreRequest,
) -> ApiResult<Source> {
    let (replica, target) = (request.replica.as_deref(), request.target.as_deref());
    let Some(from) = &request.from else {
        return Source::named(
            api,
            group.key.deployment.as_str(),
            &request.service,
            replica,
            target,
        );
    };
    let (from, replica) = from.split_once('@').map_or((&**from, replica), |(a, b)| (a, Some(b)));
    let (deployment, service) = from.split_once('/').ok_or_else(|| {
        invalid_field("from", "name", format!("\"{from}\" is not DEPLOYMENT/SERVICE"))
    })?;
    caller.require(&TokenScope::DeployOne(deployment.into()))?;
    // A source that is no longer deployed is most likely where the group's own backups go.
    let own = group.backup.as_ref().map(|it| it.to.as_str());
    Source::named(api, deployment, service, replica, target).or_else(|error| match (target, own) {
        (None, Some(_)) => Source::named(api, deployment, service, replica, own),
        _ => Err(error),
    })
}

/// Returns the node that has the group's data. Leaving it is the user's decision, because the data
/// there may be newer than every backup.
fn own_node(state: &State, group: &DataGroup, id: &NodeId) -> Result<NodeId, Fault> {
    match state.nodes.get(id) {
        Some(node) if node.status != NodeStatus::Down => fitting(state, group, node),
        Some(node) => {
            let message = format!("the data of {} is on {}, which is down", group.key, node.name);
            let hint = "wait for that node, or restore onto another one with --node NAME";
            Err(invalid_field("node", "required", message).with("hint", hint))
        }
        None => free_node(state, group, &[]),
    }
}

fn fitting(state: &State, group: &DataGroup, node: &Node) -> Result<NodeId, Fault> {
    let Some(reason) = obstacle(state, group, node) else { return Ok(node.id.clone()) };
    let message = format!("{} cannot run {}: {reason}", node.name, group.key);
    let hint = "change that, or choose another node with --node NAME";
    Err(invalid_field("node", "unfit", message).with("hint", hint))
}

/// Returns a fitting node: preferably one with the other host paths that the services need, then
/// one without the group's target, then the one that occurs least often in `taken`, then the one with
/// the fewest instances.
pub(crate) fn free_node(
    state: &State,
    group: &DataGroup,
    taken: &[NodeId],
) -> Result<NodeId, Fault> {
    let load = |node: &&Arc<Node>| {
        let lacks_paths = !services(state, group).all(|it| it.placement.admits(node));
        let n_taken = taken.iter().filter(|it| **it == node.id).count();
        let has_target = target_warning(state, group, &node.id).is_some();
        (lacks_paths, has_target, n_taken, state.unfinished_on(&node.id).count())
    };
    let fitting = state.nodes.values().filter(|node| obstacle(state, group, node).is_none());
    fitting.min_by_key(load).map(|node| node.id.clone()).ok_or_else(|| {
        let reason = |it: &Arc<Node>| Some(format!("{}: {}", it.name, obstacle(state, group, it)?));
        let reasons = Vec::from_iter(state.nodes.values().filter_map(reason)).join("\n");
        invalid_field("node", "unfit", format!("no node can run {}", group.key))
            .with("nodes", reasons)
    })
}

/// Warns if the group's next backups would be stored on `node`, beside its data.
fn target_warning(state: &State, group: &DataGroup, node: &NodeId) -> Option<Warning> {
    let target = &group.backup.as_ref()?.to;
    super::targets::same_node_warning(state, target, &group.key.to_string(), node)
}

/// Returns the reason why a service of the group would not start on `node`.
fn obstacle(state: &State, group: &DataGroup, node: &Node) -> Option<String> {
    if matches!(&group.key.slot, Slot::Node(name) if *name != node.name) {
        return Some("the replica of a global service stays on its node".to_owned());
    }
    services(state, group).find_map(|service| {
        // The state machine knows which constraints on the place of data a restore lifts.
        let mut service = service.clone();
        service.placement.constraints.retain(|it| it.data.is_empty());
        jaco_scheduler::rejection(state, node, &service)
    })
}

/// Returns the services that must run on the group's node. A global one that only shares the data
/// runs wherever it may.
fn services<'a>(state: &'a State, group: &'a DataGroup) -> impl Iterator<Item = &'a ServiceSpec> {
    let spec = state.current(&group.key.deployment).map(|record| &record.spec);
    let all = group.services.iter().filter_map(move |name| spec?.services.get(name));
    all.filter(|it| (it.mode == ServiceMode::Global) == matches!(group.key.slot, Slot::Node(_)))
}

/// Warns about the parts that the group's restore in `state` finds on only one side.
pub(crate) fn omissions(state: &State, group: &DataGroup) -> Vec<Warning> {
    let key = &group.key;
    let Some(operation) = state.open_operation(key) else { return Vec::new() };
    let DataWork::Restore(work) = &operation.work else { return Vec::new() };
    let name = |part: &Part| format!("{} of {}", part.target, part.service);
    let warning =
        |message, hint| Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint);
    let replaced = operation.replaced_names();
    let own = group.parts.iter();
    let own = own.filter(|(part, source)| !replaced.contains(&source.copy_name(part).as_str()));
    let own = own.map(|(part, _)| {
        let message = format!("{key} gets nothing for {}, which the backup lacks", name(part));
        warning(message, "it stays as it is, or starts empty if the node does not have it")
    });
    let is_restored = |part: &Part| {
        work.copies.iter().any(|(saved, _)| saved == part)
            || work.overwritten.iter().any(|in_place| in_place.saved == *part)
    };
    let saved = work.backup.contents.parts.iter().filter(|part| !is_restored(part)).map(|part| {
        let message = format!("{key} has no place for {}, which the backup has", name(part));
        warning(message, "`jaco volume restore --output FILE` writes all of it to a file")
    });
    own.chain(saved).collect()
}

/// Warns if the target's newest backup is not the group's last one.
fn age_warning(state: &State, found: &Listing, newest: &Backup) -> Option<Warning> {
    let Listing { target, group, .. } = found;
    let last = state.data_groups.get(group)?.last_backup.as_ref();
    let time = last.filter(|it| it.time > newest.time)?.time;
    let message = format!("target {target} lacks the last backup of {group}, which is of {time}");
    let hint = "this one is older; --target NAME reads another target";
    Some(Fault::new(ErrorCode::NotFound, message).with("hint", hint))
}

/// Warns if the backup was made by another image, which may have another format of its files.
pub(crate) fn image_warning(state: &State, group: &GroupKey, backup: &Backup) -> Option<Warning> {
    let pin = state.current(&group.deployment)?.images.get(&group.service)?;
    let Contents { image, image_digest, .. } = &backup.contents;
    let (then, now) = match *image == pin.reference {
        _ if image.is_empty() || *image_digest == pin.digest => return None,
        true if image_digest.is_empty() => return None,
        true => (format!("{image} ({image_digest:.19})"), format!("{:.19}", pin.digest)),
        false => (image.clone(), pin.reference.clone()),
    };
    let message = format!("the backup was made by another image: {then}, and {group} has {now}");
    let hint = "if this one cannot read those files, apply that image first";
    Some(Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint))
}
