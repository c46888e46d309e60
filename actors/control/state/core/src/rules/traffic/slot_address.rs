//! The slots that have virtual addresses.

use crate::{ServiceKey, State};
use jaco_model::entity::{Scope, Slot};
use jaco_model::{DeploymentName, ServiceName};

impl State {
    /// Returns true if a service is in its deployment's current revision, or still has replicas.
    pub(crate) fn has_service(&self, service: &ServiceKey) -> bool {
        self.replicas_by_service.contains_key(service)
            || self
                .current(&service.0)
                .is_some_and(|record| record.spec.services.contains_key(&service.1))
    }

    /// Returns the keys of a deployment's slot addresses.
    pub(crate) fn slot_address_keys<'a>(
        &'a self,
        name: &'a DeploymentName,
    ) -> impl Iterator<Item = &'a (ServiceKey, Scope, Slot)> {
        let first =
            ((name.clone(), ServiceName::new("")), Scope::new(name.clone(), ""), Slot::Index(0));
        self.slot_addresses.range(first..).map(|(key, _)| key).take_while(|key| key.0.0 == *name)
    }
}
