//! Samples load and disk space and probes the witness, and delivers the results to the cores.

use super::Hub;
use crate::metrics::Readings;
use crate::witness;
use jaco_kit::task;
use jaco_model::ClusterId;
use jaco_runtime::LoadSampler;
use std::time::Duration;

/// Gives a new daemon time to connect to its engine and peers.
const FIRST_SAMPLE_AFTER: Duration = Duration::from_secs(3);

impl Hub {
    /// Samples load and disk space for as long as the daemon runs.
    pub(crate) async fn sample_load(self, cluster: ClusterId, interval_ms: u64) {
        let mut sampler = LoadSampler::default();
        let interval = Duration::from_millis(interval_ms);
        tokio::time::sleep(FIRST_SAMPLE_AFTER).await;
        let mut ticks = tokio::time::interval(interval);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let engine = self.inner.borrow().engine.engine();
            let Some(engine) = engine else {
                self.inner.borrow().channels.readings.send_modify(Readings::forget_disk);
                continue;
            };
            if let Some(input) = engine.sample_disk().await {
                let inner = self.inner.borrow();
                inner.channels.readings.send_modify(|readings| readings.note_disk(&input));
                inner.shells.runtime.send(input);
            }
            let sample = sampler.sample(&engine, cluster.as_str(), interval_ms);
            // Load is used for rebalancing, which needs a second node.
            if self.state().nodes.len() > 1
                && let Ok(Some(load)) = tokio::time::timeout(interval, sample).await
            {
                let now = self.now();
                let steps = self.inner.borrow_mut().member.load_sampled(now, load);
                self.run(steps);
            }
        }
    }

    pub(super) fn probe_witness(&self) {
        let hub = self.clone();
        let addresses = self.inner.borrow().witness.clone();
        task::spawn_local(task::operation(async move {
            let is_reached = witness::probe(&addresses).await;
            let input = jaco_liveness_core::Input::WitnessProbed { is_reached };
            hub.inner.borrow().shells.liveness.send(input);
        }));
    }
}
