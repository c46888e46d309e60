//! Volumes that were removed from a member's engine behind the cluster's back, as by a prune.

use crate::State;
use jaco_model::entity::{Instance, Volume};
use jaco_model::spec::VolumeSpec;
use jaco_model::{ErrorCode, Fault, NodeId, Revision, level};

impl State {
    /// Returns true if the instance's node has had data in the volume, so that the instance must
    /// not start on a new one.
    pub fn expects_data(&self, instance: &Instance, spec: &VolumeSpec) -> bool {
        let key = (spec.name_for(&instance.slot), instance.node.clone());
        let Some(volume) = self.volumes.get(&key) else { return false };
        // With another driver or with options, the data is elsewhere and outlives the volume.
        let contains_data = spec.driver == "local" && spec.driver_opts.is_empty();
        self.feature_level() >= level::LOST_DATA
            && contains_data
            && !spec.external
            && spec.recreate_after.is_none()
            && !volume.removing
            && volume.deployment == instance.deployment
            && !self.is_left_over(volume, instance)
    }

    /// Returns true if the volume is from a deleted deployment, and the replica has yet to use it.
    /// `down`, `docker volume rm` and `up` is the usual way to start afresh.
    fn is_left_over(&self, volume: &Volume, instance: &Instance) -> bool {
        let first = self.revision(&instance.deployment, Revision(1));
        first.is_some_and(|first| volume.created_at < first.applied_at)
            && self
                .replicas
                .get(&instance.id.replica)
                .is_some_and(|replica| replica.past.is_empty())
    }

    /// Returns true if an instance waits because its node no longer has the volume.
    pub fn is_missing(&self, volume: &Volume) -> bool {
        self.feature_level() >= level::LOST_DATA && self.is_awaited(&volume.name, &volume.node)
    }

    /// Like [`missing_volume_fault`], but leads to the backups if the instance's group has any.
    pub fn missing_volume_fault_of(&self, instance: &Instance, name: &str) -> Fault {
        let fault = missing_volume_fault(name);
        let group = self.find_group(&instance.deployment, &instance.service, Some(&instance.slot));
        let Some(group) = group.ok().filter(|group| self.has_repository(group)) else {
            return fault;
        };
        let restore = format!(
            "`{}` brings its last backup back",
            self.command_for_group("restore", &group.key)
        );
        let message = format!(
            "volume {name} was removed from this node's Docker, as by a prune; {restore}, and \
             `jaco volume rm {name}` starts empty"
        );
        Fault { message, ..fault }.with("hint", restore)
    }

    pub(crate) fn is_awaited(&self, name: &str, node: &NodeId) -> bool {
        let mut faults =
            self.instances_on(node).filter_map(|instance| instance.status.fault.as_ref());
        faults.any(|fault| fault.missing_volume() == Some(name))
    }
}

/// Builds the error of an instance whose volume is missing.
pub fn missing_volume_fault(name: &str) -> Fault {
    let message = format!(
        "volume {name} was removed from this node's Docker, as by a prune; stop the service and \
         restore the volume, or start empty with `jaco volume rm {name}`"
    );
    Fault::new(ErrorCode::VolumeWaiting, message).with_missing_volume(name)
}
