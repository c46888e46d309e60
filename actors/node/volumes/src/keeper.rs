//! Keeps this node's keeper in step with the state and the engine.

use crate::volumes::Volumes;
use jaco_runtime::{EngineFault, recorded_volumes};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Finds anonymous volumes, which have no record, and a keeper that someone has stopped or removed.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Limits the work for a state that changes all the time.
const STATE_INTERVAL: Duration = Duration::from_millis(500);

/// The volumes that the state has on this node.
#[derive(PartialEq, Eq)]
struct Records {
    cluster_id: String,
    volumes: BTreeSet<String>,
}

impl Volumes {
    /// Runs for the life of the daemon. The keeper outlives the daemon and the node's membership.
    pub async fn keep_from_prunes(self) {
        let mut last_fault = None;
        loop {
            let records = self.records();
            if let Some(records) = &records {
                let fault = self.update_keeper(records).await.err();
                if let Some(new) = &fault
                    && fault != last_fault
                {
                    tracing::warn!(reason = new.reason, "cannot protect volumes from a prune");
                }
                last_fault = fault;
            }
            let _ = timeout(CHECK_INTERVAL, self.until_other_records(records)).await;
        }
    }

    /// Returns `None` for a node that is no member.
    fn records(&self) -> Option<Records> {
        let state = self.state();
        let me = self.cluster.me()?;
        if !state.nodes.contains_key(&me) {
            return None;
        }
        let cluster_id = state.cluster.as_ref()?.cluster_id.to_string();
        Some(Records { cluster_id, volumes: recorded_volumes(&state, &me) })
    }

    async fn update_keeper(&self, records: &Records) -> Result<(), EngineFault> {
        // The runtime reports an engine that does not answer.
        let Ok(engine) = self.engine().await else { return Ok(()) };
        engine.keep_volumes(&records.cluster_id, &records.volumes).await
    }

    async fn until_other_records(&self, records: Option<Records>) {
        let mut states = self.cluster.states();
        while self.records() == records {
            let _ = states.changed().await;
            sleep(STATE_INTERVAL).await;
        }
    }
}
