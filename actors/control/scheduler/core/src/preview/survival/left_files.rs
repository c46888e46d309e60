//! Finds the single files that a service writes on a node. No standby has them, so a service that
//! moves away from that node runs without what it wrote.

use jaco_model::NodeId;
use jaco_model::data::{DataSource, DataUse, Storage, declared_data};
use jaco_model::spec::{DeploymentSpec, ServiceSpec};
use jaco_state::{DataGroup, State};
use std::collections::BTreeSet;

/// Returns phrases such as `/app.db in web` for the files that `service` has on the `lost` nodes.
pub(super) fn on_lost_nodes(
    state: &State,
    spec: &DeploymentSpec,
    service: &ServiceSpec,
    groups: &[DataGroup],
    lost: &BTreeSet<NodeId>,
) -> Vec<String> {
    let written_uploads = state.written_files_of(&spec.name, service);
    let is_left = |used: &DataUse<'_>| match (&used.source, used.storage) {
        (DataSource::File(name), _) => {
            written_uploads.iter().any(|copy| copy.name == *name && lost.contains(&copy.node))
        }
        // No node reports writes to its own files, so each writable one counts.
        (source, Storage::SingleFile | Storage::CommonFile) => {
            service.has_local_binds() && !is_in_part(source, groups)
        }
        _ => false,
    };
    let left = declared_data(spec, service).into_iter().filter(is_left);
    left.map(|used| format!("{} in {}", used.target, service.name)).collect()
}

fn is_in_part(file: &DataSource, groups: &[DataGroup]) -> bool {
    let mut parts = groups.iter().flat_map(|group| &group.parts);
    parts.any(|(_, part)| file.relation_to(part).is_within())
}
