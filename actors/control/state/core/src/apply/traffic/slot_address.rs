//! Allocation and release of the virtual addresses of slots.

use super::address;
use crate::ServiceKey;
use crate::apply::Tx;
use jaco_model::DeploymentName;
use jaco_model::entity::{Instance, SlotAddress};

/// Allocates the missing addresses of an instance's slot. An exhausted pool is not an error: the
/// service name then resolves to the container's own address.
pub(in crate::apply) fn allocate(tx: &mut Tx<'_>, instance: &Instance) {
    if instance.run.is_some() {
        return;
    }
    for scope in tx.state.scopes_of(instance) {
        let deployment = instance.deployment.clone();
        let service = instance.service.clone();
        let key = ((deployment, service), scope, instance.slot.clone());
        if !tx.state.slot_addresses.contains_key(&key)
            && let Some(address) = tx.state.free_blocks.single_address(tx.state.ipam().block_prefix)
        {
            let ((deployment, service), scope, slot) = key;
            tx.state.put(SlotAddress { deployment, service, scope, slot, address });
        }
    }
}

/// Allocates addresses for all instances, after the feature level was raised or IPAM was
/// configured.
pub(in crate::apply) fn allocate_all(tx: &mut Tx<'_>) {
    for instance in tx.state.instances.clone().values() {
        allocate(tx, instance);
    }
}

/// Releases the addresses of a deployment's removed services.
pub(in crate::apply) fn release(tx: &mut Tx<'_>, deployment: &DeploymentName) {
    let keys = tx.state.slot_address_keys(deployment);
    let unused: Vec<_> =
        keys.filter(|(service, ..)| !tx.state.has_service(service)).cloned().collect();
    for key in unused {
        if let Some(slot) = tx.state.take::<SlotAddress>(&key) {
            address::quarantine(tx, slot.address.into());
        }
    }
}

/// Releases the addresses of a removed service once its last replica is gone.
pub(in crate::apply) fn release_if_gone(tx: &mut Tx<'_>, service: &ServiceKey) {
    if !tx.state.has_service(service) {
        release(tx, &service.0);
    }
}
