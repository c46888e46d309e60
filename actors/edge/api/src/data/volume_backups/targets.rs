//! Handlers for `/v1/backup-targets`.

use super::{command, groups};
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::{ApiResult, invalid_field};
use jaco_api_core::backups::{find_target, read_only_warning};
use jaco_endpoints::view::{AddTargetRequest, AddedTargetView, RemovedView, TargetView, Warning};
use jaco_endpoints::{AddBackupTarget, ListBackupTargets, RemoveBackupTarget};
use jaco_model::command::DataChange;
use jaco_model::entity::{BackupTarget, ClusterBackup, Node, NodeStatus};
use jaco_model::local_backup::LOCAL_TARGET;
use jaco_model::spec::SecretText;
use jaco_model::{ErrorCode, Fault, NodeId, RequestId};
use jaco_state::{DataGroup, State};
use std::collections::BTreeSet;
use std::sync::Arc;

const NAME_MAX_BYTES: usize = 63;

impl Handle for ListBackupTargets {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<Vec<TargetView>> {
        let visible = api.state()?;
        let whole = api.states.unfiltered();
        let is_admin = request.caller.rights.is_admin();
        let view = |target: &Arc<BackupTarget>| TargetView {
            name: target.name.clone(),
            url: if is_admin { Some(target.url.clone()) } else { None },
            owned: whole.owns_target(target),
            prune: target.prune,
            host_key: if is_admin { target.host_key.clone() } else { None },
            used_by: users(&visible, &target.name)
                .map(|group| group.key.to_string())
                .chain(schedule_user(&visible, &target.name))
                .collect(),
        };
        Ok(whole.backup_targets.values().map(view).collect())
    }
}

/// Names the cluster if its backup schedule has this target.
fn schedule_user(state: &State, target: &str) -> Option<String> {
    let is_used = state.backup_settings()?.target == target && !state.is_partial();
    is_used.then(|| ClusterBackup::SUBJECT.to_owned())
}

impl Handle for AddBackupTarget {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<AddedTargetView> {
        let new_password = derive_password(&*api.state()?, request.id);
        // A digest of the password or the credentials would confirm a guess.
        let AddTargetRequest { name, url, host_key, prune, resume_pruning, take_over, .. } =
            &self.body;
        let request = request.with_hashed_id("add target");
        // A retry may reach a node of version 0.9.0, which digests the same values.
        let settings = (name, url, host_key, prune, take_over);
        let request = if *resume_pruning {
            request.with_body(&(settings, resume_pruning))
        } else {
            request.with_body(&settings)
        };
        let prepare = async {
            // The target gets its owner and password first, so every refusal must come before.
            let state = api.read(true).await?;
            check_new(&api, &self.body)?;
            let (nodes, mut warnings) = nodes_to_probe(&state, name);
            let opened = api.backend.open_target(self.body.clone(), new_password.clone(), nodes);
            let (target, is_new) = opened.await?;
            let owned = state.owns_target(&target);
            if !owned {
                warnings.push(read_only_warning(name));
            }
            if *prune && !target.prune {
                warnings.push(append_only_warning(name));
            }
            let BackupTarget { name, url, prune, host_key, .. } = target.clone();
            let view =
                AddedTargetView { name, url, owned, prune, host_key, password: None, warnings };
            Ok((command(DataChange::StoreTarget(target)), (view, is_new)))
        };
        let (_, (view, is_new)) = api.write(&request, prepare).await?;
        Ok(AddedTargetView { password: is_new.then_some(new_password), ..view })
    }
}

impl Handle for RemoveBackupTarget {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<RemovedView> {
        let prepare = async {
            check_not_local(&self.name)?;
            let name = find_target(&*api.state()?, &self.name)?.name.clone();
            Ok((command(DataChange::RemoveTarget { name }), ()))
        };
        api.write(&request, prepare).await?;
        Ok(RemovedView { name: self.name })
    }
}

fn check_not_local(name: &str) -> Result<(), Fault> {
    if name != LOCAL_TARGET {
        return Ok(());
    }
    let message = format!("{name} stands for the local backups, and cannot be added or removed");
    let hint = "every node takes them; `x-jaco: {backup: false}` turns them off";
    Err(invalid_field("name", "conflict", message).with("hint", hint))
}

fn append_only_warning(name: &str) -> Warning {
    let message = format!("target {name} was added with --no-prune, so it still forgets no backup");
    Fault::new(ErrorCode::ValidationFailed, message).with("hint", "--prune ends that")
}

fn users<'a>(state: &'a State, target: &'a str) -> impl Iterator<Item = DataGroup> + 'a {
    let groups = state.deployments.keys().flat_map(|name| state.groups_of(name));
    groups.filter(move |group| group.backup.as_ref().is_some_and(|backup| backup.to == target))
}

/// Refuses a name that no manifest could use, and what the state machine would refuse.
fn check_new(api: &Api, request: &AddTargetRequest) -> ApiResult<()> {
    check_not_local(&request.name)?;
    if !groups::is_plain_name(&request.name) || request.name.len() > NAME_MAX_BYTES {
        // The name is not repeated, because it may be a URL with a password.
        let message =
            format!("the name of a target is up to {NAME_MAX_BYTES} letters, digits, ., _ and -");
        return Err(invalid_field("name", "name", message).into());
    }
    if request.resume_pruning && !request.prune {
        let message = "`resume_pruning` needs `prune`";
        return Err(invalid_field("resume_pruning", "conflict", message).into());
    }
    let target = BackupTarget {
        name: request.name.clone(),
        url: request.url.clone(),
        secret: "".into(),
        host_key: None,
        prune: request.prune,
        owned_in: None,
        repositories: BTreeSet::new(),
        created_at: api.now(),
    };
    api.checked_preview(&command(DataChange::StoreTarget(target))).map(drop)
}

/// Returns the nodes that have or may get data for the target, and a warning for each that is down.
fn nodes_to_probe(state: &State, target: &str) -> (Vec<NodeId>, Vec<Warning>) {
    let holders = Vec::from_iter(users(state, target).filter_map(|group| group.node));
    let nodes = state.nodes.values().filter(|node| node.schedulable || holders.contains(&node.id));
    let (ready, absent): (Vec<_>, Vec<_>) =
        nodes.partition(|node| node.status == NodeStatus::Ready);
    let warning = |node: &Arc<Node>| {
        let message = format!("the target was not tried from {}, which is not ready", node.name);
        Fault::new(ErrorCode::NodeUnreachable, message)
    };
    let ids = ready.iter().map(|node| node.id.clone()).collect();
    let warnings = absent.into_iter().map(warning).collect();
    (ids, warnings)
}

/// Returns the password for a new target. A retry on any node derives the same one, also if the first
/// attempt has reached only the target. The client's `key` is stored only as a hash, so neither the
/// log nor the state yields the password, and the cluster's secret protects a key that is not random.
fn derive_password(state: &State, key: RequestId) -> SecretText {
    let secret = state.cluster.as_ref().map_or("", |cluster| &cluster.hash_key);
    let material = [&key.0.to_be_bytes(), secret.as_bytes()].concat();
    SecretText::new(hex::encode(&blake3::derive_key("jaco target password 1", &material)[..16]))
}
