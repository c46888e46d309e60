//! Handlers that preview and start the move of a data group. [`jaco_api_core::moves`] decides.
//!
//! | file | job |
//! |---|---|
//! | `drain` | the moves of a drain, and the sizes in the refusal of a drain without them |
//! | `view` | the details of a move that has begun |

pub(crate) mod drain;
pub(crate) mod view;

use crate::access::caller::Caller;
use crate::cluster::nodes::find_node;
use crate::data::volume_backups::{command, gaps, groups, operations};
use crate::deploy::files::collect_writes;
use crate::server::backend::DataSizes;
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::{ApiResult, invalid_field};
use futures_util::{StreamExt, TryStreamExt, stream};
use jaco_api_core::moves::{self, Intent, Measurement, Request};
use jaco_api_core::visitors;
use jaco_api_core::work::Impact;
use jaco_endpoints::view::{MovePlanView, MoveRequest, OperationView};
use jaco_endpoints::{MoveService, PlanMove, PlanMoves};
use jaco_model::command::{Command, DataChange, NewMove};
use jaco_model::entity::{
    DataOperation, DataPhase, GroupKey, MoveOptions, Node, Standby, StandbyPlace,
};
use jaco_model::{ErrorCode, Fault};
use jaco_state::{DataGroup, State};
use std::sync::Arc;
use std::time::Duration;

/// The number of groups that are measured at a time.
const MEASURED_AT_ONCE: usize = 4;

const CLONE_TIMEOUT: Duration = Duration::from_secs(20);

impl Handle for PlanMove {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<MovePlanView> {
        let wanted = Wanted::find(&api, &self.name, &self.body).await?;
        match wanted.plan_without_start(&self.body) {
            Some(plan) => Ok(plan),
            None => Ok(wanted.plan(&api, &request.caller).await?.1),
        }
    }
}

impl Handle for PlanMoves {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<Vec<MovePlanView>> {
        let mut all: Vec<Wanted> = Vec::new();
        let mut known_plans = Vec::new();
        for body in &self.body.moves {
            let wanted = Wanted::find(&api, &self.name, body).await?;
            if all.iter().any(|other| other.group.key == wanted.group.key) {
                let message = format!("{} is named twice", wanted.group.key);
                return Err(invalid_field("moves", "conflict", message).into());
            }
            known_plans.push(wanted.plan_without_start(body));
            all.push(wanted);
        }
        all.retain(|wanted| matches!(wanted.intent(), Intent::Start));
        let mut new_plans = Box::pin(plan_together(&api, &request.caller, &all)).await?.into_iter();
        Ok(known_plans.into_iter().filter_map(|known| known.or_else(|| new_plans.next())).collect())
    }
}

/// Checks, measures and describes new moves, each of which must fit beside the others.
async fn plan_together(api: &Api, caller: &Caller, all: &[Wanted]) -> ApiResult<Vec<MovePlanView>> {
    let calls = Vec::from_iter(all.iter().map(|wanted| wanted.measure(api, caller)));
    let measured: Vec<Measurement> =
        stream::iter(calls).buffered(MEASURED_AT_ONCE).try_collect().await?;
    let chosen = Request::choose(&Vec::from_iter(all.iter().map(Wanted::request).zip(&measured)));
    let mut plans = Vec::new();
    for ((wanted, measurement), new) in all.iter().zip(&measured).zip(chosen) {
        let (_, plan) = wanted.describe(api, caller, measurement, new?).await?;
        plans.push(plan);
    }
    Ok(plans)
}

impl Handle for MoveService {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<OperationView> {
        let request = request.with_body(&self.body);
        let wanted = Wanted::find(&api, &self.name, &self.body).await;
        // A retry gets the move of its first attempt, wherever the data is by now.
        if api.applied_at(&request).is_none()
            && let Ok(wanted) = &wanted
            && let Some(answer) = wanted.answer_without_start(&self.body)
        {
            return Ok(answer);
        }
        let mut work = Vec::new();
        let mut visitors = Vec::new();
        let prepare = Box::pin(async {
            let (command, plan) = wanted?.plan(&api, &request.caller).await?;
            work = plan.work;
            visitors = plan.visitors;
            Ok((command, plan.warnings))
        });
        let (reply, warnings) = api.write(&request, prepare).await?;
        let mut operation = operations::replied(&api, &reply, warnings)?;
        if let Some(moving) = &mut operation.moving {
            moving.work = work;
        }
        Ok(OperationView { visitors, ..operation })
    }
}

/// Checks and measures a new move, and returns its command and its description.
pub(crate) async fn plan_new(
    api: &Api,
    caller: &Caller,
    deployment: &str,
    request: &MoveRequest,
) -> ApiResult<(Command, MovePlanView)> {
    Wanted::find(api, deployment, request).await?.plan(api, caller).await
}

/// Lets a move right after an unclean boot succeed, unless the standby is large or has no room.
async fn until_standby_is_cloned(api: &Api, key: &GroupKey) {
    let is_being_cloned = |standby: &Standby| {
        standby.fault.is_none() && standby.whole().is_some_and(StandbyPlace::awaits_clones)
    };
    let has_ended =
        |state: &State| state.standbys.get(key).is_none_or(|standby| !is_being_cloned(standby));
    api.states.until_within(CLONE_TIMEOUT, has_ended).await;
}

/// A valid request for a move, with the whole state in which its names were found.
struct Wanted {
    state: Arc<State>,
    group: DataGroup,
    to: Option<Node>,
    options: MoveOptions,
}

impl Wanted {
    async fn find(api: &Api, deployment: &str, request: &MoveRequest) -> ApiResult<Wanted> {
        let options = moves::options(request.max_downtime_ms, request.discard_writes)?;
        let visible = api.read(true).await?;
        let MoveRequest { service, replica, to, .. } = request;
        let find = |replica| groups::find(&visible, deployment, service, replica);
        // Only the search without a replica tells a service without data from a wrong replica.
        let group = find(replica.as_deref()).map_err(|fault| match find(None) {
            Err(of_service) if of_service.code == ErrorCode::NotFound => {
                moves::with_advice_without_data(of_service)
            }
            _ => fault,
        })?;
        let to = to.as_ref().map(|name| find_node(&visible, name).cloned()).transpose()?;
        collect_writes(api, Some(&group.key.deployment)).await;
        until_standby_is_cloned(api, &group.key).await;
        let state = api.states.unfiltered();
        // The caller's part of the state lacks the data of other deployments.
        let group = state.group(&group.key).unwrap_or(group);
        Ok(Wanted { state, group, to, options })
    }

    fn intent(&self) -> Intent<'_> {
        moves::intent(&self.state, &self.group, self.to.as_ref())
    }

    fn request(&self) -> Request<'_> {
        Request { state: &self.state, to: self.to.as_ref(), options: self.options }
    }

    /// Returns the preview of a request that has nothing to start.
    fn plan_without_start(&self, request: &MoveRequest) -> Option<MovePlanView> {
        let Wanted { state, group, .. } = self;
        match self.intent() {
            Intent::Stay(node) => Some(moves::outline(state, group, &node.id, &node.id)),
            Intent::Follow(open) => {
                let warnings = Vec::from_iter(moves::kept_options_warning(state, open, request));
                Some(MovePlanView { warnings, ..plan_in_progress(state, group, open) })
            }
            Intent::Start => None,
        }
    }

    /// Returns the response to a request that has nothing to start.
    fn answer_without_start(&self, request: &MoveRequest) -> Option<OperationView> {
        match self.intent() {
            Intent::Stay(node) => Some(view::without_move(&self.group, node)),
            Intent::Follow(open) => {
                let mut operation = operations::view(&self.state, open);
                operation.warnings.extend(moves::kept_options_warning(&self.state, open, request));
                Some(operation)
            }
            Intent::Start => None,
        }
    }

    /// Checks and measures a new move, and returns its command and its description.
    async fn plan(&self, api: &Api, caller: &Caller) -> ApiResult<(Command, MovePlanView)> {
        let measured = self.measure(api, caller).await?;
        let chosen = Request::choose(&[(self.request(), &measured)]).pop();
        let new = chosen.expect("there is a result for each group")?;
        self.describe(api, caller, &measured, new).await
    }

    async fn measure(&self, api: &Api, caller: &Caller) -> Result<Measurement, Fault> {
        // The preview of the command cannot check this, because it has all rights.
        if !caller.rights.privileged {
            self.state.check_unprivileged_move(&self.group)?;
        }
        let measured = measure(api, self.request(), self.group.clone()).await;
        measured.map_err(moves::with_advice_without_data)
    }

    async fn describe(
        &self,
        api: &Api,
        caller: &Caller,
        measured: &Measurement,
        new: NewMove,
    ) -> ApiResult<(Command, MovePlanView)> {
        let Wanted { state, group, .. } = self;
        let mut view = moves::describe(state, measured, &new);
        let start = command(DataChange::Move(new));
        api.checked_preview(&start)?;
        view.warnings.extend(gaps::of_move(state, group));
        view.warnings.extend(api.ended_promises(&start, &caller.rights).await);
        let work = api.work_in(Impact::of_move(api.states.unfiltered(), group)).await;
        Ok((start, MovePlanView { work, ..view }))
    }
}

/// Makes the checks that the state allows, and then asks the nodes about their files.
async fn measure(api: &Api, request: Request<'_>, group: DataGroup) -> Result<Measurement, Fault> {
    let (source, candidates) = request.candidates(&group)?;
    let sizes = api.backend.measure_data(&group.key, &source, candidates).await;
    let DataSizes { parts, rooms, in_the_way } =
        sizes.map_err(|fault| moves::naming_group(&group.key, fault))?;
    Ok(Measurement { group, source, parts, rooms, in_the_way })
}

fn plan_in_progress(state: &State, group: &DataGroup, open: &DataOperation) -> MovePlanView {
    let work = open.as_move();
    let source = work.map_or(&open.node, |work| &work.source);
    let estimate = work.and_then(|work| work.estimate);
    // After the switch, the ready replicas are those that stay.
    let visitors = if open.phase == DataPhase::Switched {
        Vec::new()
    } else {
        visitors::of_stop(state, moves::stop_of(state, group, estimate))
    };
    MovePlanView {
        size: estimate.map_or(0, |estimate| estimate.size),
        visitors,
        in_progress: Some(operations::view(state, open)),
        ..moves::outline(state, group, source, &open.node)
    }
}
