//! The record of a `delete --volumes`, by which each node removes the deployment's kept logs, also
//! one that was down at the time (ADR 0104).

use crate::State;
use crate::store::Entity;
use jaco_codec::impl_json;
use jaco_model::DeploymentName;
use jaco_model::entity::Lineage;
use serde::{Deserialize, Serialize};

/// The last deletion of a deployment with its volumes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogErasure {
    pub deployment: DeploymentName,
    /// Containers from before this position belong to the deleted deployment.
    pub before: StatePosition,
}

/// Orders the states of a cluster without a clock, also across a restore.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StatePosition {
    pub epoch: u64,
    pub index: u64,
}

impl LogErasure {
    /// The number of records. A node that misses more deletions removes those logs by their age.
    pub const KEPT: usize = 1_000;
}

impl Entity for LogErasure {}

impl_json!(LogErasure);

impl State {
    pub fn position(&self) -> StatePosition {
        let epoch = self.cluster.as_ref().map_or(0, |cluster| cluster.epoch);
        StatePosition { epoch, index: self.applied_index }
    }

    /// Returns the position that this state's history had at an earlier index.
    pub fn position_at(&self, index: u64) -> StatePosition {
        let begun = self.recoveries.values().filter(|recovery| {
            let (_, last_index) = recovery.from.last();
            last_index < index
        });
        let lineage = begun.map(|recovery| recovery.lineage).max().unwrap_or(Lineage::FIRST);
        // A restore can set the state back behind `index`.
        let present = self.position();
        StatePosition { epoch: lineage.epoch.min(present.epoch), index: index.min(present.index) }
    }

    pub(crate) fn erase_logs(&mut self, deployment: &DeploymentName) {
        self.put(LogErasure { deployment: deployment.clone(), before: self.position() });
        let erasures = self.log_erasures.clone();
        if erasures.len() > LogErasure::KEPT
            && let Some(oldest) = erasures.values().min_by_key(|erasure| erasure.before)
        {
            self.take::<LogErasure>(&oldest.deployment);
        }
    }
}
