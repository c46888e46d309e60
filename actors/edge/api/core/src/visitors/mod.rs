//! [`forecast`]: says whether visitors wait or get errors during planned stops, and for how long.
//!
//! Each plan and question gets its sentence here. It is never a warning or an objection.
//!
//! | file | job |
//! |---|---|
//! | `stop` | the services that an operation stops |
//! | `length` | the length of a stop, from the history of the instances |
//! | `wording` | the sentence |
//!
//! Also tested by `tests/previews/visitors.rs`.

mod length;
mod stop;
mod wording;

pub use stop::{Stop, Work};

use jaco_endpoints::view::VisitorsView;
use jaco_model::entity::Desired;
use jaco_model::name::ANY_HOST;
use jaco_model::spec::{Capture, DeploymentSpec, PortMode, Protocol};
use jaco_model::{Fault, ServiceName, level};
use jaco_queries::affected_services;
use jaco_state::{DataGroup, State};
use length::Length;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Returns one view for each effect that the stops have on the visitors of `spec`, the worst first.
///
/// The stops follow one another, and each has a request hold of its own. So the longest one counts
/// for an address, and not their sum.
pub fn forecast(state: &State, spec: &DeploymentSpec, stops: &[Stop]) -> Vec<VisitorsView> {
    let mut worst: BTreeMap<String, Length> = BTreeMap::new();
    let mut with_deadline: BTreeSet<String> = BTreeSet::new();
    for stop in stops {
        for (visited, awaited) in awaited_by_visited(state, spec, stop) {
            let length = Length::of(state, spec, stop, &awaited);
            for address in addresses(spec, &visited) {
                if stop.has_deadline {
                    with_deadline.insert(address.clone());
                }
                let joined = match worst.remove(&address) {
                    Some(earlier) => earlier.longer(length.clone()),
                    None => length.clone(),
                };
                worst.insert(address, joined);
            }
        }
    }
    let mut by_effect: BTreeMap<(Length, bool), Vec<String>> = BTreeMap::new();
    for (address, length) in worst {
        by_effect.entry((length, with_deadline.contains(&address))).or_default().push(address);
    }
    // Below that level no stop is announced, and the proxy of an older node holds few requests.
    let is_held = state.feature_level() >= level::QUIESCED_STOPS;
    let view = |((length, has_deadline), addresses): ((Length, bool), Vec<String>)| VisitorsView {
        deployment: spec.name.to_string(),
        expected_seconds: length.seconds(),
        expects_errors: !is_held || length.exceeds_hold(),
        message: wording::sentence(&addresses, &length, is_held, has_deadline),
        addresses,
    };
    by_effect.into_iter().rev().map(view).collect()
}

/// Like [`forecast`], for one stop in the current revision of its deployment.
pub fn of_stop(state: &State, stop: Stop) -> Vec<VisitorsView> {
    let Some(record) = state.current(&stop.deployment) else { return Vec::new() };
    forecast(state, &record.spec, &[stop])
}

/// Returns the effect of a backup to a target. Only `capture: stop` stops a replica.
pub fn of_backup(state: &State, group: &DataGroup) -> Vec<VisitorsView> {
    if !matches!(group.capture, Capture::Stop { .. }) {
        return Vec::new();
    }
    of_stop(state, Stop::of_writers(state, group))
}

/// Adds the sentences of the views to a question, one on each line.
pub(crate) fn added_to(question: Fault, views: &[VisitorsView]) -> Fault {
    if views.is_empty() {
        return question;
    }
    question.with_visitors(Vec::from_iter(views.iter().map(|view| &*view.message)).join("\n"))
}

/// Returns each service whose visitors notice the stop, with the stopped services that it needs.
fn awaited_by_visited(
    state: &State,
    spec: &DeploymentSpec,
    stop: &Stop,
) -> BTreeMap<ServiceName, BTreeSet<ServiceName>> {
    // Members of a cluster that stop together cannot stand in for one another.
    let mut stopping = state.clone();
    for service in &stop.services {
        for instance in state.instances_of_service(&(spec.name.clone(), service.clone())) {
            let mut retired = instance.clone();
            Arc::make_mut(&mut retired).desired = Desired::Stop;
            stopping.instances.insert(instance.id.clone(), retired);
        }
    }
    let mut awaited: BTreeMap<ServiceName, BTreeSet<ServiceName>> = BTreeMap::new();
    for service in &stop.services {
        for visited in affected_services(&stopping, spec, service) {
            awaited.entry(visited).or_default().insert(service.clone());
        }
    }
    awaited
}

/// Returns the addresses at which visitors reach a service. A maintenance page needs no replica, and
/// UDP has no request that could wait.
fn addresses(spec: &DeploymentSpec, service: &ServiceName) -> Vec<String> {
    let mut addresses = Vec::new();
    for route in spec.routes.with_upstream(service).filter(|route| !route.is_in_maintenance()) {
        let host = if route.domain == ANY_HOST { spec.name.as_str() } else { &route.domain };
        addresses.push(format!("{host}{}", route.path));
    }
    for port in spec.services.get(service).into_iter().flat_map(|own| &own.ports) {
        if port.mode == PortMode::Ingress && port.protocol == Protocol::Tcp {
            addresses.extend(port.published.map(|number| format!("port {number}")));
        }
    }
    addresses
}
