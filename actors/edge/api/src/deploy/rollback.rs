//! Handlers that perform and preview a rollback, from one [`rollback::decide`].

use crate::access::caller::Caller;
use crate::cluster::work::Effects;
use crate::data::volume_backups::operations;
use crate::deploy::apply::gather::{self, Gatherer, Goal};
use crate::deploy::deployments::{applied, revision};
use crate::deploy::files;
use crate::jobs::schedules;
use crate::server::compute::dry_run;
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use crate::server::target::find_deployment;
use jaco_api_core::{Facts, rollback};
use jaco_endpoints::view::{AppliedView, RollbackPreviewView, RollbackRequest};
use jaco_endpoints::{PlanRollback, Rollback};
use jaco_model::command::Command;
use jaco_model::{DeploymentName, Revision};
use jaco_state::State;
use std::sync::Arc;

impl Handle for Rollback {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<AppliedView> {
        let started_at = api.now();
        let request = request.with_body(&self.body);
        let prepare = async {
            let decide = decide(&api, &request.caller, &self.name, &self.body, Goal::Act);
            let (_, decision) = request.client.unless_gone(Box::pin(decide)).await??;
            decision.objections.check()?;
            let deployment = decision.command.deployment.clone();
            Ok((Command::Rollback(decision.command), (deployment, decision.warnings)))
        };
        let (reply, (deployment, warnings), Effects { work, visitors }) =
            api.write_with_effects(&request, prepare).await?;
        let mut view = AppliedView {
            work,
            visitors,
            ..applied(&api, &deployment, reply, warnings, started_at)?
        };
        if self.body.restore_data {
            describe_undo(&*api.state()?, &deployment, &mut view);
        }
        Ok(view)
    }
}

/// Adds the other operations of an undo that has begun or is done, and the command that undoes it.
fn describe_undo(state: &State, name: &DeploymentName, view: &mut AppliedView) {
    let Some(started) = &view.operation else {
        let number = Revision(view.revision);
        if state.revision(name, number).is_some_and(|record| record.is_undo()) {
            view.undo = Some(state.redo_command(name, number));
        }
        return;
    };
    let first = state.data_operations.get(&started.id).filter(|first| first.is_undo());
    let Some(first) = first else { return };
    let later = state.data_operations.range(first.id + 1..).map(|(_, operation)| operation);
    // One entry has given them consecutive ids.
    let others = later.take_while(|other| {
        other.is_undo() && other.group.deployment == *name && other.created_at == first.created_at
    });
    view.further_operations = others.map(|other| operations::view(state, other)).collect();
    view.undo = first.tied_revision().map(|tied| state.redo_command(name, tied.number));
}

impl Handle for PlanRollback {
    async fn handle(
        self,
        api: Arc<Api>,
        request: RequestContext,
    ) -> ApiResult<RollbackPreviewView> {
        let (facts, decision) =
            decide(&api, &request.caller, &self.name, &self.query, Goal::Preview).await?;
        let state = facts.state.clone();
        let work = api.work_met_by(&[Command::Rollback(decision.command.clone())]).await;
        let requester = request.caller.requester();
        let planned = dry_run(move |cancellation| {
            rollback::plan(&requester, &decision, &Facts { cancellation, ..facts })
        });
        let (restored, mut preview) = planned.await??;
        preview.work = work;
        preview.plan.warnings.extend(schedules::removals(&state, &restored.spec));
        Ok(RollbackPreviewView { restored: revision(&state, &restored), preview })
    }
}

async fn decide(
    api: &Api,
    caller: &Caller,
    name: &str,
    wanted: &RollbackRequest,
    goal: Goal,
) -> ApiResult<(Facts, rollback::Decision)> {
    let deployment = find_deployment(&*api.state()?, name)?;
    // The collection may propose records, which a caller who only reads must not cause.
    if caller.rights.deploys(&deployment) {
        files::collect_writes(api, Some(&deployment)).await;
    }
    let facts = gather::facts(api, api.states.unfiltered());
    let decide = {
        let requester = caller.requester();
        let deployment = deployment.clone();
        let wanted = wanted.clone();
        move |facts: &Facts| rollback::decide(&requester, &deployment, &wanted, facts)
    };
    Ok(Gatherer::new(api, caller, &deployment, goal).run(facts, decide).await?)
}
