//! Lists the volumes that any JACO cluster has made on this host, by their labels and markers.

use crate::data::copies::read_marker;
use crate::engine::Engine;
use jaco_model::data::LeftVolume;
use jaco_model::entity::Role;
use jaco_runtime_core::{EngineFault, Label};
use std::collections::BTreeSet;

impl Engine {
    /// Returns the volumes that were made for `deployment`, that have one of `names`, or that are
    /// copies of those.
    pub async fn left_volumes(
        &self,
        deployment: &str,
        names: &BTreeSet<String>,
    ) -> Result<Vec<LeftVolume>, EngineFault> {
        let mut left = Vec::new();
        for volume in self.local_volumes().await? {
            let label = |label: Label| volume.labels.get(label.key()).cloned();
            let copy_of = label(Label::CopyOf);
            let is_named = names.contains(copy_of.as_ref().unwrap_or(&volume.name));
            if !is_named && label(Label::Deployment).as_deref() != Some(deployment) {
                continue;
            }
            // With an unreadable marker the volume may have the current data. No replica mounts it.
            let marker = read_marker(&volume.mountpoint).await.ok().flatten();
            left.push(LeftVolume {
                name: volume.name.clone(),
                key: label(Label::Volume),
                service: label(Label::Service),
                copy_of,
                is_outdated: marker.as_ref().is_some_and(|marker| marker.role != Role::Primary),
                epoch: marker.map_or(0, |marker| marker.epoch),
            });
        }
        left.sort_by(|first, second| first.name.cmp(&second.name));
        Ok(left)
    }
}
