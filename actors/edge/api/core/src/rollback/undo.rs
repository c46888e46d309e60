//! The steps that only a rollback of code and data has: its repetition, the images that it needs, and
//! its question. [`State::way_back`] chooses the data.
//!
//! Tested by `tests/previews/undo.rs`.

use super::Decision;
use crate::backups::local_views::omission_views;
use crate::decision::{Findings, Objections};
use crate::facts::{ConfigQuery, Facts, LayoutQuery, Need, Pull, Undecided};
use crate::visitors::{self, Stop, Work};
use jaco_endpoints::view::{
    OmissionView, PlanView, PlannedUndo, PreviewView, ReplacementOrder, ReplicaAction,
    ReturningData, RollbackRequest, VisitorsView,
};
use jaco_model::command::Rollback;
use jaco_model::entity::{Instance, PartKind, RevisionRecord};
use jaco_model::local_backup::LOCAL_TARGET;
use jaco_model::spec::DeploymentSpec;
use jaco_model::undo::{UndoChoice, UndoSource};
use jaco_model::{DeploymentName, ErrorCode, Fault, Revision, ServiceName, prose};
use jaco_state::{ReturningPart, State, WayBack, host_of};
use std::collections::BTreeSet;

/// Returns the decision for a command whose work is in progress or done. It asks nothing, because it
/// replaces no further data.
pub(super) fn repetition(state: &State, asked: &Rollback) -> Option<Decision> {
    let name = &asked.deployment;
    let objections = Objections::default();
    if let Some(first) = state.unswitched_undo(name).first() {
        let pending = first.tied_revision()?.pending_rollback()?;
        let is_same = asked.to.is_none() || asked.to == pending.to;
        let command = pending.clone();
        return is_same.then_some(Decision { command, warnings: Vec::new(), objections });
    }
    let to = asked.to.or_else(|| target_of_switched_undo(state, name));
    let to = to.filter(|to| state.has_returned_to(name, *to))?;
    let current = state.current(name)?.number;
    let message = format!(
        "revision {current} has taken code and data back to revision {to} already, so nothing changes"
    );
    let notice = Fault::new(ErrorCode::AlreadyExists, message).marked_as_notice();
    // Should this state be outdated, the state machine finds that no data matches an empty choice.
    let undo = Some(Box::new(UndoChoice { newest_change: current, sources: Vec::new() }));
    Some(Decision {
        command: Rollback { to: Some(to), undo, ..asked.clone() },
        warnings: vec![notice],
        objections,
    })
}

/// Returns the target of the undo that has made the current revision, until its operations have ended.
/// A command without `--to` repeats that undo for so long, and does not reverse it.
fn target_of_switched_undo(state: &State, name: &DeploymentName) -> Option<Revision> {
    if !state.open_operations().any(|open| open.group.deployment == *name && open.is_undo()) {
        return None;
    }
    state.current(name)?.restored_from
}

/// Objects to each image of `restored` that no node has or can pull. The services would stay down.
/// A build that is gone refuses the command.
pub(super) fn check_images(
    facts: &Facts,
    current: &RevisionRecord,
    restored: &RevisionRecord,
    way: &WayBack,
    findings: &mut Findings,
) -> Result<(), Undecided> {
    let mut queries = Vec::new();
    for service in restored.spec.services.values() {
        let Some(pin) = restored.images.get(&service.name) else { continue };
        let is_in_use = current.images.get(&service.name) == Some(pin);
        let query = LayoutQuery { image: ConfigQuery::of(service, pin), pull: Pull::Required };
        // No job runs again.
        if !is_in_use && restored.spec.job(service).is_none() && !queries.contains(&query) {
            queries.push(query);
        }
    }
    let answers = facts.layouts.get_all(&queries, Need::Layouts)?;
    for (query, answer) in queries.iter().zip(answers) {
        let Err(cause) = answer else { continue };
        let pin = &query.image.pin;
        let data_step = data_step(&restored.spec.name, way);
        let has_source = !pin.local || facts.state.images.contains_key(&pin.digest);
        // No pull can change this, so a preview is refused too.
        if !has_source && cause.code == ErrorCode::ImagePullFailed {
            let reason = "it is in no registry, and no reachable node has it; \
                          `docker image prune --all` removes such images";
            let hint = format!(
                "check out the source of revision {}, and deploy it with `jaco apply --build`; \
                 after that, {data_step}",
                way.to
            );
            return Err(missing_image(&pin.reference, reason).with("hint", hint).into());
        }
        let hint = format!("make the image available again; without the code, {data_step}");
        findings.objections.push(missing_image(&pin.reference, &cause.message).with("hint", hint));
    }
    Ok(())
}

fn missing_image(reference: &str, reason: &str) -> Fault {
    let message = format!("the earlier image of {reference} is not at hand: {reason}");
    Fault::new(ErrorCode::ImagePullFailed, message).with_image(reference)
}

/// Words the commands that bring back the data of an undo, and no code.
fn data_step(name: &DeploymentName, way: &WayBack) -> String {
    let command = |(_, source): (_, UndoSource)| match source {
        UndoSource::Backup(id) => {
            format!(
                "`jaco volume restore {name}/ --skip-jobs --target {LOCAL_TARGET} --at {id:.8}`"
            )
        }
        UndoSource::Copies(_) => {
            "`jaco promote` of the retired copies in `jaco volume ls`".to_owned()
        }
    };
    let commands = BTreeSet::from_iter(way.choice().sources.into_iter().map(command));
    format!("take the data back with {}", prose::list(commands))
}

/// Asks the question, or checks that the answer was given to the same data.
pub(super) fn ask(
    request: &RollbackRequest,
    state: &State,
    current: &RevisionRecord,
    restored: &RevisionRecord,
    way: &WayBack,
    findings: &mut Findings,
) -> Result<(), Fault> {
    let name = &current.spec.name;
    // These decide the instant of each part.
    let choice = format!("{}-{}-{}", current.number, way.newest_change, way.to);
    if request.data_choice.as_ref().is_some_and(|answered| *answered != choice) {
        let message =
            format!("\"{name}\" has changed since the question, so other data would return");
        let fault = Fault::new(ErrorCode::RevisionConflict, message).with_deployment(name);
        return Err(fault.with("hint", "nothing was changed; run the command again"));
    }
    if !request.accept_switch {
        let message = question(name, way.to, &view(state, way, &restored.spec));
        let views = effect_on_visitors(state, way, &restored.spec);
        let question = visitors::added_to(Fault::new(ErrorCode::Usage, message), &views);
        findings.objections.push(question.with_data_choice(choice).asking_to_accept_switch());
    }
    Ok(())
}

fn question(name: &DeploymentName, to: Revision, undo: &PlannedUndo) -> String {
    let mut lines = vec![format!("{name} returns to revision {to}, with this data:")];
    for ReturningData { name, host, time } in &undo.data {
        lines.push(format!("  {name} on {host}, as of {time}"));
    }
    for OmissionView { services, reason, .. } in &undo.staying {
        lines.push(format!("  other data of {} stays as it is: {reason}", prose::list(services)));
    }
    for secret in &undo.rotated_secrets {
        lines.push(format!(
            "The secret {secret} was rotated since and keeps its value, so a password in this data \
             may not match it."
        ));
    }
    lines.push(format!(
        "This stops {} for the switch, and runs no job again. Later writes stay in retired copies for \
         seven days",
        prose::list(&undo.stopped)
    ));
    lines.join("\n")
}

/// Adds the data and the stopped services to a plan, whose question then need not list them.
pub(super) fn add_to_preview(
    state: &State,
    way: &WayBack,
    restored: &DeploymentSpec,
    preview: &mut PreviewView,
) {
    preview.undo = Some(view(state, way, restored));
    add_stops(state, way, &mut preview.plan);
    preview.visitors = effect_on_visitors(state, way, restored);
    for question in preview.objections.iter_mut().filter(|own| own.data_choice().is_some()) {
        question.message = format!("the data of {} returns with the code", restored.name);
    }
}

/// Shows the replicas that stop for the switch. The plan comes from a rollback of the code alone.
fn add_stops(state: &State, way: &WayBack, plan: &mut PlanView) {
    for change in &mut plan.changes {
        let stops = way.locked_services.contains(&ServiceName::new(&change.service))
            && state.instances_of(&change.replica.as_str().into()).next().is_some();
        if !stops || matches!(change.action, ReplicaAction::Create | ReplicaAction::Remove) {
            continue;
        }
        if change.action == ReplicaAction::Keep {
            change.action = ReplicaAction::Recreate;
            change.reasons = vec!["data".to_owned()];
        }
        change.order = Some(ReplacementOrder::StopFirst);
        change.expected_downtime_seconds = None;
        plan.expected_downtime_seconds = None;
    }
}

fn effect_on_visitors(
    state: &State,
    way: &WayBack,
    restored: &DeploymentSpec,
) -> Vec<VisitorsView> {
    let is_locked = |instance: &Instance| way.locked_services.contains(&instance.service);
    let stop = Stop::of_instances(state, &restored.name, Work::Unknown, is_locked);
    visitors::forecast(state, restored, &[stop])
}

/// Describes the data that returns with the `restored` spec.
fn view(state: &State, way: &WayBack, restored: &DeploymentSpec) -> PlannedUndo {
    let mut data = Vec::new();
    for returning in &way.groups {
        data.extend(returning.parts.iter().map(|part| ReturningData {
            name: describe(part),
            host: host_of(state, &returning.node),
            time: returning.time.to_string(),
        }));
    }
    PlannedUndo {
        data,
        staying: omission_views(&way.staying),
        stopped: way.locked_services.iter().map(ToString::to_string).collect(),
        rotated_secrets: Vec::from_iter(way.rotated_secrets(state, restored)),
    }
}

fn describe(ReturningPart { saved, source, .. }: &ReturningPart) -> String {
    match (&saved.kind, source.directory()) {
        (PartKind::Volume(key), _) => format!("volume {key}"),
        (_, Some(path)) => path.to_owned(),
        (_, None) => format!("{} of {}", saved.target, saved.service),
    }
}
