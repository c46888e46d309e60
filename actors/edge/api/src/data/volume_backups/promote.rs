//! Plans and starts a promotion: the switch of a data group to its standby, or to another volume copy.
//!
//! | the request names | the primary | result |
//! |---|---|---|
//! | a copy | any | a switch to that copy as it is |
//! | no copy | is up | a move to the node of the standby |
//! | no copy | is lost | a switch to the standby |
//! | a lost node | is not lost there | a refusal |

use super::{command, gaps, groups, switch};
use crate::access::caller::Caller;
use crate::cluster::nodes::find_node;
use crate::data::{moves, set_aside, standbys};
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::{ApiResult, unexpected_reply};
use jaco_api_core::moves::restarted_services;
use jaco_endpoints::view::{
    LostPrimaryView, MoveRequest, OperationView, PromoteRequest, PromotionPlanView, Warning,
};
use jaco_endpoints::{PlanPromotion, Promote};
use jaco_model::command::{Command, DataChange, NewPromotion};
use jaco_model::entity::{
    CopyKey, LostPrimary, NodeStatus, PromoteWork, PromotionKind, VolumeCopy,
};
use jaco_model::{ErrorCode, Fault, NodeId, WallMs};
use jaco_queries::Protection;
use jaco_reports::{SyncHindrance, sync_hindrance};
use jaco_state::{DataGroup, State, host_of};
use std::sync::Arc;

impl Handle for PlanPromotion {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<PromotionPlanView> {
        let wanted = Wanted::find(&api, &request.caller, &self.name, &self.body).await?;
        let Wanted { state, group, .. } = &wanted;
        match wanted.way()? {
            Way::Switch(change) => Ok(wanted.plan_switch(&api, *change).await?.1),
            Way::Move(node) => Ok(PromotionPlanView {
                group: group.key.to_string(),
                services: restarted_services(state, group),
                node: host_of(state, &node),
                is_move: true,
                ..PromotionPlanView::default()
            }),
        }
    }
}

impl Handle for Promote {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<OperationView> {
        let request = request.with_body(&self.body);
        let planned = Box::pin(prepare(&api, &request.caller, &self.name, &self.body));
        switch::start(&api, &request, planned, |warnings| warnings).await
    }
}

/// Returns the command that starts the switch or the move, and its warnings.
async fn prepare(
    api: &Api,
    caller: &Caller,
    deployment: &str,
    request: &PromoteRequest,
) -> ApiResult<(Command, Vec<Warning>)> {
    let wanted = Wanted::find(api, caller, deployment, request).await?;
    match wanted.way()? {
        Way::Switch(change) => {
            let (promotion, plan) = wanted.plan_switch(api, *change).await?;
            Ok((promotion, plan.warnings))
        }
        Way::Move(node) => {
            let body = MoveRequest {
                service: request.service.clone(),
                replica: request.replica.clone(),
                to: Some(host_of(&wanted.state, &node)),
                ..MoveRequest::default()
            };
            let (start, plan) = moves::plan_new(api, caller, deployment, &body).await?;
            Ok((start, plan.warnings))
        }
    }
}

/// The means by which a request is fulfilled.
enum Way {
    Switch(Box<DataChange>),
    /// A move to this node.
    Move(NodeId),
}

/// A permitted request, with the whole state in which its names were found.
struct Wanted<'a> {
    request: &'a PromoteRequest,
    state: Arc<State>,
    group: DataGroup,
    node: Option<NodeId>,
}

impl<'a> Wanted<'a> {
    async fn find(
        api: &Api,
        caller: &Caller,
        deployment: &str,
        request: &'a PromoteRequest,
    ) -> ApiResult<Wanted<'a>> {
        api.read(true).await?;
        if let Some(number) = request.copy {
            set_aside::wait(api, &deployment.into(), number).await;
        }
        let visible = api.state()?;
        let PromoteRequest { service, replica, .. } = request;
        let group = groups::find(&visible, deployment, service, replica.as_deref())?;
        let state = api.states.unfiltered();
        switch::check_right(&state, caller, &group)?;
        let node = request.node.as_ref().map(|name| find_node(&state, name)).transpose()?;
        let node = node.map(|node| node.id.clone());
        Ok(Wanted { request, state, group, node })
    }

    fn way(&self) -> Result<Way, Fault> {
        let Wanted { request, state, group, node } = self;
        if let Some(host) = &request.lost {
            self.check_lost(host)?;
        }
        let skips_jobs = request.skip_jobs;
        if let Some(number) = request.copy {
            let key = group.key.for_member(&request.service.as_str().into());
            let promotion = NewPromotion { group: key, number, node: node.clone(), skips_jobs };
            return Ok(Way::Switch(Box::new(DataChange::Promote(promotion))));
        }
        let promotion = DataChange::PromoteStandby { group: group.key.clone(), skips_jobs };
        // The state machine names the reason why there is no standby to promote.
        if let Some(place) = state.whole_standby(&group.key) {
            if let Some(named) = node.as_ref().filter(|named| **named != place.node) {
                return Err(standby_elsewhere(state, group, &place.node, named));
            }
            if state.lost_primary(group).is_none() {
                return Ok(Way::Move(place.node.clone()));
            }
        }
        let is_intact = group.node.is_some() && state.lost_primary(group).is_none();
        if is_intact && group.standby.is_some() {
            // Another copy or a backup would only take the service back in time.
            state.check_standby_promotion(group).map_err(advising_to_wait)?;
        }
        Ok(Way::Switch(Box::new(promotion)))
    }

    /// Rejects a request that answers another loss than the present one.
    fn check_lost(&self, host: &str) -> Result<(), Fault> {
        let Wanted { state, group, .. } = self;
        let is_named = |node: &NodeId| host_of(state, node) == host;
        match state.lost_primary(group) {
            Some(lost) if is_named(&lost.node) => Ok(()),
            None if group.node.as_ref().is_some_and(is_named) => Err(not_lost(group, host)),
            Some(_) | None => Err(data_elsewhere(group, host)),
        }
    }

    /// The state machine chooses the volume copies, so the plan is read from a preview of its
    /// operation.
    async fn plan_switch(
        &self,
        api: &Api,
        change: DataChange,
    ) -> ApiResult<(Command, PromotionPlanView)> {
        let Wanted { request, state, group, .. } = self;
        let promotion = command(change);
        let started = switch::preview(api, &promotion, group)?;
        let operation = started.open_operation(&group.key).ok_or_else(unexpected_reply)?;
        let work = operation.as_promotion().ok_or_else(unexpected_reply)?;
        let group = &state.stopped_by_restore(group, work.member.as_ref(), &operation.node);
        let copies = work.copies.iter().filter_map(|key| started.volume_copies.get(key));

        let data_as_of = self.data_time(api, work).await;
        // The recorded time of a standby is the earlier one, so no job is left out.
        let point = data_as_of.unwrap_or(work.data_as_of);
        let mut warnings = unreplaced_parts(group, &work.copies);
        warnings.extend(gaps::of_image_volumes(&started, group));
        if work.kind == PromotionKind::Standby {
            warnings.extend(gaps::warnings(state, group, Protection::Standby));
            warnings.extend(stale_warning(state, group));
            warnings.extend(out_of_sync_warning(state, group));
        } else {
            warnings.extend(switch::excluded_warnings(&started, group));
            warnings.extend(switch::standby_warning(&started, group));
        }
        let former_standby = state.former_standby_of(work);
        warnings.extend(former_standby.map(|copy| former_standby_warning(work, copy)));
        let until = former_standby.and_then(VolumeCopy::data_until);
        if work.lost.is_none() {
            warnings.extend(lost_node_warning(state, group));
        }
        let view = PromotionPlanView {
            group: operation.subject().to_string(),
            services: group.services.iter().map(ToString::to_string).collect(),
            node: host_of(state, &operation.node),
            copies: copies.map(|copy| copy.location()).collect(),
            data_as_of: until.or(data_as_of).map(|time| time.to_string()).unwrap_or_default(),
            is_move: false,
            lost: work.lost.as_ref().map(|lost| lost_view(state, lost)),
            in_sync: work.sync_record.is_some(),
            restart: switch::restart_plan(api, state, group, point, request.skip_jobs).await,
            warnings,
        };
        Ok((promotion, view))
    }

    /// Returns `None` for a standby whose node does not answer, because no other knows its time.
    async fn data_time(&self, api: &Api, work: &PromoteWork) -> Option<WallMs> {
        if work.kind == PromotionKind::SetAside {
            return Some(work.data_as_of);
        }
        standbys::read(api, self.state.standbys.get(&self.group.key)?).await?.as_of
    }
}

fn former_standby_warning(work: &PromoteWork, copy: &VolumeCopy) -> Warning {
    let time = copy.data_time();
    let message = format!("copy {} is a former standby, whose data is from {time}", work.number);
    Fault::new(ErrorCode::ValidationFailed, message)
}

fn advising_to_wait(refusal: Fault) -> Fault {
    let hint = "the service still has its data, so try again once `jaco status` shows the age of \
                its standby";
    refusal.with("hint", hint)
}

fn not_lost(group: &DataGroup, host: &str) -> Fault {
    let message = format!("{host} is not lost: it is up, and has the data of {}", group.key);
    let hint = format!(
        "if it has just failed, try again once `jaco node ls` shows it as down; `{}` switches to \
         the standby of a node that is up without any loss",
        group.promote_command()
    );
    Fault::new(ErrorCode::Conflict, message).with_host(host).with("hint", hint)
}

fn data_elsewhere(group: &DataGroup, host: &str) -> Fault {
    let message = format!("the data in use of {} is not on {host}", group.key);
    let hint = "its standby may have been promoted already; `jaco status` shows where it runs";
    Fault::new(ErrorCode::Conflict, message).with_host(host).with("hint", hint)
}

fn standby_elsewhere(state: &State, group: &DataGroup, actual: &NodeId, named: &NodeId) -> Fault {
    let message = format!(
        "the standby of {} is on {}, not on {}",
        group.key,
        host_of(state, actual),
        host_of(state, named)
    );
    let fault = Fault::new(ErrorCode::NotFound, message).with("kind", "standby");
    fault.with_name(&group.key).with("hint", "`jaco status` shows the standby")
}

fn lost_view(state: &State, lost: &LostPrimary) -> LostPrimaryView {
    let down_since = state.nodes.get(&lost.node).and_then(|node| node.down_since());
    LostPrimaryView {
        node: host_of(state, &lost.node),
        lost_at: down_since.map(|time| time.to_string()),
    }
}

/// Warns about the group's parts for which the promotion has no copy.
fn unreplaced_parts(group: &DataGroup, copies: &[CopyKey]) -> Vec<Warning> {
    let mut warnings = Vec::new();
    for (part, source) in &group.parts {
        if copies.iter().all(|copy| copy.name != source.copy_name(part)) {
            let message = format!("the copy has nothing for {} of {}", part.target, part.service);
            let hint = "it stays as it is, or starts empty if the node does not have it";
            warnings.push(Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint));
        }
    }
    warnings
}

fn stale_warning(state: &State, group: &DataGroup) -> Option<Warning> {
    if !state.has_stale_standby(group) {
        return None;
    }
    let message =
        format!("the standby of {} has fallen behind by more than its max_age", group.key);
    let hint = "compare the time of its data with that of the loss; a backup may be newer";
    Some(Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint))
}

fn out_of_sync_warning(state: &State, group: &DataGroup) -> Option<Warning> {
    let SyncHindrance { reason, .. } = sync_hindrance(state, group)?;
    let message =
        format!("{} is not in sync, so its standby may lack commits: {reason}", group.key);
    let hint = "if the lost node can return, it has all of them";
    Some(Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint))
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
