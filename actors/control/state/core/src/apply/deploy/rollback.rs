//! The `rollback` command, and the automatic rollback of a failed rollout.

use super::revisions::{self, RevisionContent, create_revision, kept_revisions};
use super::{check_privileges, conflicts, expect_revision, restart, schedule};
use crate::State;
use crate::apply::data::{self, data_placement, tied_revisions, undo, upgrades};
use crate::apply::traffic::shared_networks;
use crate::apply::{Tx, follow, jobs};
use jaco_model::command::{Reply, Rollback};
use jaco_model::entity::{AuditType, Deployment, RevisionRecord, RevisionStatus};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{ErrorCode, Fault, Revision, level};
use std::sync::Arc;

pub(in crate::apply) fn roll_back(tx: &mut Tx<'_>, rollback: &Rollback) -> Result<Reply, Fault> {
    let name = &rollback.deployment;
    if let Some(reply) = undo::repetition(tx.state, rollback) {
        return Ok(reply);
    }
    if rollback.cause.is_some() {
        // It is not refused during an upgrade or an undo, which fails instead.
        tx.live_deployment(name)?;
        if rollback.to < tx.state.oldest_revision_for_data(name) {
            return Err(schedule::stale(format!("the data of \"{name}\" has another version")));
        }
    } else if let Some(open) = tx.state.operation_before_revision(name) {
        return Err(tied_revisions::refusal(tx.state, open));
    }
    if let Some(shown) = &rollback.undo {
        return tx.atomically(|tx| undo::start(tx, rollback, shown));
    }
    match &rollback.restore_data {
        Some(restored) => tx.atomically(|tx| upgrades::start_way_back(tx, rollback, restored)),
        None => restore_revision(tx, rollback),
    }
}

/// Makes the revision of a rollback.
pub(in crate::apply) fn restore_revision(
    tx: &mut Tx<'_>,
    rollback: &Rollback,
) -> Result<Reply, Fault> {
    let name = &rollback.deployment;
    let deployment = tx.live_deployment(name)?;
    expect_revision(name, Some(&deployment), rollback.expected_revision)?;
    let target = rollback_target(tx, &deployment, rollback.to)?;
    let failed = deployment.revision;
    if target.number == failed {
        let previous = deployment.previous;
        let restored = Some(failed);
        return Ok(Reply::Revised { revision: failed, previous, changed: false, restored });
    }
    let target =
        RevisionRecord { spec: tx.state.with_rotated_secrets(&target), ..(*target).clone() };
    tx.state.check_restored_reach(tx.rights(), &target)?;
    // An automatic rollback has no token, and so has the right.
    check_privileges(tx, &target.spec, &target.images)?;
    // Another deployment may have taken a name or port since the target revision was current.
    // Apply's checks of hosts and volumes are not repeated. They ask for an edit of the manifest.
    // A stored revision cannot be edited, so they would block the recovery from a failed rollout.
    conflicts::check(tx.state, &target.spec)?;
    shared_networks::check(tx.state, &target.spec)?;
    // Nothing blocks the recovery from a failed rollout. The files that it wrote stay recorded.
    let spec = if rollback.cause.is_none() {
        data_placement::check_rollback(tx.state, &target)?;
        data::project_members::check_one_node(tx.state, &target.spec)?;
        data::written_file::replace(tx, &target.spec, rollback.discard_writes)?;
        target.spec.clone()
    } else {
        let placed = data_placement::keep_with_data(tx.state, &target);
        keep_access_rules(tx.state, data::project_members::keep_on_one_node(tx.state, placed))
    };
    // Only an automatic rollback has a cause.
    let replaced = match rollback.cause {
        Some(_) => RevisionStatus::RolledBack,
        None => RevisionStatus::Superseded,
    };
    let revision = create_revision(
        tx,
        RevisionContent {
            spec,
            documents: target.documents.clone(),
            images: target.images.clone(),
            origin: None,
            restored_from: Some(target.number),
            replaced,
        },
    );
    revisions::reject_images(tx.state, name, rollback.cause.as_ref());
    restart::replace_timed_out(tx, &target.spec);
    if rollback.undo.is_some() {
        jobs::skip_all(tx, name);
    } else {
        jobs::request_for_rollback(tx, name);
    }
    follow::image_follow::note_rollback(tx, name, rollback.cause.as_ref());
    record_rollback(tx, rollback, failed, target.number, revision);
    let restored = Some(target.number);
    Ok(Reply::Revised { revision, previous: Some(failed), changed: true, restored })
}

/// Audits the rollback from `failed` to `restored`, which has made `revision`, and tells a follow of it.
fn record_rollback(
    tx: &mut Tx<'_>,
    rollback: &Rollback,
    failed: Revision,
    restored: Revision,
    revision: Revision,
) {
    let name = &rollback.deployment;
    let mut facts = vec![
        ("deployment", name.to_string()),
        ("revision", revision.to_string()),
        ("restored", restored.to_string()),
    ];
    if rollback.undo.is_some() {
        facts.push(("restore_data", "true".to_owned()));
    }
    match &rollback.cause {
        None => {
            follow::hold(tx, name, &format!("rolled back to revision {restored}"));
            tx.audit(AuditType::Rollback, &facts);
        }
        Some(cause) => {
            follow::note_rollback(tx, name, failed, cause);
            facts.push(("failed_revision", failed.to_string()));
            facts.push(("code", cause.code.to_string()));
            tx.audit(AuditType::RolloutRolledBack, &facts);
        }
    }
}

/// Restricts the spec of an automatic rollback by the access rules of the failed revision. A person
/// who rolls back is asked about them instead.
fn keep_access_rules(state: &State, restored: Arc<DeploymentSpec>) -> Arc<DeploymentSpec> {
    match state.current(&restored.name) {
        Some(failed) if state.feature_level() >= level::STRICT_ROLLBACKS => {
            Arc::new(state.with_stricter_access(&restored, &failed.spec))
        }
        Some(_) | None => restored,
    }
}

/// Returns the requested revision, or else the one that `State::revision_before` finds.
fn rollback_target(
    tx: &Tx<'_>,
    deployment: &Deployment,
    to: Option<Revision>,
) -> Result<Arc<RevisionRecord>, Fault> {
    let name = &deployment.name;
    let Some(number) = to.or_else(|| Some(tx.state.revision_before(name)?.number)) else {
        let message = format!("deployment \"{name}\" has no earlier revision");
        return Err(
            Fault::new(ErrorCode::NoPreviousRevision, message).with_deployment(name.as_str())
        );
    };
    tx.state.revision(name, number).cloned().ok_or_else(|| {
        let kept: Vec<String> = kept_revisions(tx.state, name).map(|n| n.to_string()).collect();
        let kept = kept.join(", ");
        let message = format!("revision {number} of \"{name}\" is not kept; kept are {kept}");
        Fault::new(ErrorCode::RevisionNotFound, message).with("revision", number).with("kept", kept)
    })
}
