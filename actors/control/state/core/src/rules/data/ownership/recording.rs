//! The records that must exist before a replica writes.
//!
//! Data is written only where the state already records it. Otherwise a node that is lost before
//! its report would leave no trace of the data, and the replica would start empty elsewhere.

use super::mounts::DataUser;
use crate::State;
use crate::injected_bugs::{InjectedBug, is_injected};
use jaco_model::NodeId;
use jaco_model::command::VolumeReport;
use jaco_model::entity::Instance;

impl DataUser<'_> {
    /// Returns true if the state records all the data that `instance` is about to write.
    pub fn is_recorded(&self, state: &State, instance: &Instance, has_anonymous: bool) -> bool {
        if is_injected(InjectedBug::DataAlwaysRecorded) {
            return true;
        }
        // The first report of a container records its anonymous volumes and host directories.
        let needs_report = has_anonymous || self.service.data_directory().is_some();
        if needs_report && instance.status.container_id.is_none() {
            return false;
        }
        self.unrecorded_volumes(state, &instance.node).next().is_none()
    }

    /// Returns a report for each of its named volumes that the state does not record on `node`.
    /// External volumes are never recorded.
    pub fn unrecorded_volumes(
        &self,
        state: &State,
        node: &NodeId,
    ) -> impl Iterator<Item = VolumeReport> {
        self.service.mounted_volumes().filter_map(move |key| {
            let volume = self.spec.volumes.get(key)?;
            let name = volume.name_for(self.slot);
            if volume.external || state.volumes.contains_key(&(name.clone(), node.clone())) {
                return None;
            }
            Some(VolumeReport {
                name,
                deployment: self.spec.name.clone(),
                key: key.to_owned(),
                driver: volume.driver.clone(),
                present: true,
            })
        })
    }
}
