//! The commands of the golden scripts that stand for the rest of a cluster with a standby.

use crate::fixture::{DEPLOYMENT, NODE, START};
use crate::world::World;
use jaco_model::entity::{
    Drain, Instance, InstanceState, Node, NodeStatus, Replica, Standby, StandbyPhase, StandbyPlace,
};
use jaco_model::{InstanceId, NodeId, WallMs};
use jaco_runtime_core::{DaemonPlan, Input};
use std::sync::Arc;

/// The first node that `node joins` adds.
const STANDBY_NODE: &str = "voter1";

/// Records a standby of the service `db` that is `filling`, `current` or `stale`. With `halted` it is
/// current, and its primary has reported a halt.
pub(crate) fn record(world: &mut World, phase: &str) {
    let group =
        world.state.find_group(&DEPLOYMENT.into(), &"db".into(), None).expect("a group").key;
    let place = StandbyPlace {
        id: 1,
        node: STANDBY_NODE.into(),
        source: NODE.into(),
        copies: Vec::new(),
        phase: match phase {
            "filling" => StandbyPhase::Filling,
            "stale" => StandbyPhase::Stale,
            _ => StandbyPhase::Current,
        },
        changed_at: WallMs(START),
        awaits_ready: false,
        unclean_boot: None,
        kept: Vec::new(),
    };
    let mut standby = Standby::absent(group.clone(), WallMs(START));
    if place.phase.is_whole() {
        standby.absent_since = None;
    }
    if phase == "halted" {
        standby.halted_since = Some(WallMs(START));
    }
    standby.place = Some(place);
    world.state.standbys.insert(group, Arc::new(standby));
    publish(world);
}

/// Makes a node `down`, `up`, `drained` or a `learner`.
pub(crate) fn change_voter(world: &mut World, name: &str, change: &str) {
    let mut node = Node::clone(&world.state.nodes[&NodeId::from(name)]);
    match change {
        "down" => node.status = NodeStatus::Down,
        "drained" => node.drain = Some(Drain::Move),
        "learner" => node.voter = false,
        _ => node.status = NodeStatus::Ready,
    }
    world.state.nodes.insert(node.id.clone(), Arc::new(node));
    publish(world);
}

/// Ends an instance as the switch of a promotion does.
pub(crate) fn give_up(world: &mut World, id: &InstanceId) {
    let mut ended = Instance::clone(&world.state.instances[id]);
    ended.status.state = InstanceState::Lost;
    let mut replica = Replica::clone(&world.state.replicas[&id.replica]);
    replica.past.push(ended);
    let mut state = world.state.without_instances();
    state.replicas.insert(replica.id.clone(), Arc::new(replica));
    world.state = state;
    publish(world);
}

/// Tells the core that its daemon will `run`, or that a `replace` or `stop` is ahead.
pub(crate) fn plan(world: &mut World, word: &str) {
    world.deliver(Input::DaemonPlan(match word {
        "replace" => DaemonPlan::Replace,
        "stop" => DaemonPlan::Stop,
        _ => DaemonPlan::Run,
    }));
}

fn publish(world: &mut World) {
    world.deliver(Input::StateChanged(Arc::new(world.state.clone())));
}
