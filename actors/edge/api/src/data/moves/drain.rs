//! Plans the moves of a drain with data, and names the data that prevents a drain without them.

use super::{MEASURED_AT_ONCE, measure, plan_in_progress};
use crate::data::volume_backups::operations;
use crate::server::context::Api;
use crate::server::request::RequestContext;
use crate::server::response::{ApiError, ApiResult, invalid_field};
use futures_util::{StreamExt, stream};
use jaco_api_core::moves::{self, Intent, Measurement, Request};
use jaco_endpoints::view::{DrainNodeRequest, DrainPlanView, OperationView, Warning};
use jaco_model::command::NodeAction;
use jaco_model::entity::{DataOperation, Drain, Node, NodeStatus};
use jaco_model::{ByteSize, ErrorCode, Fault};
use jaco_state::DataGroup;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The time that a refusal waits for the sizes that it names.
const SIZES_MAX: Duration = Duration::from_secs(5);

/// Returns the action of a drain, and its description without the work that it meets.
pub(crate) async fn plan(
    api: &Api,
    node: &Node,
    body: &DrainNodeRequest,
) -> ApiResult<(NodeAction, DrainPlanView)> {
    let mut view = DrainPlanView { host: node.name.to_string(), ..DrainPlanView::default() };
    if !body.with_data {
        return Ok((plain_action(body)?, view));
    }
    let options = moves::options(body.max_downtime_ms, body.discard_writes)?;
    let state = api.read(true).await?;
    let mut unmoved = Vec::new();
    for group in moves::groups_on(&state, &node.id) {
        match moves::intent(&state, &group, None) {
            Intent::Follow(open) => view.moves.push(plan_in_progress(&state, &group, open)),
            Intent::Stay(_) | Intent::Start => unmoved.push(group),
        }
    }
    let request = Request { state: &state, to: None, options };
    let (measured, mut obstacles) = measure_all(api, request, unmoved).await;
    let mut new_moves = Vec::new();
    let all = Vec::from_iter(measured.iter().map(|measurement| (request, measurement)));
    for (measured, chosen) in measured.iter().zip(Request::choose(&all)) {
        match chosen {
            Ok(new) => {
                view.moves.push(moves::describe(&state, measured, &new));
                new_moves.push(new);
            }
            Err(obstacle) => {
                obstacles.push(moves::naming_anonymous_data(&measured.group, obstacle))
            }
        }
    }
    if !obstacles.is_empty() && !body.force {
        return Err(refusal(node, obstacles));
    }
    view.warnings = obstacles.into_iter().map(|obstacle| left_behind(node, obstacle)).collect();
    Ok((NodeAction::DrainWithData { drain: kind(body), moves: new_moves }, view))
}

/// Returns the action of a drain without `with_data`.
pub(crate) fn plain_action(body: &DrainNodeRequest) -> Result<NodeAction, Fault> {
    if body.max_downtime_ms.is_some() || body.discard_writes {
        let message = "max_downtime_ms and discard_writes need with_data";
        return Err(invalid_field("with_data", "required", message));
    }
    Ok(NodeAction::Drain { drain: kind(body) })
}

fn kind(body: &DrainNodeRequest) -> Drain {
    if body.force { Drain::Stop } else { Drain::Move }
}

/// Returns the groups that may move, and the obstacles of the others.
async fn measure_all(
    api: &Api,
    request: Request<'_>,
    groups: Vec<DataGroup>,
) -> (Vec<Measurement>, Vec<Fault>) {
    let calls = stream::iter(groups).map(|group| measure_one(api, request, group));
    let results: Vec<_> = calls.buffered(MEASURED_AT_ONCE).collect().await;
    let mut measured = Vec::new();
    let mut obstacles = Vec::new();
    for result in results {
        match result {
            Ok(measurement) => measured.push(measurement),
            Err(obstacle) => obstacles.push(obstacle),
        }
    }
    (measured, obstacles)
}

async fn measure_one(
    api: &Api,
    request: Request<'_>,
    group: DataGroup,
) -> Result<Measurement, Fault> {
    let measured = measure(api, request, group.clone()).await;
    measured.map_err(|obstacle| moves::naming_anonymous_data(&group, obstacle))
}

/// Returns all obstacles as one error, whose last says what they mean for the drain.
fn refusal(node: &Node, mut obstacles: Vec<Fault>) -> ApiError {
    let next = format!(
        "nothing was changed; with --force too, the data that cannot move stays on {}, and its \
         services stop",
        node.name
    );
    let last = obstacles.pop().map(|obstacle| obstacle.with("next", next));
    obstacles.extend(last);
    ApiError::from_faults(obstacles)
}

fn left_behind(node: &Node, obstacle: Fault) -> Warning {
    let message = format!(
        "{}; its services stop until you run `jaco node uncordon {}`",
        obstacle.message, node.name
    );
    Fault { message, ..obstacle }
}

/// Returns the moves from a node that are in progress, or that `request` has started.
pub(crate) fn moves_from(api: &Api, node: &Node, request: &RequestContext) -> Vec<OperationView> {
    let state = api.states.current();
    let applied_at = api.applied_at(request);
    let is_listed = |operation: &DataOperation| {
        operation.as_move().is_some_and(|work| work.source == node.id)
            && (!operation.phase.has_ended() || applied_at == Some(operation.created_at))
    };
    let listed = state.data_operations.values().filter(|operation| is_listed(operation));
    listed.map(|operation| operations::view(&state, operation)).collect()
}

/// Adds the node's data, with its sizes, to the refusal of a drain or removal that data prevents.
/// Returns any other error unchanged.
pub(crate) async fn with_sizes(api: &Api, host: &str, mut error: ApiError) -> ApiError {
    let state = api.states.current();
    let Some(node) = state.nodes.values().find(|node| node.name.as_str() == host) else {
        return error;
    };
    let is_about_data =
        |fault: &&mut Fault| fault.code == ErrorCode::InUse && fault.is_about_node();
    if let Some(fault) = error.faults_mut().find(is_about_data) {
        let deadline = Instant::now() + SIZES_MAX;
        let groups = stream::iter(moves::groups_on(&state, &node.id));
        let calls = groups.map(|group| size_line(api, node, group, deadline));
        let lines: Vec<String> = calls.buffered(MEASURED_AT_ONCE).collect().await;
        if !lines.is_empty() {
            fault.details.insert("data".to_owned(), lines.join("\n"));
        }
    }
    error
}

async fn size_line(api: &Api, node: &Node, group: DataGroup, deadline: Instant) -> String {
    let kind = if group.parts.is_empty() { " in an anonymous volume" } else { "" };
    if node.status != NodeStatus::Down && Instant::now() < deadline {
        let measuring = api.backend.measure_data(&group.key, &node.id, Vec::new());
        if let Ok(Ok(sizes)) = timeout_at(deadline, measuring).await {
            let size = sizes.parts.iter().fold(0, |sum, part| part.size.saturating_add(sum));
            return format!("{} ({}{kind})", group.key, ByteSize(size));
        }
    }
    format!("{} (size unknown{kind})", group.key)
}
