//! The two waits of a planned stop: that of the stop for running requests, and that of new requests
//! for the stopped service.
//!
//! Tested by `tests/why/planned_stops.rs`.

use crate::chain::{BrokenLink, Chain};
use crate::replica::in_progress;
use jaco_model::entity::{Instance, InstanceState};
use jaco_model::prose::list;
use jaco_model::request_hold::MAX_HOLD;
use jaco_model::spec::DeploymentSpec;
use jaco_model::{ServiceName, level};
use jaco_queries::{awaited_services, instance_awaiting_requests};
use jaco_state::State;

/// Returns the link of an instance whose own stop, or that of its predecessor, waits for requests.
pub(crate) fn awaited_requests(state: &State, instance: &Instance) -> Option<BrokenLink> {
    let serving = instance_awaiting_requests(state, &instance.id.replica)?;
    // A successor that pulls or starts has a wait of its own.
    if serving.id != instance.id && instance.status.state != InstanceState::Pending {
        return None;
    }
    let detail = format!(
        "{} still serves: its stop waits for running requests, and for slow ones up to \
         `drain_timeout`",
        serving.id
    );
    Some(in_progress("stopping", detail, &instance.deployment))
}

/// Adds the services for which requests to `service` are held, if there are any.
pub(crate) fn hold_link(
    state: &State,
    chain: &mut Chain,
    spec: &DeploymentSpec,
    service: &ServiceName,
) {
    // Below that level, a node may have a proxy that does not hold them.
    if state.feature_level() < level::QUIESCED_STOPS {
        return;
    }
    let awaited = awaited_services(state, spec, service);
    if awaited.is_empty() {
        return;
    }
    let detail = format!(
        "requests are held for the return of {}; {} s after the stop they go on, and may fail",
        list(awaited.iter().map(|name| format!("{}/{name}", spec.name))),
        MAX_HOLD.as_secs()
    );
    chain.add("hold", "state", Err(in_progress("request_hold", detail, &spec.name)));
}
