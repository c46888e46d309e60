//! The containers to which the setting `logs.driver` applies. It is in no spec, so a change of it
//! replaces no container.

use jaco_model::spec::{Logging, ServiceSpec};
use jaco_state::State;

/// Returns true for `logs.driver=host`.
pub fn prefers_host_log_driver(state: &State) -> bool {
    let setting = state.cluster.as_ref().and_then(|cluster| cluster.settings.get("logs.driver"));
    setting.is_some_and(|driver| driver == "host")
}

/// Returns true if new containers of the service get the default log driver of their engine. A spec
/// does not record whether it had `logging`, so one that spells out the default counts as without.
pub fn uses_host_log_driver(state: &State, service: &ServiceSpec) -> bool {
    prefers_host_log_driver(state) && service.container.logging == Logging::default()
}
