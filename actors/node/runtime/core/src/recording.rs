//! The records that must exist before a replica writes.
//!
//! Data is written only where the state already records it. Otherwise a node that is lost before
//! its report would leave no trace of the data, and the replica would start empty elsewhere.

use jaco_model::NodeId;
use jaco_model::command::VolumeReport;
use jaco_model::entity::Instance;
use jaco_state::ownership::DataUser;
use jaco_state::{InjectedBug, State, is_injected};

/// Returns true if the state records all the data that `instance` is about to write.
pub(crate) fn is_data_recorded(
    user: &DataUser<'_>,
    state: &State,
    instance: &Instance,
    has_anonymous: bool,
) -> bool {
    if is_injected(InjectedBug::DataAlwaysRecorded) {
        return true;
    }
    // The first report of a container records its anonymous volumes and host directories.
    let needs_report = has_anonymous || user.service.data_directory().is_some();
    if needs_report && instance.status.container_id.is_none() {
        return false;
    }
    unrecorded_volumes(user, state, &instance.node).next().is_none()
}

/// Returns a report for each of its named volumes that the state does not record on `node`.
/// External volumes are never recorded.
pub(crate) fn unrecorded_volumes(
    user: &DataUser<'_>,
    state: &State,
    node: &NodeId,
) -> impl Iterator<Item = VolumeReport> {
    user.service.mounted_volumes().filter_map(move |key| {
        let volume = user.spec.volumes.get(key)?;
        let name = volume.name_for(user.slot);
        if volume.external || state.volumes.contains_key(&(name.clone(), node.clone())) {
            return None;
        }
        Some(VolumeReport {
            name,
            deployment: user.spec.name.clone(),
            key: key.to_owned(),
            driver: volume.driver.clone(),
            present: true,
        })
    })
}
