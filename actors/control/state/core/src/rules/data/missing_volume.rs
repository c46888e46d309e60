//! Volumes that were removed from a member's engine behind the cluster's back, as by a prune.

use crate::State;
use crate::apply::replay;
use jaco_model::NodeId;
use jaco_model::entity::Volume;

impl State {
    /// Returns true if an instance waits because its node no longer has the volume.
    pub fn is_missing(&self, volume: &Volume) -> bool {
        !self.predates(replay::LOST_DATA) && self.is_awaited(&volume.name, &volume.node)
    }

    pub(crate) fn is_awaited(&self, name: &str, node: &NodeId) -> bool {
        let mut faults =
            self.instances_on(node).filter_map(|instance| instance.status.fault.as_ref());
        faults.any(|fault| fault.missing_volume() == Some(name))
    }
}
