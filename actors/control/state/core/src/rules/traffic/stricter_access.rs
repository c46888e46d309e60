//! Combines the access rules of two revisions, so that a rollback admits nobody who is refused now
//! (ADR 0125).
//!
//! Routes and ports take effect as soon as a revision is current, whether or not its containers
//! start. Somebody who has added a password has therefore seen it work, and may not be there when
//! the rollout fails. The result is the earlier revision with the stricter form of each rule.
//!
//! Tested by `tests/state/traffic/stricter_access.rs`.

mod ports;
mod route_options;
mod routes;

use crate::State;
use jaco_model::spec::DeploymentSpec;

impl State {
    /// Returns `earlier`, restricted by the access rules of the routes and ports of `later`.
    pub fn with_stricter_access(
        &self,
        earlier: &DeploymentSpec,
        later: &DeploymentSpec,
    ) -> DeploymentSpec {
        let mut spec = earlier.clone();
        routes::restrict(&mut spec, later);
        for service in spec.services.values_mut() {
            service.ports = ports::restricted(self, earlier, service, later);
        }
        spec
    }
}
