//! Connects the judgement of paths: the heartbeats that carry the failed probes, the leader's
//! `SetPaths`, and its handover to a node that reaches all others.

use crate::propose::Origin;
use crate::router::{EffectRouter, deliver};
use crate::step::{Delivery, Step};
use jaco_kit_core::{Mono, Now};
use jaco_liveness_core::Heartbeat;
use jaco_liveness_core::health::PathJudge;
use jaco_model::NodeId;
use jaco_model::command::Command;
use jaco_model::entity::Node;
use jaco_queries::{avoided_nodes, broken_paths, ends_to_avoid, has_better_leader};
use std::time::Duration;

/// The time between two attempts of a leader to give way. Each one blocks proposals for a moment.
const TRANSFER_EVERY: Duration = Duration::from_secs(30);

/// The router's part of the judgement.
#[derive(Debug, Default)]
pub(crate) struct PathState {
    judge: PathJudge,
    next_transfer: Mono,
    /// A `SetPaths` is in flight.
    pub(crate) is_proposing: bool,
}

impl EffectRouter {
    /// Records the failed probes of a peer, or of this node.
    pub(crate) fn observe_paths(&mut self, now: Now, node: &NodeId, heartbeat: &Heartbeat) {
        if self.leads {
            self.health.paths.judge.observe(now.mono, node, heartbeat);
        }
    }

    /// On the leader, proposes the paths that have broken or work again.
    pub(crate) fn judge_paths(&mut self, now: Now) -> Vec<Step> {
        let state = &self.state;
        if !self.leads || !self.has_caught_up() {
            self.health.paths.judge = PathJudge::default();
            return Vec::new();
        }
        let paths = &mut self.health.paths;
        let nodes: Vec<&Node> = state.nodes.values().map(AsRef::as_ref).collect();
        let listed = broken_paths(state);
        let broken = paths.judge.broken_paths(now.mono, &nodes, &listed);
        let was_avoided = avoided_nodes(state);
        let mut avoided = ends_to_avoid(state, &broken);
        // The paths of a fault that has passed end one by one, and the last must not cost a node.
        let is_failing = broken.iter().any(|path| paths.judge.is_failing(path));
        if !is_failing {
            avoided.retain(|node| was_avoided.contains(node));
        }
        if paths.is_proposing {
            return Vec::new();
        }
        if broken != listed || avoided != was_avoided {
            paths.is_proposing = true;
            return self.propose_own(now, Origin::Paths, Command::SetPaths { broken, avoided });
        }
        let me = &self.me.node;
        // Such a source cannot leave sync, and its lease ends before the path is listed (ADR 0102).
        let holds_up_commits = state.placed_standbys().any(|(standby, place)| {
            standby.sync.record.is_some()
                && paths.judge.is_cut_from_leader(&place.source, me, &nodes)
        });
        let should_give_way = holds_up_commits || (is_failing && has_better_leader(state, me));
        if should_give_way && now.mono >= paths.next_transfer {
            paths.next_transfer = now.mono.plus(TRANSFER_EVERY);
            return vec![deliver(Delivery::Raft(jaco_raft_core::Input::TransferLeadership))];
        }
        Vec::new()
    }
}
