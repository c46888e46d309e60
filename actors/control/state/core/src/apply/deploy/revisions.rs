//! Creates the revisions of a deployment and prunes its history.

use super::spec_hash::spec_hash;
use super::{leftovers, new_code};
use crate::apply::Tx;
use crate::apply::data::{anonymous_volumes, former_homes, observed_binds, retired_services};
use crate::apply::jobs::{self, runs};
use crate::apply::traffic::address;
use crate::{Counter, DeletedDeployment, ServiceKey, State};
use jaco_model::entity::{
    Deployment, Documents, ImagePin, Origin, RevisionChange, RevisionRecord, RevisionStatus,
    RevisionSummary, Rollout, ScaleOverride,
};
use jaco_model::indexed::Derived;
use jaco_model::local_backup::Incarnation;
use jaco_model::spec::{DeploymentSpec, RouteSpec, ServiceMode};
use jaco_model::{DeploymentName, Fault, Revision, ServiceName, level};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Content of a new revision, from an apply, a rollback or the rotation of a secret or config.
pub(in crate::apply) struct RevisionContent {
    pub(in crate::apply) spec: Arc<DeploymentSpec>,
    pub(in crate::apply) documents: Arc<Documents>,
    pub(in crate::apply) images: BTreeMap<ServiceName, ImagePin>,
    /// Set by an apply only. `None` keeps the deployment's origin.
    pub(in crate::apply) origin: Option<Origin>,
    pub(in crate::apply) restored_from: Option<Revision>,
    /// Final status of the revision being replaced.
    pub(in crate::apply) replaced: RevisionStatus,
}

/// Stores the next revision and makes it current. The caller must have validated the content.
pub(in crate::apply) fn create_revision(tx: &mut Tx<'_>, content: RevisionContent) -> Revision {
    observed_binds::adopt(tx, &content.spec);
    let name = content.spec.name.clone();
    new_code::supersede(tx, &name);
    let incarnation = next_incarnation(tx, &name);
    let deployment = tx.state.deployments.get(&name).cloned();
    let current = tx.state.current(&name).cloned();
    let number = Revision(deployment.as_ref().map_or(1, |d| d.revision.0.saturating_add(1)));
    crate::apply::data::groups::on_revision(tx, &content.spec);
    crate::apply::data::moves::on_new_images(tx, &content.spec, &content.images);
    let hashes = hashes(tx.state, &content.spec, &content.images);
    let mut record = RevisionRecord {
        number,
        summary: RevisionSummary::Changes(changes(current.as_deref(), &content, &hashes)),
        with_anonymous_volumes: anonymous_volumes::inherited(tx.state, &content.spec),
        file_times: tx.state.next_file_times(&content.spec, tx.now),
        commit: kept_commit(tx.state, &content),
        spec: content.spec,
        documents: content.documents,
        images: content.images,
        hashes,
        applied_at: tx.now,
        identity: tx.identity.clone(),
        os_user: tx.os_user.map(str::to_owned),
        status: RevisionStatus::Active,
        restored_from: content.restored_from,
        failure: None,
        skipped_jobs: BTreeSet::new(),
        new_code: None,
        replaced_data: Vec::new(),
        group_index: Derived::default(),
    };
    record.with_anonymous_volumes.extend(retired_services::returning(tx.state, &record.spec));
    record.skipped_jobs = jobs::skipped(tx.state, &record, content.origin.is_some());
    let next = next_deployment(tx, &record, content.origin, incarnation);
    tx.state.take::<DeletedDeployment>(&name);
    tx.state.put(next);
    if let Some(current) = &current {
        end_revision(tx, current, content.replaced);
        let returning = former_homes::on_rollback(tx, current, &record);
        record.with_anonymous_volumes.extend(returning);
    }
    crate::apply::data::written_file::keep_mounted(tx, &record.spec);
    inherit_counters(tx, &record.spec);
    drop_rollouts(tx, &record.spec);
    tx.state.put(record);
    address::refresh(tx, &name);
    runs::sync_schedules(tx, &name);
    runs::record_new_jobs(tx, &name);
    record_rolled_back_images(tx.state, &name);
    prune_history(tx.state, &name);
    crate::apply::follow::image_follow::on_revision(tx, &name, current.as_deref());
    tx.mark_changed(&name);
    number
}

/// Returns the deployment as it is once `record` is current.
fn next_deployment(
    tx: &Tx<'_>,
    record: &RevisionRecord,
    origin: Option<Origin>,
    incarnation: Incarnation,
) -> Deployment {
    let name = &record.spec.name;
    let old = tx.state.deployments.get(name).map(AsRef::as_ref);
    Deployment {
        name: name.clone(),
        revision: record.number,
        previous: tx.state.current(name).map(|current| current.number),
        scale: old.map(|old| kept_scale(&old.scale, &record.spec)).unwrap_or_default(),
        stopped: kept_stopped(tx.state, &record.spec),
        deleting: None,
        origin: origin.or_else(|| old.map(|old| old.origin.clone())).unwrap_or_default(),
        updated_at: tx.now,
        retired: retired_services::after_revision(tx.state, &record.spec, tx.now),
        former_homes: old.map(|old| old.former_homes.clone()).unwrap_or_default(),
        promise: old.and_then(|old| old.promise.clone()),
        data_changed_in: old.and_then(|old| old.data_changed_in),
        first_applied_at: old.and_then(|old| old.first_applied_at),
        incarnation,
        backup_requests: old.map(|old| old.backup_requests.clone()).unwrap_or_default(),
        abandoned: leftovers::still_abandoned(tx.state, name),
        rejected_images: still_rejected(old, record),
        rolled_back_images: old.map(|old| old.rolled_back_images.clone()).unwrap_or_default(),
    }
}

/// Returns the incarnation of a deployment or of its remains, and otherwise a new one.
fn next_incarnation(tx: &Tx<'_>, name: &DeploymentName) -> Incarnation {
    if tx.state.feature_level() < level::LOCAL_BACKUPS {
        return Incarnation::default();
    }
    tx.state.incarnation_of(name).unwrap_or_else(|| Incarnation(tx.unique_number()))
}

/// Keeps what the history tells of rollbacks, since the history is short.
fn record_rolled_back_images(state: &mut State, name: &DeploymentName) {
    let deployment = &state.deployments[name];
    let rolled_back_images = Vec::from_iter(state.undone_digests(name).into_iter().cloned());
    if rolled_back_images != deployment.rolled_back_images {
        let deployment = Deployment { rolled_back_images, ..Deployment::clone(deployment) };
        state.put(deployment);
    }
}

/// Records the digests that a rollback has just taken away from tags which stay in use. An automatic
/// rollback blames only the service in its `cause`.
pub(super) fn reject_images(state: &mut State, name: &DeploymentName, cause: Option<&Fault>) {
    if state.feature_level() < level::KEPT_IMAGES {
        return;
    }
    let mut deployment = Deployment::clone(&state.deployments[name]);
    let undone = deployment.previous.and_then(|number| state.revision(name, number));
    let Some((undone, restored)) = undone.zip(state.current(name)) else { return };
    let failed_service = cause.and_then(Fault::service);
    for (service, pin) in &undone.images {
        let is_taken_away = restored.images.get(service) != Some(pin);
        if is_taken_away && failed_service.is_none_or(|failed| failed == service.as_str()) {
            deployment.rejected_images.insert(pin.reference.clone(), pin.digest.clone());
        }
    }
    deployment.rejected_images = still_rejected(Some(&deployment), restored);
    state.put(deployment);
}

/// Returns the rejected digests of the references that a revision has, unless it runs them.
fn still_rejected(
    deployment: Option<&Deployment>,
    record: &RevisionRecord,
) -> BTreeMap<String, String> {
    let mut rejected = deployment.map(|old| old.rejected_images.clone()).unwrap_or_default();
    rejected.retain(|reference, digest| {
        record.images.values().any(|pin| pin.reference == *reference && pin.digest != *digest)
    });
    rejected
}

/// Returns the commit of the revision whose files `content` takes over. An apply brings its own.
fn kept_commit(state: &State, content: &RevisionContent) -> Option<String> {
    let name = &content.spec.name;
    let earlier = match content.restored_from {
        Some(number) => state.revision(name, number),
        None if content.origin.is_some() => None,
        None => state.current(name),
    };
    earlier?.commit.clone()
}

/// Computes the spec hash of every service.
pub(in crate::apply) fn hashes(
    state: &State,
    spec: &DeploymentSpec,
    images: &BTreeMap<ServiceName, ImagePin>,
) -> BTreeMap<ServiceName, String> {
    let key = state.cluster.as_ref().map_or("", |cluster| &cluster.hash_key);
    let services = spec.services.iter();
    let hash = |service, image| spec_hash(key, spec, service, image);
    services
        .filter_map(|(name, service)| Some((name.clone(), hash(service, images.get(name)?))))
        .collect()
}

/// Returns the scale overrides of services whose replica count in the manifest is unchanged. A
/// scheduled service has no replicas.
fn kept_scale(
    scale: &BTreeMap<ServiceName, ScaleOverride>,
    spec: &DeploymentSpec,
) -> BTreeMap<ServiceName, ScaleOverride> {
    let is_kept = |name: &ServiceName, over: &ScaleOverride| {
        let mode = spec
            .services
            .get(name)
            .filter(|service| !service.is_scheduled())
            .map(|service| service.mode);
        mode == Some(ServiceMode::Replicated { replicas: over.file })
    };
    scale.iter().filter(|(name, over)| is_kept(name, over)).map(|(n, o)| (n.clone(), *o)).collect()
}

/// Returns the services that stay stopped. A rollback adds no running service to a deployment that
/// is stopped as a whole.
fn kept_stopped(state: &State, spec: &DeploymentSpec) -> BTreeSet<ServiceName> {
    let is_stopped = |service: &ServiceName| state.is_stopped(&spec.name, service);
    let is_whole = state.current(&spec.name).is_some_and(|current| {
        !current.spec.services.is_empty() && current.spec.services.keys().all(is_stopped)
    });
    spec.services.keys().filter(|service| is_whole || is_stopped(service)).cloned().collect()
}

fn end_revision(tx: &mut Tx<'_>, record: &RevisionRecord, status: RevisionStatus) {
    let was_running = record.status == RevisionStatus::Active;
    if was_running || status == RevisionStatus::RolledBack {
        tx.state.put(RevisionRecord { status, ..record.clone() });
    }
}

/// Continues the slot counter of a deleted service with the same replica ids, such as `a-b` + `c`
/// and `a` + `b-c`, so that its ids are not reused.
fn inherit_counters(tx: &mut Tx<'_>, spec: &DeploymentSpec) {
    for service in spec.services.keys() {
        let key = (spec.name.clone(), service.clone());
        let prefix = format!("{}-{}", key.0, key.1);
        let same_ids =
            prefix.match_indices('-').map(|(at, _)| (prefix[..at].into(), prefix[at + 1..].into()));
        let next = same_ids.map(|key: ServiceKey| tx.state.index_counter(&key)).max().unwrap_or(0);
        if next > tx.state.index_counter(&key) {
            tx.state.put(Counter::new(key, next));
        }
    }
}

/// Removes the rollouts of services that the new revision does not have.
fn drop_rollouts(tx: &mut Tx<'_>, spec: &DeploymentSpec) {
    let first = (spec.name.clone(), ServiceName::new(""));
    let range = tx.state.rollouts.range(first..).take_while(|(key, _)| key.0 == spec.name);
    let gone = range.filter(|(key, _)| !spec.services.contains_key(&key.1));
    let gone: Vec<_> = gone.map(|(key, _)| key.clone()).collect();
    for key in gone {
        tx.state.take::<Rollout>(&key);
    }
}

/// Removes revisions beyond the history limit, except the current one, the previous one, and any
/// that an instance, a run or the backups of a deploy still need.
pub(in crate::apply) fn prune_history(state: &mut State, name: &DeploymentName) {
    let (Some(deployment), Some(cluster)) = (state.deployments.get(name), &state.cluster) else {
        return;
    };
    let history = state.current(name).and_then(|record| record.spec.history);
    let limit = history.unwrap_or(cluster.history_limit).max(1) as usize;
    let numbers: Vec<Revision> = kept_revisions(state, name).collect();
    let n_surplus = numbers.len().saturating_sub(limit);
    if n_surplus == 0 {
        return;
    }
    let mut needed: BTreeSet<Revision> = running_revisions(state, name);
    needed.insert(deployment.revision);
    needed.extend(deployment.previous);
    needed.extend(state.active_runs_of(name).map(|run| run.revision));
    needed.extend(state.revisions_for_undo(deployment));
    if deployment.first_applied_at.is_none() {
        let first_applied_at = state.first_applied_at(name);
        state.put(Deployment { first_applied_at, ..Deployment::clone(deployment) });
    }
    for number in numbers.into_iter().take(n_surplus).filter(|number| !needed.contains(number)) {
        state.take::<RevisionRecord>(&(name.clone(), number));
    }
}

/// Returns the numbers of the retained revisions, oldest first.
pub(in crate::apply) fn kept_revisions<'a>(
    state: &'a State,
    name: &'a DeploymentName,
) -> impl Iterator<Item = Revision> + use<'a> {
    state.revisions_of(name).map(|record| record.number)
}

fn running_revisions(state: &State, name: &DeploymentName) -> BTreeSet<Revision> {
    let all = (name.clone(), Revision(0))..=(name.clone(), Revision(u64::MAX));
    state.instances_by_revision.range(all).map(|((_, revision), _)| *revision).collect()
}

/// Lists the differences between the current revision and the next one.
fn changes(
    current: Option<&RevisionRecord>,
    content: &RevisionContent,
    hashes: &BTreeMap<ServiceName, String>,
) -> Vec<RevisionChange> {
    if let Some(from) = content.restored_from {
        return vec![RevisionChange::Restored(from)];
    }
    let Some(current) = current else { return vec![RevisionChange::Created] };
    let (old, new) = (&current.spec.services, &content.spec.services);
    let if_any = |names: Vec<&ServiceName>| {
        (!names.is_empty()).then(|| Vec::from_iter(names.into_iter().cloned()))
    };
    let added = new.keys().filter(|name| !old.contains_key(*name));
    let removed = old.keys().filter(|name| !new.contains_key(*name));
    let both = || new.keys().filter(|name| old.contains_key(*name));
    let is_replaced = |name: &&ServiceName| current.hashes.get(*name) != hashes.get(*name);
    let is_adjusted = |name: &&ServiceName| !is_replaced(name) && old.get(*name) != new.get(*name);
    let changes = [
        if_any(added.collect()).map(RevisionChange::Added),
        if_any(both().filter(is_replaced).collect()).map(RevisionChange::Replaced),
        if_any(both().filter(is_adjusted).collect()).map(RevisionChange::Adjusted),
        if_any(removed.collect()).map(RevisionChange::Removed),
        maintenance_change(&current.spec, &content.spec),
    ];
    changes.into_iter().flatten().collect()
}

fn maintenance_change(old: &DeploymentSpec, new: &DeploymentSpec) -> Option<RevisionChange> {
    let has_maintenance =
        |spec: &DeploymentSpec| spec.routes.iter().any(RouteSpec::is_in_maintenance);
    match (has_maintenance(old), has_maintenance(new)) {
        (false, true) => Some(RevisionChange::MaintenanceBegun),
        (true, false) => Some(RevisionChange::MaintenanceEnded),
        _ => None,
    }
}
