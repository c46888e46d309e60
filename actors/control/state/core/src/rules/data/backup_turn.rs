//! The wait of a backup for another replica of its service to return.

use super::data_group::DataGroup;
use crate::State;
use crate::rules::deploy::assessment::{Verdict, assess};

impl State {
    /// Returns true while another replica is about to serve, as after its own backup or restore. One
    /// that an error holds up does not count, or the sound replicas would get no backups.
    pub fn is_other_replica_returning(&self, group: &DataGroup) -> bool {
        // Its replicas are all held at once.
        if group.key.is_project() {
            return false;
        }
        let Some(spec) = self.live_spec(&group.key.deployment) else { return false };
        let services = group.services.iter().filter_map(|name| spec.services.get(name));
        services.filter(|service| spec.job(service).is_none()).any(|service| {
            let key = (spec.name.clone(), service.name.clone());
            let mut others =
                self.replicas_of(&key).filter(|replica| replica.slot != group.key.slot);
            others.any(|replica| matches!(assess(self, replica).verdict, Verdict::Progressing(_)))
        })
    }
}
