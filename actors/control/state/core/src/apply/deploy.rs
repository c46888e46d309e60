//! The `apply` and `delete` commands for deployments.
//!
//! Its modules have the other handlers for deployments, their replicas and their resources.

pub(super) mod conflicts;
pub(super) mod image;
pub(super) mod leftovers;
mod name_index;
pub(super) mod new_code;
pub(super) mod remains;
pub(super) mod report;
pub(super) mod resource;
pub(super) mod restart;
pub(super) mod retirement;
pub(super) mod revisions;
pub(super) mod rollback;
pub(super) mod scale;
pub(super) mod schedule;
pub(crate) mod spec_hash;
pub(super) mod stop;

use super::cluster::node::invalid;
use super::data::volume::{self, release_volumes};
use super::data::{self, data_placement, retired_services, tied_revisions, upgrades};
use super::traffic::shared_networks;
use super::{Tx, follow, jobs};
use crate::{Candidate, being_deleted};
use jaco_model::command::{ApplyDeployment, Reply};
use jaco_model::entity::{
    AuditType, Deployment, Follow, ImageFollow, ImagePin, RevisionStatus, TiedRevision,
};
use jaco_model::new_code::NoBackup;
use jaco_model::spec::DeploymentSpec;
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeName, Revision, ServiceName, level, name};
use revisions::{RevisionContent, create_revision};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(super) fn apply(tx: &mut Tx<'_>, request: &ApplyDeployment) -> Result<Reply, Fault> {
    let name = &request.spec.name;
    let is_asked_for = match &request.followed {
        Some(followed) => follow::admit(tx, name, followed)?,
        None => true,
    };
    if let Some(open) = tx.state.operation_before_revision(name) {
        // The same command, run again while its upgrade goes on.
        let pending = open.tied_revision().and_then(TiedRevision::pending_apply);
        let is_same =
            |own: &ApplyDeployment| own.spec == request.spec && own.images == request.images;
        if request.followed.is_none() && pending.is_some_and(is_same) {
            return Ok(Reply::Operation { id: open.id });
        }
        return Err(tied_revisions::refusal(tx.state, open));
    }
    match &request.upgrade {
        Some(upgrade) => upgrades::start(tx, request, upgrade),
        None => {
            apply_admitted(tx, request, Admitted { is_asked_for, starts: None, is_tied: false })
        }
    }
}

/// The facts from the admission of an apply, which is before the upgrade of its data.
#[derive(Clone, Copy)]
pub(super) struct Admitted<'a> {
    /// False if a follow has started it by itself.
    pub(super) is_asked_for: bool,
    /// The stopped services that it starts; `None` for all.
    pub(super) starts: Option<&'a BTreeSet<ServiceName>>,
    /// It begins with the switch of an upgrade, whose retired copy is the way back.
    pub(super) is_tied: bool,
}

/// Makes the revision of an apply.
pub(super) fn apply_admitted(
    tx: &mut Tx<'_>,
    request: &ApplyDeployment,
    admitted: Admitted<'_>,
) -> Result<Reply, Fault> {
    let is_plain = request.restores.is_empty() && request.recovers.is_none();
    if is_plain && !data::standby_checks::wants_standby(&request.spec) {
        return revise(tx, request, admitted);
    }
    // The groups to check and to restore exist only once the revision does.
    tx.atomically(|tx| {
        if let Some(choice) = request.recovers {
            tx.state.recover(&request.spec.name, choice)?;
        }
        let reply = revise(tx, request, admitted)?;
        data::standby_checks::check_deployment(tx.state, &request.spec.name)?;
        data::start_first(tx, &request.spec.name, &request.restores)?;
        Ok(reply)
    })
}

fn revise(
    tx: &mut Tx<'_>,
    request: &ApplyDeployment,
    admitted: Admitted<'_>,
) -> Result<Reply, Fault> {
    let Admitted { is_asked_for, starts, is_tied } = admitted;
    let name = &request.spec.name;
    let deployment = validate(tx, request)?;
    data::written_file::replace(tx, &request.spec, request.discard_writes)?;
    // Before the no-op check, so that the same files resume a rollout and start stopped services.
    restart::retry(tx, name);
    if request.followed.is_none() {
        stop::start_services(tx, name, |service| starts.is_none_or(|own| own.contains(service)));
    }
    let current = tx.state.current(name).cloned();
    if let (Some(_), Some(current)) = (&deployment, &current)
        && *current.spec == request.spec
        && current.images == request.images
        && *current.documents == request.documents
    {
        if is_asked_for {
            jobs::request_for_apply(tx, name, current);
        }
        if let Some(followed) = &request.followed {
            follow::record_applied(tx, name, followed);
        }
        super::cluster::incidents::acknowledge_rollback(tx, name);
        let previous = deployment.and_then(|deployment| deployment.previous);
        let revision = current.number;
        return Ok(Reply::Revised { revision, previous, changed: false, restored: None });
    }
    volume::adopt(tx, &request.spec);
    data_placement::on_rebind(tx, &request.spec);
    let revision = create_revision(
        tx,
        RevisionContent {
            spec: Arc::new(request.spec.clone()),
            documents: Arc::new(request.documents.clone()),
            images: request.images.clone(),
            origin: Some(request.origin.clone()),
            restored_from: None,
            replaced: RevisionStatus::Superseded,
        },
    );
    if let Some(before) = &current {
        jobs::request_for_apply(tx, name, before);
    }
    if !is_tied {
        new_code::request_backups(tx, name, request.no_backup);
    }
    volume::mark_adopted(tx, name);
    let mut facts = vec![("deployment", name.to_string()), ("revision", revision.to_string())];
    if let Some(followed) = &request.followed {
        follow::record_applied(tx, name, followed);
        facts.push(("commit", followed.commit.clone()));
    } else {
        follow::hold(tx, name, &format!("applied revision {revision}"));
    }
    tx.audit(AuditType::Apply, &facts);
    audit_privileged(tx, request, revision);
    let previous = current.map(|record| record.number);
    Ok(Reply::Revised { revision, previous, changed: true, restored: None })
}

/// Validates the request. Returns the existing deployment, if any.
fn validate(tx: &Tx<'_>, request: &ApplyDeployment) -> Result<Option<Arc<Deployment>>, Fault> {
    let name = &request.spec.name;
    if tx.state.cluster.is_none() {
        let message = "this node is in no cluster; run `jaco cluster init`";
        return Err(Fault::new(ErrorCode::ClusterUninitialized, message));
    }
    if !name::is_deployment_name(name.as_str()) {
        return Err(invalid(format!("\"{name}\" is no deployment name"), "name", "format"));
    }
    let deployment = tx.state.deployments.get(name).cloned();
    if deployment.as_ref().is_some_and(|deployment| deployment.deleting.is_some()) {
        return Err(being_deleted(name));
    }
    expect_revision(name, deployment.as_deref(), request.expected_revision)?;
    data_placement::check_not_outdated(tx.state, &request.spec)?;
    for (key, service) in &request.spec.services {
        if *key != service.name {
            let message = format!("service \"{key}\" calls itself \"{}\"", service.name);
            return Err(invalid(message, "name", "conflict"));
        }
        if !request.images.contains_key(key) {
            return Err(invalid(format!("service \"{key}\" has no image"), "image", "required"));
        }
    }
    // Before the conflicts, whose errors name other deployments.
    tx.state.check_reach(tx.rights(), &request.spec)?;
    tx.state.check_pins(tx.rights(), name, &request.images)?;
    check_hosts(tx, &request.spec)?;
    check_privileges(tx, &request.spec, &request.images)?;
    conflicts::check(tx.state, &request.spec)?;
    shared_networks::check(tx.state, &request.spec)?;
    tx.state.check_auth_services(&request.spec)?;
    data::groups::check_spec(tx.state, &request.spec)?;
    data::project_members::check_one_node(tx.state, &request.spec)?;
    volume::check_scale_up(tx.state, &request.spec, deployment.as_deref())?;
    Ok(deployment)
}

fn expect_revision(
    name: &DeploymentName,
    deployment: Option<&Deployment>,
    expected: Option<Revision>,
) -> Result<(), Fault> {
    let revision = deployment.map_or(Revision(0), |deployment| deployment.revision);
    match expected {
        Some(expected) if expected != revision => {
            let message = format!(
                "deployment \"{name}\" is at revision {revision}, not {expected}: it was changed"
            );
            Err(Fault::new(ErrorCode::RevisionConflict, message)
                .with_deployment(name.as_str())
                .with("revision", revision)
                .with("expected", expected))
        }
        Some(_) | None => Ok(()),
    }
}

fn check_hosts(tx: &Tx<'_>, spec: &DeploymentSpec) -> Result<(), Fault> {
    let hosts = spec.services.values().flat_map(|service| &service.placement.hosts);
    let is_member = |host: &NodeName| tx.state.nodes.values().any(|node| node.name == *host);
    for host in hosts {
        if !is_member(host) {
            let message = format!("\"{host}\" is not a member of the cluster");
            let fault = Fault::new(ErrorCode::UnknownHost, message).with_host(host.as_str());
            let members = tx.state.nodes.values().map(|node| node.name.as_str());
            return Err(fault.suggesting(host.as_str(), members));
        }
    }
    Ok(())
}

fn check_privileges(
    tx: &Tx<'_>,
    spec: &DeploymentSpec,
    images: &BTreeMap<ServiceName, ImagePin>,
) -> Result<(), Fault> {
    if tx.rights().privileged {
        return Ok(());
    }
    let privileged_volumes = &BTreeSet::new();
    let candidate = Candidate { spec, images: Some(images), privileged_volumes };
    tx.state.check_unprivileged(candidate)
}

fn audit_privileged(tx: &mut Tx<'_>, request: &ApplyDeployment, revision: Revision) {
    for (service, fields) in request.privileged.iter().filter(|(_, fields)| !fields.is_empty()) {
        let facts = [
            ("deployment", request.spec.name.to_string()),
            ("service", service.to_string()),
            ("revision", revision.to_string()),
            ("fields", fields.join(", ")),
        ];
        tx.audit(AuditType::PrivilegedWorkloadAdmitted, &facts);
    }
}

/// Kept logs outlive their deployment, and may hold a secret.
pub(super) fn erase_logs(tx: &mut Tx<'_>, name: &DeploymentName) -> Result<Reply, Fault> {
    if tx.state.deployments.contains_key(name) {
        let message =
            format!("deployment \"{name}\" was applied meanwhile, so nothing was removed");
        return Err(Fault::new(ErrorCode::AlreadyExists, message).with_deployment(name.as_str()));
    }
    tx.state.erase_logs(name);
    tx.audit(AuditType::Delete, &[("deployment", name.to_string()), ("only", "logs".into())]);
    Ok(Reply::Done)
}

pub(super) fn delete(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    volumes: bool,
    purge: bool,
) -> Result<Reply, Fault> {
    let Some(deployment) = tx.state.deployments.get(name) else {
        return delete_remains(tx, name, volumes, purge);
    };
    if deployment.deleting.is_none() {
        shared_networks::check_unused(tx.state, name)?;
    }
    let mut deployment = deployment.as_ref().clone();
    // A repeated delete can add `--volumes` but cannot take it back.
    let wanted = Some(volumes || deployment.deleting == Some(true));
    if purge {
        retirement::purge(tx, name);
    } else if deployment.deleting == wanted {
        return Ok(Reply::Done);
    } else if volumes {
        retirement::begin(tx, name)?;
    }
    if !volumes && tx.state.feature_level() >= level::DELETED_DEPLOYMENTS {
        deployment.retired = retired_services::on_deletion(tx.state, &deployment, tx.now);
    }
    deployment.deleting = wanted;
    deployment.updated_at = tx.now;
    tx.state.put(deployment);
    new_code::give_up(tx, name, NoBackup::Interrupted);
    tx.state.take::<Follow>(name);
    tx.state.take::<ImageFollow>(name);
    tx.mark_changed(name);
    tx.audit(
        AuditType::Delete,
        &[("deployment", name.to_string()), ("volumes", volumes.to_string())],
    );
    volume::mark_adopted(tx, name);
    release_volumes(tx, name);
    Ok(Reply::Done)
}

/// Deletes what a deployment that is gone has left.
fn delete_remains(
    tx: &mut Tx<'_>,
    name: &DeploymentName,
    volumes: bool,
    purge: bool,
) -> Result<Reply, Fault> {
    let has_remains = volumes && tx.state.has_remains(name);
    if purge && (has_remains || tx.state.has_retired_data(name)) {
        retirement::purge(tx, name);
    } else if has_remains {
        retirement::begin(tx, name)?;
    } else {
        return Err(tx.unknown_deployment(name));
    }
    remains::erase(tx, name, purge);
    Ok(Reply::Done)
}
