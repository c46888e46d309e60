//! Plans and starts a promotion: the switch of a data group to one of its retired copies.

use super::{command, groups, switch};
use crate::caller::Caller;
use crate::context::{Api, Handle};
use crate::nodes::find_node;
use crate::request::RequestContext;
use crate::response::ApiResult;
use jaco_endpoints::view::{OperationView, PromoteRequest, PromotionPlanView, Warning};
use jaco_endpoints::{PlanPromotion, Promote};
use jaco_model::command::{Command, DataChange, NewPromotion};
use jaco_model::entity::NodeStatus;
use jaco_model::{ErrorCode, Fault};
use jaco_state::{DataGroup, RetiredSet, State, host_of};
use std::sync::Arc;

impl Handle for PlanPromotion {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<PromotionPlanView> {
        let (_, view) = plan(&api, &request.caller, &self.name, &self.body).await?;
        Ok(view)
    }
}

impl Handle for Promote {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<OperationView> {
        let request = request.with_body(&self.body);
        let planned = plan(&api, &request.caller, &self.name, &self.body);
        switch::start(&api, &request, planned, |view| view.warnings).await
    }
}

async fn plan(
    api: &Api,
    caller: &Caller,
    deployment: &str,
    request: &PromoteRequest,
) -> ApiResult<(Command, PromotionPlanView)> {
    let visible = api.read(true).await?;
    let group = groups::find(&visible, deployment, &request.service, request.replica.as_deref())?;
    let state = api.states.unfiltered();
    switch::check_right(&state, caller, &group)?;
    let node = request.node.as_ref().map(|name| find_node(&state, name)).transpose()?;
    let node = node.map(|node| node.id.clone());
    let promotion = command(DataChange::Promote(NewPromotion {
        group: group.key.clone(),
        number: request.copy,
        node: node.clone(),
        skips_jobs: request.skip_jobs,
    }));
    let started = switch::preview(api, &promotion, &group)?;

    let set = state.find_retired_set(&group, request.copy, node.as_ref())?;
    let mut warnings = unreplaced_parts(&group, &set);
    warnings.extend(lost_node_warning(&state, &group));
    warnings.extend(switch::excluded_warnings(&started, &group));
    let view = PromotionPlanView {
        group: group.key.to_string(),
        services: group.services.iter().map(ToString::to_string).collect(),
        node: host_of(&state, set.node),
        copies: set.copies.iter().map(|copy| copy.location()).collect(),
        data_as_of: set.retired_at.to_string(),
        restart: switch::restart_plan(api, &state, &group, set.retired_at, request.skip_jobs).await,
        warnings,
    };
    Ok((promotion, view))
}

/// Warns about the group's parts for which the set has no copy.
fn unreplaced_parts(group: &DataGroup, set: &RetiredSet<'_>) -> Vec<Warning> {
    let mut warnings = Vec::new();
    for (part, source) in &group.parts {
        if set.copies.iter().all(|copy| copy.key.name != source.copy_name(part)) {
            let message = format!("the copy has nothing for {} of {}", part.target, part.service);
            let hint = "it stays as it is, or starts empty if the node does not have it";
            warnings.push(Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint));
        }
    }
    warnings
}

/// Warns if nothing can stop the services on the present data.
fn lost_node_warning(state: &State, group: &DataGroup) -> Option<Warning> {
    let node = state.nodes.get(group.node.as_ref()?)?;
    if node.status != NodeStatus::Down {
        return None;
    }
    let message = format!(
        "{} is down, and may still run {}; the writes since the copy was retired stay only there",
        node.name, group.key
    );
    Some(Fault::new(ErrorCode::NodeLost, message))
}
