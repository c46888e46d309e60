//! [`decide`]: the one function that turns a request and the facts into an apply.
//!
//! The steps that change the spec take it as `&mut`, and run in this order:
//!
//! | | step | the order matters because |
//! |---|---|---|
//! | 1 | name the DNS provider of each route | |
//! | 2 | pin files to their uploads | |
//! | 3 | keep the deployed proxies, and the files that differ only in owners | it undoes a part of 2, and later steps compare services with the deployed ones |
//! | 4 | drop the disabled services beyond the caller's reach | 5 refuses what is left |
//! | 5 | adopt existing data, keep services on its nodes, and let replicas share new volumes | it asks no node before the reach is checked |
//! | 6 | drop the disabled services that need the privileged right | it judges the volumes that 5 has adopted, and precedes any request to a registry |
//! | 7 | give new containers the caller's proxies | the pinned images tell which are new |
//! | 8 | give routes the ports of their images | it needs the pinned images |
//! | 9 | pause a failed rollout, on request | |
//! | 10 | keep the deployed spec if only the notes on its constraints differ | it compares the finished spec |
//!
//! The backups and standbys of data groups are looked at last, because groups exist only in the state
//! that the finished command leaves.

use crate::decision::{Decision, Findings};
use crate::facts::{Facts, Undecided};
use crate::images::{self, Pins};
use crate::privilege::Admission;
use crate::request::Request;
use crate::warning_kind::WarningKind;
use crate::{
    argument_limits, backups, compile, data, disabled, dns_provider, entry_size, files, kept_files,
    project, proxies, standbys, work,
};
use jaco_endpoints::view::Warning;
use jaco_model::command::ApplyDeployment;
use jaco_model::spec::{DeploymentSpec, FailureAction};
use jaco_model::{DeploymentName, Fault, level};
use jaco_queries::closed_routes;
use jaco_state::State;

/// Decides an apply. Equal arguments give equal results.
pub fn decide(request: &Request, facts: &Facts) -> Result<Decision, Undecided> {
    let Request { requester, compiled, project, options } = request;
    let state = &*facts.state;
    let rights = &requester.rights;
    let mut spec = compiled.spec.clone();
    let mut findings = Findings::default();
    findings.warn(WarningKind::Manifest, compiled.warnings.clone());
    findings.warn(WarningKind::Manifest, argument_limits::check(state, &spec)?);

    dns_provider::resolve(&mut spec, &facts.dns_providers)?;
    files::pin(state, &mut spec, project)?;
    compare_routes(request, state, &spec, &mut findings)?;
    findings.stop_if_opposed(options)?;
    proxies::keep(state, &mut spec);
    kept_files::keep(facts, &mut spec, project)?;
    disabled::drop_refused(&mut spec, &mut findings, &|spec| state.check_reach(rights, spec));

    let unsearched = data::adopt(request, facts, &mut spec)?;
    data::share_volumes(request, state, &mut spec, &mut findings);
    let admission = Admission::begin(rights, facts, &mut spec, &mut findings)?;
    let writers = data::inspect(request, facts, &spec, &mut findings)?;
    findings.warn(WarningKind::Unsearched, unsearched);

    let pins = images::pin_for_apply(request, facts, &spec, &mut findings)?;
    proxies::renew(state, &mut spec, &pins.by_service(), project);
    admission.finish(state, &spec, &pins.by_service())?;
    pins.check_platforms(state, &spec)?;
    images::check_followed(state, &spec, &pins)?;
    findings.warn(WarningKind::Image, pins.warnings());

    findings.warn(WarningKind::Routes, compile::client_address_warnings(state, &spec));
    findings.warn(WarningKind::Routes, compile::open_database_notices(state, &spec));
    findings.warn(WarningKind::Routes, jaco_state::budget_warnings(state, &spec, facts.now));
    findings.warn(WarningKind::DataAdvice, backups::target_warnings(state, &spec));
    findings.warn(WarningKind::DataAdvice, backups::left_repositories(state, &spec));
    findings.warn(WarningKind::LessProtection, backups::forecast::of_revision(facts, &spec)?);
    let waiting = writers.report(options.share_data, &mut findings);
    findings.stop_if_opposed(options)?;

    images::resolve_ports(facts, &mut spec, &pins, &compiled.image_ports, &mut findings)?;
    if options.no_rollback {
        pause_instead_of_rolling_back(&mut spec);
    }
    data::settle_constraints(state, &mut spec);

    let given_up = data::given_up(request, state)?;
    let mut command = command(request, spec, &pins);
    // Below that level no backup precedes new code, so the flag has what it asks for.
    command.no_backup &= state.feature_level() >= level::LOCAL_BACKUPS;
    findings.objections.extend(entry_size::check(&command).err());
    files::check_writes(state, &command, &mut findings);
    findings.stop_if_opposed(options)?;
    command.upgrade = data::list_changes(request, facts, &command, &mut findings)?;
    command.restores = backups::decide_new_groups(request, facts, &command, &mut findings)?;
    findings.warn(WarningKind::DeletedData, data::loss_warnings(state, &given_up));
    findings.warn(WarningKind::DataAdvice, protection_warnings(facts, &command)?);
    findings.warn(WarningKind::DataAdvice, data::first_start_notices(state, &command.spec));
    findings.warn(WarningKind::Overlap, work::overlaps::notice(facts, &command));

    let bound_files = project::newly_bound_files(&command.spec, project, facts.home.as_ref());
    let upgrade_visitors = std::mem::take(&mut findings.upgrade_visitors);
    let (warnings, objections) = findings.finish();
    Ok(Decision {
        command,
        warnings,
        objections,
        pins,
        bound_files,
        given_up,
        waiting,
        upgrade_visitors,
    })
}

/// Finds the routes that would lose a guard, their proxy or their auth service.
fn compare_routes(
    request: &Request,
    state: &State,
    spec: &DeploymentSpec,
    findings: &mut Findings,
) -> Result<(), Fault> {
    let Some(current) = state.current(&spec.name) else { return Ok(()) };
    jaco_manifest::check_removed_proxy(&current.spec, spec)?;
    let guard_warnings = jaco_queries::guard_warnings(state, &current.spec, spec);
    if !request.options.drop_guards {
        findings.objections.extend(jaco_queries::check_guards_kept(&guard_warnings).err());
    }
    findings.warn(WarningKind::Routes, guard_warnings);
    findings.warn(WarningKind::Routes, jaco_queries::maintenance_notice(&current.spec, spec));
    let is_visible = |name: &DeploymentName| request.requester.rights.reads(name);
    findings
        .warn(WarningKind::Routes, closed_routes(state, &current.spec, Some(spec), &is_visible));
    Ok(())
}

/// Returns none for a command that the state machine rejects, because its fault follows.
fn protection_warnings(
    facts: &Facts,
    command: &ApplyDeployment,
) -> Result<Vec<Warning>, Undecided> {
    let had_standby = facts.state.standbys_of(&command.spec.name).next().is_some();
    let has_standby = command.spec.project_data.iter().any(|project| project.standby.is_some())
        || command.spec.services.values().any(|service| service.standby.is_some());
    if !had_standby && !has_standby && command.spec.backups().next().is_none() {
        return Ok(Vec::new());
    }
    let Ok(after) = backups::state_after(facts, command) else { return Ok(Vec::new()) };
    let mut warnings = standbys::revision_warnings(&facts.state, &after, &command.spec);
    warnings.extend(data::unknown_postgres(&after, &command.spec));
    warnings.extend(data::file_system_notices(facts, &after, &command.spec)?);
    Ok(warnings)
}

fn pause_instead_of_rolling_back(spec: &mut DeploymentSpec) {
    for service in spec.services.values_mut() {
        if service.update.failure_action == FailureAction::Rollback {
            service.update.failure_action = FailureAction::Pause;
        }
    }
}

fn command(request: &Request, spec: DeploymentSpec, pins: &Pins) -> ApplyDeployment {
    let Request { compiled, options, .. } = request;
    ApplyDeployment {
        spec,
        documents: compiled.documents.clone(),
        images: pins.by_service(),
        expected_revision: options.expected_revision,
        origin: options.origin.clone(),
        privileged: compiled.privileged.clone(),
        discard_writes: options.discard_writes,
        restores: Vec::new(),
        followed: None,
        upgrade: None,
        recovers: None,
        no_backup: options.no_backup,
    }
}
