//! The values of Docker's service templates for an instance.

use crate::State;
use jaco_model::entity::Instance;
use jaco_model::spec::ServiceSpec;
use jaco_model::template::Task;

impl State {
    /// Returns the expander of an instance's templates. `service` is the spec that it runs.
    pub fn task<'a>(&'a self, instance: &'a Instance, service: &'a ServiceSpec) -> Task<'a> {
        Task {
            deployment: &instance.deployment,
            service,
            slot: &instance.slot,
            node: self.nodes.get(&instance.node).map(AsRef::as_ref),
            instance: Some(instance),
        }
    }
}
