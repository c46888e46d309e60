//! Performs a decided apply: the copies that precede its revision, and the commands that follow it.

use crate::server::cluster_handle::Cluster;
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use jaco_api_core::images::Pins;
use jaco_api_core::{Decision, FoundImage, GivenUp};
use jaco_endpoints::view::{Login, Warning};
use jaco_images::ResolvedImage;
use jaco_model::command::{Command, ResourceChange};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{DeploymentName, ErrorCode, Fault, Revision};
use jaco_queries::stopped_services;
use jaco_state::State;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The warnings of an apply, the data that it gives up, and the stopped services that it starts.
/// Receipts store it as an array, which a node of any version may read for a retry.
#[derive(Serialize, Deserialize)]
pub(crate) struct Staged(pub(super) Vec<Warning>, pub(super) GivenUp, pub(super) Vec<String>);

/// Stores the files and images of a decision that was made in the state `seen`. Returns its command.
pub(crate) async fn stage(
    cluster: &Cluster,
    request: &RequestContext,
    seen: &State,
    decision: Decision,
) -> ApiResult<(Command, Staged)> {
    let Decision { command, mut warnings, pins, bound_files, given_up, .. } = decision;
    let spec = &command.spec;
    // Replicate first, so that a committed revision does not depend on this node's copy.
    for content in spec.files().map(|file| &file.content).collect::<BTreeSet<_>>() {
        cluster.content.replicate(content).await?;
    }
    let has_copied_image = share_images(cluster, request, spec, &pins, &mut warnings).await?;
    let latest = cluster.state()?;
    warnings.extend(pins.availability_warnings(&latest, spec));
    // A copy can take so long that the caller has given up and applied something else meanwhile.
    if has_copied_image && command.expected_revision.is_none() {
        check_unchanged(&spec.name, seen, &latest)?;
    }
    if !bound_files.is_empty() {
        cluster.content.add_bound_files(spec.name.clone(), bound_files).await?;
    }
    let mut started = stopped_services(&latest, &spec.name);
    started.retain(|service| spec.services.contains_key(service.as_str()));
    Ok((Command::Apply(Box::new(command)), Staged(warnings, given_up, started)))
}

/// Stores the credentials and images that other nodes will need. Returns true if it has copied an
/// image, or has tried to.
pub(super) async fn share_images(
    cluster: &Cluster,
    request: &RequestContext,
    spec: &DeploymentSpec,
    pins: &Pins,
    warnings: &mut Vec<Warning>,
) -> ApiResult<bool> {
    let mut has_copied = false;
    for (service, found) in pins.to_share(spec) {
        // Only one that has just worked: a colleague's stale login must not replace a good one.
        if let Some(login) = &found.login
            && pins.caller.logins.contains(login)
        {
            store_credential(cluster, request, &spec.name, login).await?;
        }
        let FoundImage { pin, warning, login } = found;
        let image = ResolvedImage { pin, warning, login };
        let kept = if request.caller.rights.deploys_all() {
            cluster.images.keep_available(&image, service, &pins.caller).await
        } else {
            cluster.images.keep_confined(&spec.name, &image, service, &pins.caller).await
        };
        match kept {
            Ok(None) => continue,
            Ok(Some(copy)) => {
                let record = pins.to_record(&*cluster.state()?, &service.name, copy);
                let Some(stored) = record else { continue };
                cluster.propose_extra(request, ResourceChange::StoreImage(stored).into()).await?;
            }
            Err(fault) => warnings.push(pins.tolerate(&service.name, &image.pin, fault)?),
        }
        has_copied = true;
    }
    Ok(has_copied)
}

async fn store_credential(
    cluster: &Cluster,
    request: &RequestContext,
    deployment: &DeploymentName,
    login: &Login,
) -> ApiResult<()> {
    let new = cluster.images.seal(login, Some(deployment.clone())).await?;
    let old = cluster.state()?.credentials.get(&new.key).cloned();
    if old.is_some_and(|old| old.username == new.username && old.content == new.content) {
        return Ok(());
    }
    Ok(cluster.propose_extra(request, ResourceChange::StoreCredential(new).into()).await?)
}

/// Fails if the deployment has another revision in `latest` than in `seen`.
pub(super) fn check_unchanged(
    name: &DeploymentName,
    seen: &State,
    latest: &State,
) -> Result<(), Fault> {
    let revision = |state: &State| state.current(name).map_or(Revision(0), |record| record.number);
    let expected = revision(seen);
    let current = revision(latest);
    if current == expected {
        return Ok(());
    }
    let message =
        format!("deployment \"{name}\" is at revision {current}, not {expected}: it was changed");
    Err(Fault::new(ErrorCode::RevisionConflict, message)
        .with_deployment(name)
        .with("revision", current)
        .with("expected", expected))
}

/// Removes the records of lost data. A retry finds some of them gone.
pub(super) async fn give_up(
    cluster: &Cluster,
    request: &RequestContext,
    given_up: GivenUp,
) -> Result<(), Fault> {
    for (name, node) in given_up {
        let command = Command::RemoveVolume { name, node: Some(node) };
        if let Err(fault) = cluster.propose_extra(request, command).await
            && fault.code != ErrorCode::NotFound
        {
            return Err(fault);
        }
    }
    Ok(())
}
