//! Decides and previews a rollback.
//!
//! Only the state machine chooses the revision to restore, in `apply/deploy/rollback.rs`. The functions
//! learn its choice by applying the command to a copy of the state.

mod undo;

use crate::backups::forecast;
use crate::data;
use crate::decision::{Findings, Objections};
use crate::facts::{Facts, Undecided};
use crate::plan::{Scenario, simulate};
use crate::request::Requester;
use crate::visitors::{self, Stop, Work};
use crate::warning_kind::WarningKind;
use crate::work::overlaps;
use jaco_endpoints::view::{PreviewView, RollbackRequest, Warning};
use jaco_model::access::Rights;
use jaco_model::command::{Command, Reply, Rollback};
use jaco_model::entity::RevisionRecord;
use jaco_model::{DeploymentName, ErrorCode, Fault, Revision};
use jaco_queries::earlier_versions;
use jaco_reports::{rollback_route_warnings, rollback_warnings};
use jaco_state::{Candidate, State, WayBack};
use std::collections::BTreeSet;

/// The result of [`decide`], with fields like those of [`crate::Decision`].
#[derive(Clone, Debug)]
pub struct Decision {
    pub command: Rollback,
    pub warnings: Vec<Warning>,
    pub objections: Objections,
}

/// Decides a rollback.
///
/// A command that the state machine rejects here is returned all the same, because this state may
/// be behind the leader's. A caller who may only read gets the decision for one who may deploy,
/// but causes no request to a backup target.
pub fn decide(
    requester: &Requester,
    deployment: &DeploymentName,
    request: &RollbackRequest,
    facts: &Facts,
) -> Result<Decision, Undecided> {
    let state = &*facts.state;
    let mut command = plain_command(deployment, request);
    let mut way_back = None;
    if request.restore_data {
        if let Some(decision) = undo::repetition(state, &command) {
            return Ok(decision);
        }
        if state.has_change_to_undo(deployment, command.to) {
            let way = state.way_back(deployment, command.to)?;
            command.to = Some(way.to);
            way_back = Some(way);
        }
    }
    let trial = facts.try_command(&Requester::local(), Command::Rollback(command.clone()));
    let mut decision =
        Decision { command, warnings: Vec::new(), objections: Objections::default() };
    let after = match trial {
        Ok((after, _)) => after,
        // The leader might accept the command, and take the code back without the data.
        Err(fault) if request.restore_data => return Err(fault.into()),
        Err(_) => return Ok(decision),
    };
    let (Some(current), Some(restored)) = (state.current(deployment), after.current(deployment))
    else {
        return Ok(decision);
    };

    let rebinds = false;
    data::check_project_node(state, &restored.spec, rebinds)?;
    if !request.drop_guards {
        let guard_warnings =
            jaco_queries::rollback_guard_warnings(state, &current.spec, &restored.spec);
        decision.objections.extend(jaco_queries::check_guards_kept(&guard_warnings).err());
    }
    decision.warnings.extend(earlier_version_warnings(&after, deployment));
    let is_visible = |name: &DeploymentName| requester.rights.reads(name);
    decision.warnings.extend(if way_back.is_some() {
        rollback_route_warnings(&after, deployment, &is_visible)
    } else {
        rollback_warnings(&after, deployment, &is_visible)
    });
    let mut findings = Findings::default();
    if requester.rights.deploys(deployment) {
        check_privileges(state, &requester.rights, restored)?;
        findings.warn(WarningKind::LessProtection, forecast::of_revision(facts, &restored.spec)?);
    }
    let command = &mut decision.command;
    if let Some(way) = &way_back {
        data::list_undo_changes(facts, command, restored, &mut findings)?;
        add_undo(requester, facts, way, command)?;
        undo::check_images(facts, current, restored, way, &mut findings)?;
        undo::ask(request, state, current, restored, way, &mut findings)?;
    } else {
        let overlap = overlaps::rollback_notice(state, &after, &restored.spec);
        findings.warn(WarningKind::Overlap, overlap);
        command.restore_data =
            data::list_rollback_changes(request, facts, command, restored, &mut findings)?;
        if command.restore_data.is_some() {
            // The data was chosen for this revision.
            command.to = restored.restored_from;
        }
    }
    let (warnings, objections) = findings.finish();
    decision.warnings.extend(warnings);
    decision.objections.extend(objections.to_vec());
    Ok(decision)
}

fn plain_command(deployment: &DeploymentName, request: &RollbackRequest) -> Rollback {
    Rollback {
        deployment: deployment.clone(),
        to: request.to.map(Revision),
        cause: None,
        discard_writes: request.discard_writes,
        expected_revision: request.expect_revision.map(Revision),
        restore_data: None,
        undo: None,
    }
}

/// Gives a command its data, and tries it, so that no refusal follows the user's answer.
fn add_undo(
    requester: &Requester,
    facts: &Facts,
    way: &WayBack,
    command: &mut Rollback,
) -> Result<(), Fault> {
    let name = &command.deployment;
    let current = facts.state.current(name).map(|record| record.number);
    let sender = trial_sender(requester, name);
    command.expected_revision = command.expected_revision.or(current);
    command.undo = Some(Box::new(way.choice()));
    facts.try_command(&sender, Command::Rollback(command.clone())).map(drop)
}

/// Returns the sender of a trial command. A caller that may only read still gets a preview.
fn trial_sender(requester: &Requester, name: &DeploymentName) -> Requester {
    if requester.rights.deploys(name) { requester.clone() } else { Requester::local() }
}

/// Returns the revision that `decision` restores, and its effect.
///
/// # Errors
/// Returns the fault with which the state machine would reject the command.
pub fn plan(
    requester: &Requester,
    decision: &Decision,
    facts: &Facts,
) -> Result<(RevisionRecord, PreviewView), Fault> {
    let state = &*facts.state;
    let deployment = &decision.command.deployment;
    // The plan is that of the revision, which begins after the data has returned.
    let mut rollback = Rollback { restore_data: None, ..decision.command.clone() };
    let undo = rollback.undo.take();
    if undo.as_ref().is_some_and(|choice| choice.sources.is_empty()) {
        // It is done already.
        rollback.to = state.current(deployment).map(|record| record.number);
    }
    let command = Command::Rollback(rollback);
    let sender = trial_sender(requester, deployment);
    let (after, reply) = facts.try_command(&sender, command.clone())?;
    let Reply::Revised { restored: Some(number), .. } = reply else { return Err(no_revision()) };
    let record = state.revision(deployment, number).ok_or_else(no_revision)?;
    // Its secrets may have been rotated since.
    let spec = after.current(deployment).ok_or_else(no_revision)?.spec.clone();
    let restored = RevisionRecord { spec, ..RevisionRecord::clone(record) };

    let scenario = Scenario { cancellation: facts.cancellation.clone(), ..Scenario::default() };
    let mut plan = simulate(state, &restored.spec, &[command], &scenario)?;
    // Only an apply starts stopped services.
    plan.started.clear();
    plan.warnings.extend(decision.warnings.iter().cloned());
    let mut objections = decision.objections.to_vec();
    if undo.is_some() {
        let services = &restored.spec.services;
        let is_job =
            |name: &str| services.get(name).is_some_and(|own| restored.spec.job(own).is_some());
        plan.changes.retain(|change| !is_job(&change.service));
        // A preview pulls no image, so it cannot tell that none can be had.
        plan.warnings
            .extend(objections.extract_if(.., |own| own.code == ErrorCode::ImagePullFailed));
    }
    let mut stops = Stop::of_plan(state, &plan, None);
    if let Some(data) = &decision.command.restore_data {
        stops.extend(Stop::of_data(state, deployment, &data.service, Work::Unknown));
    }
    let visitors = visitors::forecast(state, &restored.spec, &stops);
    let mut preview = PreviewView { plan, objections, visitors, ..PreviewView::default() };
    preview.project_data = crate::plan::project_data(state, &restored.spec);
    if undo.is_some_and(|choice| !choice.sources.is_empty()) {
        let way = state.way_back(deployment, decision.command.to)?;
        undo::add_to_preview(state, &way, &restored.spec, &mut preview);
    }
    Ok((restored, preview))
}

/// Warns of each external secret and config that the current revision has taken back to an earlier
/// version.
pub fn earlier_version_warnings(state: &State, deployment: &DeploymentName) -> Vec<Warning> {
    let Some(current) = state.current(deployment) else { return Vec::new() };
    let hint =
        "the next apply mounts the newest; `rotate --revoke` keeps earlier versions from returning";
    let warning = |version: String| {
        Fault::new(ErrorCode::ValidationFailed, format!("the rollback restores {version}"))
            .with("reason", "earlier_version")
            .with("hint", hint)
    };
    earlier_versions(state, current).into_iter().map(warning).collect()
}

/// Checks the privileged right, because the trial of the command has all rights.
fn check_privileges(
    state: &State,
    rights: &Rights,
    restored: &RevisionRecord,
) -> Result<(), Fault> {
    if rights.privileged {
        return Ok(());
    }
    state.check_unprivileged(Candidate {
        spec: &restored.spec,
        images: Some(&restored.images),
        privileged_volumes: &BTreeSet::new(),
    })
}

fn no_revision() -> Fault {
    Fault::new(ErrorCode::Internal, "the state machine has named no revision to restore")
}
