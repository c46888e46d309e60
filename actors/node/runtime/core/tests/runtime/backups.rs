//! The commands of golden scripts for holds, moves and copies of volumes.

use crate::fixture::{DEPLOYMENT, NODE};
use crate::world::World;
use jaco_model::entity::{
    CopyKey, DataOperation, DataPhase, DataWork, GroupKey, MoveOptions, MoveWork, Part, PartKind,
    Role, Slot, VolumeCopy,
};
use jaco_model::{NodeId, ReplicaId, WallMs};
use jaco_runtime_core::{HoldKind, HoldRequest, Input};
use std::sync::Arc;

/// Acts as the driver of the one hold, whose data is the volume `pg`.
pub(crate) fn hold(world: &mut World, words: &[&str]) {
    let request = match words {
        ["reserve", kind, replicas @ ..] => HoldRequest::Reserve {
            kind: if *kind == "stop" { HoldKind::Stop } else { HoldKind::Pause },
            replicas: replicas.iter().map(|replica| ReplicaId::from(*replica)).collect(),
            sources: vec!["jaco_shop_pg".to_owned()],
        },
        ["stop"] => HoldRequest::Stop,
        ["release"] => HoldRequest::Release,
        ["recover", container] => {
            let started_at_ms = world.engine.containers[*container].facts.started_at_ms;
            HoldRequest::Recover([((*container).to_owned(), started_at_ms)].into())
        }
        other => panic!("unknown hold command {other:?}"),
    };
    world.deliver(Input::Hold { hold: 1, request });
}

/// Records a copy: `NAME NUMBER ROLE`, then `unmarked` or the target of an anonymous volume.
pub(crate) fn copy(world: &mut World, words: &[&str]) {
    let [name, number, role, rest @ ..] = words else { panic!("too few words: {words:?}") };
    let number = number.parse().expect("a number");
    let key = CopyKey { name: (*name).to_owned(), node: NodeId::from(NODE), number };
    let roles = [Role::Primary, Role::Filling, Role::Retired, Role::Removing];
    let (kind, target) = match rest {
        [target] if target.starts_with('/') => (PartKind::Anonymous, *target),
        _ => (PartKind::Volume("pg".to_owned()), "/data"),
    };
    let copy = VolumeCopy {
        key: key.clone(),
        group: GroupKey {
            deployment: DEPLOYMENT.into(),
            service: "db".into(),
            slot: Slot::Index(0),
        },
        part: Part { kind, service: "db".into(), target: target.to_owned(), replica: 0 },
        role: roles.into_iter().find(|known| known.as_str() == *role).expect("a role"),
        epoch: 1,
        data_as_of: WallMs(0),
        changed_at: WallMs(0),
        is_marked: rest != ["unmarked"],
        unsaved: None,
        is_expired: false,
        divergence: None,
        takeover: None,
        precedes_unclean_boot: false,
        is_retired_by_undo: false,
    };
    world.engine.volumes.entry(copy.location()).or_default();
    world.state.volume_copies.insert(key, Arc::new(copy));
    world.deliver(Input::StateChanged(Arc::new(world.state.clone())));
}

/// Removes a copy from the engine and from the state, as its node's work on volumes does.
pub(crate) fn remove_copy(world: &mut World, name: &str, number: &str) {
    let number = number.parse().expect("a number");
    let key = CopyKey { name: name.to_owned(), node: NodeId::from(NODE), number };
    let copy = world.state.volume_copies.remove(&key).expect("a copy");
    world.engine.volumes.remove(&copy.location());
    world.deliver(Input::StateChanged(Arc::new(world.state.clone())));
}

/// Records a move of `db` in a phase. `direction` is `in` or `out` for this node.
pub(crate) fn record_move(world: &mut World, direction: &str, phase: &str) {
    let [source, node] = if direction == "in" { ["other", NODE] } else { [NODE, "other"] };
    let phases = [DataPhase::Filling, DataPhase::Stopping, DataPhase::Succeeded];
    let operation = DataOperation {
        id: 1,
        group: jaco_fixtures::data::group_key(DEPLOYMENT, "db", 0),
        target: String::new(),
        work: DataWork::Move(MoveWork::new(source.into(), MoveOptions::default())),
        node: node.into(),
        phase: phases.into_iter().find(|known| known.as_str() == phase).expect("a phase"),
        created_at: WallMs(0),
        changed_at: WallMs(0),
        fault: None,
        target_wait: None,
    };
    world.state.data_operations.insert(1, Arc::new(operation));
    world.deliver(Input::StateChanged(Arc::new(world.state.clone())));
}
