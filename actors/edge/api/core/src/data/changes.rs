//! The list of what an apply, a rollback, a scaling or a restart takes from data or its protection.

use super::{emptied_uploads, former_homes, layouts, left_nodes, lost_paths, protection};
use crate::decision::Findings;
use crate::facts::{Facts, Undecided};
use crate::request::{Options, Request, Requester};
use crate::warning_kind::WarningKind;
use crate::{Compiled, images};
use jaco_endpoints::view::Warning;
use jaco_model::command::{ApplyDeployment, Command, Rollback};
use jaco_model::data::path_changes;
use jaco_model::entity::{Documents, Origin, RevisionRecord};
use jaco_model::spec::{DeploymentSpec, ServiceMode};
use jaco_model::{DeploymentName, ServiceName};
use jaco_reports::renamed_group_warnings;
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Lists what `command` takes from the data of the current revision, or from its protection.
pub(crate) fn list_changes(
    request: &Request,
    facts: &Facts,
    command: &ApplyDeployment,
    findings: &mut Findings,
) -> Result<(), Undecided> {
    let settled = ApplyDeployment { discard_writes: true, ..command.clone() };
    compare_revisions(request, facts, command, Command::Apply(Box::new(settled)), findings)
}

/// Lists the same for a rollback, as for an apply of the `restored` revision without flags.
pub(crate) fn list_rollback_changes(
    facts: &Facts,
    rollback: &Rollback,
    restored: &RevisionRecord,
    findings: &mut Findings,
) -> Result<(), Undecided> {
    let spec = DeploymentSpec::clone(&restored.spec);
    let request = Request {
        requester: Requester::local(),
        compiled: Compiled::new(spec.clone(), Documents::default()),
        project: Arc::default(),
        options: Options::default(),
    };
    let apply = ApplyDeployment {
        spec,
        documents: Documents::default(),
        images: restored.images.clone(),
        expected_revision: None,
        origin: Origin::default(),
        privileged: BTreeMap::new(),
        discard_writes: false,
        restores: Vec::new(),
        followed: None,
    };
    compare_revisions(&request, facts, &apply, Command::Rollback(rollback.clone()), findings)
}

/// Returns the changes to data that follow from these numbers of replicas.
pub fn scale_warnings(
    facts: &Facts,
    deployment: &DeploymentName,
    services: BTreeMap<ServiceName, u32>,
) -> Vec<Warning> {
    let state = &*facts.state;
    let command = Command::Scale { deployment: deployment.clone(), services };
    let mut findings = Findings::default();
    if let Ok((after, _)) = facts.try_command(&Requester::local(), command.clone())
        && let Some(old) = scaled_spec(state, deployment)
        && let Some(new) = scaled_spec(&after, deployment)
    {
        let is_start_meant = false;
        let listed = former_homes::check(facts, deployment, command, &mut findings);
        left_nodes::check(state, &old, &new, is_start_meant, &listed, &mut findings);
    }
    findings.finish().0
}

/// Returns the changes to data that follow from the command `restart`.
pub fn restart_warnings(
    facts: &Facts,
    deployment: &DeploymentName,
    restart: Command,
) -> Vec<Warning> {
    let mut findings = Findings::default();
    former_homes::check(facts, deployment, restart, &mut findings);
    findings.finish().0
}

/// Returns the current spec with the numbers of `jaco scale`.
fn scaled_spec(state: &State, name: &DeploymentName) -> Option<DeploymentSpec> {
    let deployment = state.deployments.get(name)?;
    let mut spec = DeploymentSpec::clone(&state.current(name)?.spec);
    for service in spec.services.values_mut() {
        if let Some(replicas) = state.wanted_replicas(deployment, service) {
            service.mode = ServiceMode::Replicated { replicas };
        }
    }
    Some(spec)
}

/// Compares the current revision with that of `command`, which the state machine gets as `sent`.
fn compare_revisions(
    request: &Request,
    facts: &Facts,
    command: &ApplyDeployment,
    sent: Command,
    findings: &mut Findings,
) -> Result<(), Undecided> {
    let state = &*facts.state;
    let spec = &command.spec;
    findings.warn(WarningKind::LessProtection, renamed_group_warnings(state, spec));
    let Some(current) = state.current(&spec.name) else { return Ok(()) };
    let [before, after] = layouts::read_tables(request, facts, current, command, findings)?;
    // These flags say that a start on other data is meant. In an approval, they answer only the
    // refusal that was shown.
    let has_flag = request.project.has_new_volumes() || request.project.rebinds();
    let is_meant = has_flag && !request.options.is_unattended;
    for change in path_changes(&before, &after) {
        let (kind, warning) = lost_paths::describe(state, &spec.name, &change);
        if !is_meant || kind == WarningKind::DeletedData {
            findings.warn(kind, [warning]);
        }
    }
    let listed = if is_meant {
        BTreeSet::new()
    } else {
        former_homes::check(facts, &spec.name, sent, findings)
    };
    left_nodes::check(state, &current.spec, spec, is_meant, &listed, findings);
    let emptied = emptied_uploads::warnings(&current.spec, spec, &request.project);
    findings.warn(WarningKind::EmptyStart, emptied);
    findings.warn(WarningKind::LessProtection, protection::warnings(current, spec, facts.now));
    findings.warn(WarningKind::RolledBackImage, images::rolled_back(state, current, command));
    Ok(())
}
