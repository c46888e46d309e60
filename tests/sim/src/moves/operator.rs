//! An operator who moves groups, and does everything else to them meanwhile.
//!
//! Many commands are refused, which must change nothing. After the faults the operator lets all groups
//! run again, and moves one more.

use super::shop;
use crate::backups::{self, is_usable, records};
use crate::data_moves::BACKUP;
use crate::phase::Phase;
use crate::requests::{Owner, RequestKind, start_request};
use crate::world::World;
use jaco_model::command::{Command, DataChange, NewMove, NodeAction, RestartTarget};
use jaco_model::entity::{Drain, MoveOptions, Role};
use jaco_model::{Millis, NodeId};
use jaco_state::{DataGroup, State};
use std::collections::BTreeSet;

/// Per mille of the ticks at which the operator acts.
const ACTION_RATE: u64 = 220;

const ACTIONS: [(Action, u64); 12] = [
    (Action::Move, 60),
    (Action::Cancel, 3),
    (Action::DrainWithData, 4),
    (Action::Resume, 10),
    (Action::Promote, 4),
    (Action::RemoveCopy, 2),
    (Action::BackUp, 3),
    (Action::RunJob, 5),
    (Action::Restart, 2),
    (Action::Apply, 3),
    (Action::Stop, 1),
    (Action::Delete, 1),
];

/// The limits of the downtime. A move meets the lower ones after a slow stop or a fault.
const MAX_DOWNTIMES: [Millis; 3] = [MoveOptions::MAX_DOWNTIME, Millis::secs(20), Millis::secs(8)];

#[derive(Clone, Copy, Debug)]
enum Action {
    Move,
    Cancel,
    DrainWithData,
    /// Undoes a drain, a stop or the loss of data.
    Resume,
    Promote,
    RemoveCopy,
    BackUp,
    RunJob,
    Restart,
    Apply,
    Stop,
    Delete,
}

pub(super) fn advance_move_operator(world: &mut World) {
    if world.requests.open().any(|request| request.owner == Owner::DataMover) {
        return;
    }
    let state = world.ledger.newest.clone();
    let command = if !state.deployments.contains_key(&shop::name()) {
        apply_shop(world)
    } else if world.phase != Phase::Chaos {
        resume_shop(world, &state).or_else(|| last_move(world, &state))
    } else if world.random.chance(ACTION_RATE) {
        let (action, _) = ACTIONS[world.random.weighted(&ACTIONS.map(|(_, weight)| weight))];
        command_for(world, action, &state)
    } else {
        None
    };
    if let Some(command) = command {
        start_request(world, Owner::DataMover, RequestKind::Command(command), None);
    }
}

fn command_for(world: &mut World, action: Action, state: &State) -> Option<Command> {
    let deployment = shop::name();
    let groups = state.groups_of(&deployment);
    let group = world.random.pick(&groups)?;
    Some(match action {
        Action::Move => records::change(DataChange::Move(draw_move(world, state, &group)?)),
        Action::Cancel => {
            let open = Vec::from_iter(state.open_operations());
            let group = world.random.pick(&open)?.group.clone();
            records::change(DataChange::Cancel { group })
        }
        Action::DrainWithData => drain_with_data(world, state, &groups, group.node?)?,
        Action::Resume => resume_shop(world, state)?,
        Action::Promote => backups::promote_any(world, state, &groups)?,
        Action::RemoveCopy => remove_any_copy(world, state)?,
        Action::BackUp => {
            let group = groups.into_iter().find(|group| group.backup.is_some())?.key;
            records::change(DataChange::BackUp { group })
        }
        // Such a run would be the user's own, and no work that the stop has left.
        Action::RunJob if state.is_stopped(&deployment, &BACKUP.into()) => return None,
        Action::RunJob => shop::run_job(),
        Action::Restart => {
            let replica = world.random.pick(&Vec::from_iter(state.replicas.keys()))?.clone();
            let target = RestartTarget::Replica { replica };
            Command::Restart { target, in_place: world.random.chance(500) }
        }
        Action::Apply => apply_shop(world)?,
        Action::Stop => Command::Stop { deployment, services: BTreeSet::new() },
        Action::Delete => {
            let choices = [(false, false), (false, false), (true, false), (true, true)];
            let (volumes, purge) = world.random.pick(&choices)?;
            Command::Delete { deployment, volumes, purge }
        }
    })
}

fn draw_move(world: &mut World, state: &State, group: &DataGroup) -> Option<NewMove> {
    let others = state.nodes.keys().filter(|node| group.node.as_ref() != Some(*node));
    let node = world.random.pick(&Vec::from_iter(others))?.clone();
    let max_downtime = world.random.pick(&MAX_DOWNTIMES)?;
    let options = MoveOptions { max_downtime, ..MoveOptions::default() };
    Some(NewMove { group: group.key.clone(), node, options })
}

fn drain_with_data(
    world: &mut World,
    state: &State,
    groups: &[DataGroup],
    node: NodeId,
) -> Option<Command> {
    let local = groups.iter().filter(|group| group.node.as_ref() == Some(&node));
    let moves = local.map(|group| draw_move(world, state, group)).collect::<Option<_>>()?;
    let action = NodeAction::DrainWithData { drain: Drain::Move, moves };
    Some(Command::ManageNode { node, action })
}

fn remove_any_copy(world: &mut World, state: &State) -> Option<Command> {
    let retired = state.volume_copies.values().filter(|copy| copy.role == Role::Retired);
    let key = world.random.pick(&Vec::from_iter(retired))?.key.clone();
    world.moves.as_mut()?.promises.allow_removal(&key);
    Some(records::change(DataChange::RemoveCopy(key)))
}

fn apply_shop(world: &mut World) -> Option<Command> {
    let shop = &mut world.moves.as_mut()?.shop;
    shop.version += 1;
    shop.image += u64::from(world.random.chance(250));
    Some(shop.apply())
}

/// Returns the next command that a group needs to run, if any.
fn resume_shop(world: &mut World, state: &State) -> Option<Command> {
    let deployment = state.deployments.get(&shop::name())?;
    if deployment.deleting.is_none() && !deployment.stopped.is_empty() {
        return Some(Command::Start { deployment: shop::name(), services: BTreeSet::new() });
    }
    let mut staying = state.nodes.values().filter(|node| node.leaving.is_none());
    if let Some(node) = staying.find(|node| !node.schedulable) {
        let action = NodeAction::Uncordon;
        return Some(Command::ManageNode { node: node.id.clone(), action });
    }
    backups::restore_lost_data(world, state, &shop::name())
}

/// Returns a move, until one has succeeded after the faults.
fn last_move(world: &mut World, state: &State) -> Option<Command> {
    if world.moves.as_ref()?.has_moved_since_chaos() || state.open_operations().next().is_some() {
        return None;
    }
    let group = world.random.pick(&state.groups_of(&shop::name()))?;
    let new = draw_move(world, state, &group).filter(|new| is_usable(state, &new.node))?;
    Some(records::change(DataChange::Move(new)))
}
