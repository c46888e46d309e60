//! Fills in outgoing heartbeats and distributes the data of incoming ones: state hash, clock
//! reading, applied index, load sample, key and defects.

use crate::router::{EffectRouter, deliver};
use crate::step::{Delivery, Step};
use jaco_kit_core::Now;
use jaco_liveness_core::Heartbeat;
use jaco_model::NodeId;
use jaco_model::load::NodeLoad;
use std::time::Duration;

/// A load sample is sent for two probe rounds only, which keeps the other heartbeats small.
const LOAD_SAMPLE_TTL: Duration = Duration::from_secs(1);

impl EffectRouter {
    /// Adds this member's state hash, clock reading, load, key and defects to an outgoing heartbeat.
    pub fn complete_heartbeat(&self, now: Now, heartbeat: Heartbeat) -> Heartbeat {
        let checkpoint = self.checkpoints.local.clone();
        Heartbeat {
            checkpoint,
            proxy_index: self.lagging_proxy_index(),
            clock: Some(self.clock.reading(now)),
            load: self.fresh_load(now),
            key: self.unlisted_key(),
            defects: self.own_defects(),
            mesh_failures: self.network.mesh_failures.clone(),
            ..heartbeat
        }
    }

    /// Handles a heartbeat from a peer.
    pub fn heartbeat_received(
        &mut self,
        now: Now,
        from: &NodeId,
        heartbeat: &Heartbeat,
    ) -> Vec<Step> {
        self.observe_peer_clock(now, from, heartbeat.clock);
        self.observe_key(from, heartbeat.key.as_deref());
        self.observe_paths(now, from, heartbeat);
        let mut steps = self.correct_clock(now);
        steps.extend(self.record_peer_progress(from, heartbeat));
        steps.extend(self.compare_checkpoint(from, heartbeat));
        steps.extend(self.observe_health(now, from, heartbeat));
        steps.extend(self.resume_sync_without_leader(from, heartbeat));
        steps.extend(heartbeat.load.as_deref().map(|load| send_load(from, load)));
        steps
    }

    /// Brings all that is kept about the members in line with the state. Doing that for each heartbeat
    /// would make a voter's work grow with the square of the nodes.
    pub(crate) fn update_members(&mut self) {
        let nodes = &self.state.nodes;
        self.voters =
            nodes.values().filter(|node| node.voter).map(|node| node.id.clone()).collect();
        self.clock.others.retain(|node, _| nodes.contains_key(node));
        self.checkpoints.others.retain(|node, _| nodes.contains_key(node));
        self.certificates.applied.retain(|node, _| nodes.contains_key(node));
    }

    /// Passes a local load sample to the scheduler and stores it for heartbeats.
    pub fn load_sampled(&mut self, now: Now, load: NodeLoad) -> Vec<Step> {
        let step = send_load(&self.me.node, &load);
        self.load = Some((load, now.mono));
        vec![step]
    }

    /// Returns the last load sample if it is recent enough to send.
    fn fresh_load(&self, now: Now) -> Option<Box<NodeLoad>> {
        let (load, at) = self.load.as_ref()?;
        (now.mono.since(*at) < LOAD_SAMPLE_TTL).then(|| Box::new(load.clone()))
    }
}

fn send_load(node: &NodeId, load: &NodeLoad) -> Step {
    deliver(Delivery::Scheduler(jaco_scheduler::Input::LoadSampled(node.clone(), load.clone())))
}
