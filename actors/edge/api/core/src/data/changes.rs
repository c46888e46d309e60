//! The list of what an apply, a rollback, a scaling or a restart takes from data or its protection.

use super::major_versions::{self, Finding, settled_mounts};
use super::{
    append_only, data_upgrade, emptied_uploads, former_homes, layouts, left_nodes, lost_paths,
    protection, way_back,
};
use crate::decision::{Findings, settled};
use crate::facts::{Facts, Pull, Undecided};
use crate::images;
use crate::request::{Request, Requester};
use crate::warning_kind::WarningKind;
use jaco_endpoints::view::{ProjectFiles, RollbackRequest, Warning};
use jaco_model::command::{ApplyDeployment, Command, Rollback};
use jaco_model::data::path_changes;
use jaco_model::entity::{DataUpgrade, ImagePin, RestoredData, RevisionRecord};
use jaco_model::spec::{DeploymentSpec, ServiceMode};
use jaco_model::{DeploymentName, ServiceName};
use jaco_reports::renamed_group_warnings;
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The revision that an apply or a rollback would make the current one.
pub(super) struct NextRevision<'a> {
    pub(super) spec: &'a DeploymentSpec,
    pub(super) images: &'a BTreeMap<ServiceName, ImagePin>,
    pub(super) pull: Pull,
    project: &'a ProjectFiles,
    /// The user has asked for a start on other data.
    is_start_meant: bool,
    /// Its data returns with it.
    is_undo: bool,
    command: Command,
}

impl<'a> NextRevision<'a> {
    fn of_rollback(
        rollback: &Rollback,
        restored: &'a RevisionRecord,
        project: &'a ProjectFiles,
        pull: Pull,
    ) -> NextRevision<'a> {
        NextRevision {
            spec: &restored.spec,
            images: &restored.images,
            pull,
            project,
            is_start_meant: false,
            is_undo: false,
            command: Command::Rollback(rollback.clone()),
        }
    }
}

/// Lists what `apply` takes from the data of the current revision, or from its protection. Returns the
/// upgrade that it must begin with.
pub(crate) fn list_changes(
    request: &Request,
    facts: &Facts,
    apply: &ApplyDeployment,
    findings: &mut Findings,
) -> Result<Option<DataUpgrade>, Undecided> {
    let options = &request.options;
    let is_unattended = options.is_unattended;
    let has_flag = request.project.has_new_volumes() || request.project.rebinds();
    let next = NextRevision {
        spec: &apply.spec,
        images: &apply.images,
        pull: if is_unattended || options.upgrade_data { Pull::Required } else { Pull::Brief },
        project: &request.project,
        // In an approval, the flags answer only the refusal that was shown.
        is_start_meant: has_flag && !is_unattended,
        is_undo: false,
        command: settled(apply),
    };
    let found = major_versions::compare(facts, &next)?;
    let (upgrade, handled) = data_upgrade::decide(options, facts, &apply.spec, &found, findings)?;
    compare_revisions(facts, next, &settled_mounts(&found, &handled), findings)?;
    Ok(upgrade)
}

/// Lists the same for a rollback to the revision `restored`. Returns the data that it takes back.
pub(crate) fn list_rollback_changes(
    request: &RollbackRequest,
    facts: &Facts,
    rollback: &Rollback,
    restored: &RevisionRecord,
    findings: &mut Findings,
) -> Result<Option<RestoredData>, Undecided> {
    let revision = restored.restored_from.unwrap_or(restored.number);
    let target = way_back::Target { deployment: &rollback.deployment, revision };
    let needs_versions = request.restore_data || target.is_before_change(&facts.state);
    let pull = if needs_versions { Pull::Brief } else { Pull::Never };
    let project = ProjectFiles::default();
    let next = NextRevision::of_rollback(rollback, restored, &project, pull);
    let found = major_versions::compare(facts, &next)?;
    let (data, handled) = way_back::decide(request, facts, target, &found, findings)?;
    compare_revisions(facts, next, &settled_mounts(&found, &handled), findings)?;
    Ok(data)
}

/// Lists the same for an undo, whose data has the version of PostgreSQL that `restored` has had.
pub(crate) fn list_undo_changes(
    facts: &Facts,
    rollback: &Rollback,
    restored: &RevisionRecord,
    findings: &mut Findings,
) -> Result<(), Undecided> {
    let project = ProjectFiles::default();
    let plain = NextRevision::of_rollback(rollback, restored, &project, Pull::Never);
    let next = NextRevision { is_undo: true, ..plain };
    let found = major_versions::compare(facts, &next)?;
    let mut handled = Vec::new();
    for finding in &found {
        if let Finding::Mismatch(mismatch) = finding {
            handled.push(&**mismatch);
        }
    }
    compare_revisions(facts, next, &settled_mounts(&found, &handled), findings)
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

fn compare_revisions(
    facts: &Facts,
    next: NextRevision<'_>,
    settled_mounts: &[(&ServiceName, &Path)],
    findings: &mut Findings,
) -> Result<(), Undecided> {
    let state = &*facts.state;
    let spec = next.spec;
    findings.warn(WarningKind::LessProtection, renamed_group_warnings(state, spec));
    let Some(current) = state.current(&spec.name) else { return Ok(()) };
    let [before, after] = layouts::read_tables(facts, current, &next, findings)?;
    for change in path_changes(&before, &after) {
        if settled_mounts.contains(&(&change.service, &change.path)) {
            continue;
        }
        let (kind, warning) = lost_paths::describe(state, &spec.name, &change, next.is_undo);
        if !next.is_start_meant || kind == WarningKind::DeletedData {
            findings.warn(kind, [warning]);
        }
    }
    let listed = if next.is_start_meant {
        BTreeSet::new()
    } else {
        former_homes::check(facts, &spec.name, next.command, findings)
    };
    left_nodes::check(state, &current.spec, spec, next.is_start_meant, &listed, findings);
    let emptied = emptied_uploads::warnings(&current.spec, spec, next.project);
    findings.warn(WarningKind::EmptyStart, emptied);
    findings.warn(WarningKind::EmptyStart, append_only::warnings(state, spec));
    findings.warn(WarningKind::LessProtection, protection::warnings(current, spec, facts.now));
    // An undo gives an image the data that it has had. The undo of an undo rolls good images back too.
    if !next.is_undo {
        let rolled_back = images::rolled_back(state, current, next.images);
        findings.warn(WarningKind::RolledBackImage, rolled_back);
    }
    Ok(())
}
