//! Invariant 132: an engine that stays down holds no replica that can move.

use crate::engine::Mode;
use crate::host::Host;
use jaco_model::ErrorCode;
use jaco_model::entity::{Desired, Instance, InstanceState};
use jaco_model::spec::{NodeLossAction, RestartCondition};
use jaco_state::State;
use std::sync::Arc;

impl Host {
    /// Checks that the node reports its engine, and that its instances have left or may stay.
    pub(crate) fn check_evacuated(&self, state: &State) -> Result<(), String> {
        let Some(node) = self.node.as_ref().and_then(|id| state.nodes.get(id)) else {
            return Ok(());
        };
        if !node.lacks_engine() {
            return Err(format!("{} does not report its engine", self.id));
        }
        match state.unfinished_on(&node.id).find(|instance| !self.may_stay(state, instance)) {
            Some(instance) => {
                Err(format!("{} is still on {}: {:?}", instance.id, self.id, instance.status))
            }
            None => Ok(()),
        }
    }

    fn may_stay(&self, state: &State, instance: &Instance) -> bool {
        let Some(spec) = state.spec_of(instance) else { return false };
        if instance.desired == Desired::Stop {
            // A start may be queued in a hung engine, and a container may be unreported.
            return spec.singleton && (self.engine.mode == Mode::Hung || !instance.status.leased);
        }
        let runs = self.engine.by_instance(&instance.id).is_some_and(|facts| facts.running);
        let may_have_completed =
            spec.restart.condition != RestartCondition::Any && spec.ports.is_empty();
        let waiting =
            state.replicas.get(&instance.id.replica).and_then(|replica| replica.waiting.as_ref());
        let fits_nowhere = waiting.is_some_and(|fault| fault.code == ErrorCode::Unschedulable);
        let is_tied = spec.writes_data() || spec.on_node_loss.action == NodeLossAction::Wait;
        let has_failed = instance.status.state == InstanceState::Failed;
        let has_successor =
            state.instances_of(&instance.id.replica).any(|other| other.id > instance.id);
        let is_unmet = waiting.is_some_and(|fault| fault.code == ErrorCode::DependsOnUnmet);
        // Only code that has served, and that no undo has taken back, moves ahead of `depends_on`.
        let awaits_dependency =
            is_unmet && (!has_spec_served(state, instance) || state.has_undone_code(instance));
        let cannot_move = is_tied || fits_nowhere || awaits_dependency;
        runs || has_failed || has_successor || may_have_completed || cannot_move
    }
}

/// Returns true if this instance, or another of its replica with the same spec, has served.
fn has_spec_served(state: &State, instance: &Instance) -> bool {
    let replica = &instance.id.replica;
    let past = state.replicas.get(replica).into_iter().flat_map(|replica| &replica.past);
    let all = state.instances_of(replica).map(Arc::as_ref).chain(past);
    all.filter(|other| other.spec_hash == instance.spec_hash)
        .any(|other| other.status.was_ready() || other.status.last_health_at.is_some())
}
