//! Allocation and release of the virtual addresses of slots.

use super::{Tx, address};
use crate::ServiceKey;
use jaco_model::entity::{Instance, SlotAddress};
use jaco_model::{DeploymentName, level};

/// Gives an instance's slot the addresses that it lacks. A full pool fails nothing: the service's
/// name then resolves to the container's own address.
pub(super) fn allocate(tx: &mut Tx<'_>, instance: &Instance) {
    if tx.state.feature_level() < level::SLOT_ADDRESSES {
        return;
    }
    for scope in tx.state.scopes_of(instance) {
        let (deployment, service) = (instance.deployment.clone(), instance.service.clone());
        let key = ((deployment, service), scope, instance.slot.clone());
        if !tx.state.slot_addresses.contains_key(&key)
            && let Some(address) = tx.state.space.single(tx.state.ipam().block_prefix)
        {
            let ((deployment, service), scope, slot) = key;
            tx.state.put(SlotAddress { deployment, service, scope, slot, address });
        }
    }
}

/// Gives addresses to the slots of all instances, when the feature level or the address plan is new.
pub(super) fn allocate_all(tx: &mut Tx<'_>) {
    for instance in tx.state.instances.clone().values() {
        allocate(tx, instance);
    }
}

/// Releases the addresses of a deployment's services that are gone.
pub(super) fn release(tx: &mut Tx<'_>, deployment: &DeploymentName) {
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
pub(super) fn release_if_gone(tx: &mut Tx<'_>, service: &ServiceKey) {
    if !tx.state.has_service(service) {
        release(tx, &service.0);
    }
}
