//! The timestamps of the records that follow from the cluster's settings.

use crate::store::{Entity, Visit};
use jaco_model::entity::{ClusterBackup, SecretSetting};

impl Entity for SecretSetting {
    fn visit_times(&mut self, visit: Visit<'_>) {
        visit(&mut self.updated_at);
    }
}

// A clock that is set back may repeat a backup, but must not suspend the schedule.
impl Entity for ClusterBackup {
    fn visit_times(&mut self, visit: Visit<'_>) {
        visit(&mut self.done_until);
        if let Some(failure) = &mut self.failure {
            visit(&mut failure.due);
            visit(&mut failure.retry_at);
        }
        self.succeeded_at.iter_mut().for_each(visit);
    }
}
