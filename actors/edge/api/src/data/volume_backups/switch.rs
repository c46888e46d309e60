//! The steps that a restore and a promotion share, and the consequences that their plans must name:
//! the jobs that run again, the standby that is retired, and the files that no backup has.
//!
//! `started` is a preview of the state with the group's new operation.

use super::operations;
use crate::access::caller::Caller;
use crate::server::context::Api;
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use jaco_api_core::backups::in_start_order;
use jaco_api_core::visitors::{self, Stop, Work};
use jaco_api_core::work::Impact;
use jaco_endpoints::view::{OperationView, RestartPlanView, Warning};
use jaco_model::command::Command;
use jaco_model::data::Relation;
use jaco_model::entity::Part;
use jaco_model::{ErrorCode, Fault, ServiceName, WallMs};
use jaco_queries::{PathOwner, foreign_paths};
use jaco_state::{DataGroup, State, host_of};
use std::collections::BTreeSet;

/// Proposes the command that is `planned`, and returns its operation with the plan's warnings.
pub(super) async fn start<Plan>(
    api: &Api,
    request: &RequestContext,
    planned: impl Future<Output = ApiResult<(Command, Plan)>>,
    warnings_of: fn(Plan) -> Vec<Warning>,
) -> ApiResult<OperationView> {
    let prepare = async {
        let (command, plan) = planned.await?;
        Ok((command, warnings_of(plan)))
    };
    let (reply, warnings) = api.write(request, prepare).await?;
    operations::replied(api, &reply, warnings)
}

/// Checks the caller's right to replace the group's data. The preview cannot: it has all rights.
pub(super) fn check_right(state: &State, caller: &Caller, group: &DataGroup) -> Result<(), Fault> {
    if caller.rights.privileged {
        return Ok(());
    }
    state.check_unprivileged_restore(group)
}

/// Returns the state after the command that starts the group's restore or promotion.
pub(super) fn preview(api: &Api, command: &Command, group: &DataGroup) -> ApiResult<State> {
    let started = api.checked_preview(command)?;
    check_nothing_inside(&started, group)?;
    Ok(started)
}

/// Returns the work that a switch to data of the time `point` ends, and the starts that follow.
pub(super) async fn restart_plan(
    api: &Api,
    state: &State,
    group: &DataGroup,
    point: WallMs,
    skips_jobs: bool,
) -> RestartPlanView {
    let Some(spec) = state.current(&group.key.deployment).map(|record| &record.spec) else {
        return RestartPlanView::default();
    };
    let names =
        |services: &BTreeSet<ServiceName>| services.iter().map(ToString::to_string).collect();
    let repeated = state.repeated_jobs(group, point);
    let work = api.work_in(Impact::of_switch(api.states.unfiltered(), group)).await;
    let visitors = visitors::of_stop(state, Stop::of_group(state, group, Work::Unknown));
    let mut view = RestartPlanView { work, visitors, ..RestartPlanView::default() };
    let stopped = group.services.iter().filter(|service| state.is_stopped(&spec.name, service));
    view.stopped = stopped.map(ToString::to_string).collect();
    let mut started = BTreeSet::from_iter(&group.services);
    if skips_jobs {
        view.skipped_jobs = names(&repeated);
    } else {
        view.jobs = names(&repeated);
        started.extend(&repeated);
    }
    view.order = in_start_order(spec, started);
    view
}

/// Refuses to retire a host directory with a target or another deployment's data in it. The state
/// machine cannot, because level 6 allows it; the node checks again, with the real paths.
fn check_nothing_inside(started: &State, group: &DataGroup) -> Result<(), Fault> {
    let Some(operation) = started.open_operation(&group.key) else { return Ok(()) };
    for other in foreign_paths(started, &group.key, &operation.node) {
        for outer in operation.incoming().into_iter().map(|key| &key.name) {
            let relation = Relation::of_paths(&other.path, outer);
            let is_endangered = match other.owner {
                PathOwner::Target(_) => relation.is_within(),
                PathOwner::Deployment => relation == Relation::Inside,
                PathOwner::Former => false,
            };
            if is_endangered {
                return Err(other.refusal(outer));
            }
        }
    }
    Ok(())
}

/// Warns that the standby of the replaced data stays on its disk.
pub(super) fn standby_warning(started: &State, group: &DataGroup) -> Option<Warning> {
    let host = host_of(started, &started.whole_standby(&group.key)?.node);
    let message = format!(
        "the standby of the replaced data stays on {host} as a retired copy, and the new standby \
         needs room of its own"
    );
    let hint = "`jaco volume ls` lists the copies, and `jaco volume rm NAME --copy N` removes one";
    Some(Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint))
}

/// Warns about each part whose excluded files go into the retired copy.
pub(super) fn excluded_warnings(started: &State, group: &DataGroup) -> Vec<Warning> {
    // A group without a node has no files yet.
    if group.node.is_none() {
        return Vec::new();
    }
    let Some(operation) = started.open_operation(&group.key) else { return Vec::new() };
    let copies = operation.incoming().into_iter().filter_map(|key| started.volume_copies.get(key));
    copies.filter_map(|copy| excluded_warning(group, &copy.part)).collect()
}

fn excluded_warning(group: &DataGroup, part: &Part) -> Option<Warning> {
    let patterns = group.excluded_from(part);
    if patterns.is_empty() {
        return None;
    }
    let message = format!(
        "no backup has the files in {} of {} that match {}; the present ones stay only in the \
         retired copy, which therefore never expires",
        part.target,
        part.service,
        patterns.join(", ")
    );
    let hint = "copy back those that are needed, then remove it with `jaco volume rm --copy`";
    Some(Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint))
}
