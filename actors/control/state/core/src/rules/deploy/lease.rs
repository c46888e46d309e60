//! Decides which singletons and jobs run under a lease.

use crate::State;
use crate::apply::replay;
use jaco_model::entity::{Instance, Slot};
use jaco_model::spec::{NodeLossAction, VolumeSpec};

/// With fewer voters, losing one loses the quorum. A lease would then stop the singleton on a
/// healthy node, and no leader could start it elsewhere.
pub(crate) const VOTERS_MIN: usize = 3;

impl State {
    /// Returns true if the instance can fail over, and is a singleton or the slot of a job with
    /// `on_node_loss: retry`. An instance that is tied to its node gains nothing from a lease, and
    /// keeps running without a quorum.
    pub fn needs_lease(&self, instance: &Instance) -> bool {
        let Some((spec, service)) = self.current_specs_of(instance) else { return false };
        let mut volumes = service.mounted_volumes().filter_map(|key| spec.volumes.get(key));
        let job = self.job_of(instance);
        let pins = |volume: &VolumeSpec| {
            volume.is_node_local() && (volume.recreate_after.is_none() || job.is_some())
        };
        job.map_or(service.singleton, |job| job.retries_on_node_loss && instance.run.is_none())
            && !self.predates(replay::LEASES)
            && matches!(instance.slot, Slot::Index(_))
            && service.on_node_loss.action == NodeLossAction::Reschedule
            && service.placement.hosts.len() != 1
            && service.data_directory().is_none()
            && !volumes.any(pins)
            && self.nodes.values().filter(|node| node.voter).count() >= VOTERS_MIN
    }
}
