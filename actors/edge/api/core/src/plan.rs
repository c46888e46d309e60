//! [`plan`]: shows a decision, by running the state machine and the scheduler on a copy of the state.

use crate::decision::Decision;
use crate::visitors::{self, Stop};
use crate::{backups, files, move_hints, planned_entry};
use jaco_endpoints::view::{
    ChangeView, FailoverMode, PlanView, PlannedProjectData, PreviewView, ReplicaAction,
};
use jaco_model::command::{Command, RestartTarget};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{DeploymentName, Fault, NodeName, ServiceName};
use jaco_scheduler::{Cancellation, preview_commands};
use jaco_state::State;
use std::collections::BTreeSet;

/// The assumptions of a plan beyond the apply itself.
#[derive(Clone, Debug, Default)]
pub struct Scenario {
    /// Nodes to treat as down.
    pub without_nodes: BTreeSet<NodeName>,
    /// The caller then restarts each service of which the apply has kept a container.
    pub force_recreate: bool,
    pub cancellation: Cancellation,
}

/// Returns the effect of `decision`, once its objections are settled.
///
/// # Errors
/// Returns the fault with which the state machine would reject the command.
pub fn plan(state: &State, decision: &Decision, scenario: &Scenario) -> Result<PreviewView, Fault> {
    let spec = &decision.command.spec;
    let mut commands = vec![decision.settled_command()];
    let mut plan = simulate(state, spec, &commands, scenario)?;
    if scenario.force_recreate {
        commands.extend(restarts_of_kept_services(&spec.name, &plan));
        plan = simulate(state, spec, &commands, scenario)?;
    }
    add_waits(&mut plan, &decision.waiting);
    plan.warnings.extend(decision.warnings.iter().cloned());
    plan.warnings.extend(decision.pins.availability_warnings(state, spec));
    plan.warnings.extend(backups::renamed_volume_warnings(state, spec));
    let entry = planned_entry::without(state, &scenario.without_nodes);
    let objections = decision.objections.to_vec();
    let project_data = project_data(state, spec);
    let visitors = if !scenario.without_nodes.is_empty() {
        // The loss of a node is no planned stop, and has a verdict of its own.
        Vec::new()
    } else if decision.command.upgrade.is_some() {
        decision.upgrade_visitors.clone()
    } else {
        visitors::forecast(state, spec, &Stop::of_plan(state, &plan, None))
    };
    Ok(PreviewView { plan, objections, entry, project_data, visitors, ..PreviewView::default() })
}

/// Describes the project's data group of `spec`, if it has the keys for one.
pub(crate) fn project_data(state: &State, spec: &DeploymentSpec) -> Option<PlannedProjectData> {
    let keys = spec.project_data.as_ref()?;
    let members = state.project_members_of(spec);
    let mut services = Vec::from_iter(members.iter().map(|member| member.name.to_string()));
    services.sort();
    Some(PlannedProjectData {
        services,
        standby: keys.standby.as_ref().map(|standby| FailoverMode::from(standby.failover)),
        backup_target: keys.backup.as_ref().map(|backup| backup.to.clone()),
    })
}

/// Returns the changes that follow from `commands`, which make `spec` the current one.
pub(crate) fn simulate(
    state: &State,
    spec: &DeploymentSpec,
    commands: &[Command],
    scenario: &Scenario,
) -> Result<PlanView, Fault> {
    let Scenario { without_nodes, force_recreate, cancellation } = scenario;
    let mut plan = preview_commands(state, &spec.name, commands, without_nodes, cancellation)?;
    if plan.to_revision == plan.from_revision && without_nodes.is_empty() && !force_recreate {
        omit_unrelated_moves(state, &spec.name, &mut plan, cancellation)?;
    }
    let current = state.current(&spec.name).map(|record| &*record.spec);
    plan.routes = jaco_queries::route_changes(current, spec);
    plan.uploads = files::changed_uploads(current, spec);
    plan.without_backup = backups::services_without_backup(state, spec);
    move_hints::add(state, spec, without_nodes, &mut plan);
    Ok(plan)
}

/// Shows a replica as kept if the scheduler moves it without any command too, as off a node that is
/// down or drained.
fn omit_unrelated_moves(
    state: &State,
    name: &DeploymentName,
    plan: &mut PlanView,
    cancellation: &Cancellation,
) -> Result<(), Fault> {
    if !plan.changes.iter().any(is_move) {
        return Ok(());
    }
    let unprompted = preview_commands(state, name, &[], &BTreeSet::new(), cancellation)?.changes;
    let moved: BTreeSet<&str> =
        unprompted.iter().filter(|change| is_move(change)).map(|change| &*change.replica).collect();
    for change in &mut plan.changes {
        if is_move(change) && moved.contains(change.replica.as_str()) {
            *change = kept(change);
        }
    }
    plan.changes
        .sort_by_key(|change| (change.step, change.service.clone(), change.replica.clone()));
    if plan.changes.iter().all(|change| change.expected_downtime_seconds.is_some()) {
        plan.expected_downtime_seconds = Some(0.0);
    }
    Ok(())
}

fn is_move(change: &ChangeView) -> bool {
    change.action == ReplicaAction::Move
}

fn is_kept(change: &ChangeView) -> bool {
    change.action == ReplicaAction::Keep
}

fn kept(change: &ChangeView) -> ChangeView {
    ChangeView {
        action: ReplicaAction::Keep,
        to_host: None,
        order: None,
        step: 0,
        reasons: Vec::new(),
        expected_downtime_seconds: Some(0.0),
        ..change.clone()
    }
}

fn restarts_of_kept_services(name: &DeploymentName, plan: &PlanView) -> Vec<Command> {
    let kept = plan.changes.iter().filter(|change| is_kept(change));
    let services: BTreeSet<&str> = kept.map(|change| change.service.as_str()).collect();
    let restart = |service: &str| Command::Restart {
        target: RestartTarget::Service { deployment: name.clone(), service: service.into() },
        in_place: false,
    };
    services.into_iter().map(restart).collect()
}

/// Counts the wait for another container as downtime of unknown length.
fn add_waits(plan: &mut PlanView, waiting: &BTreeSet<ServiceName>) {
    for change in &mut plan.changes {
        if !is_kept(change) && waiting.contains(&ServiceName::new(&change.service)) {
            change.expected_downtime_seconds = None;
            plan.expected_downtime_seconds = None;
        }
    }
}
