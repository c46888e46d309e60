//! An operator who joins and divides groups, and moves, backs up and restores them.
//!
//! Many commands are refused, which must change nothing.

use super::forum::{self, Forum, Search};
use super::repositories::restore_command;
use crate::backups::{self, records};
use crate::requests::{Owner, RequestKind, start_request};
use crate::standbys::{move_to, promotion_of};
use crate::world::World;
use jaco_model::NodeId;
use jaco_model::command::{Command, DataChange, NewMove, NodeAction, RestartTarget};
use jaco_model::entity::{Drain, MoveOptions};
use jaco_state::State;

/// Per mille of the ticks at which the operator acts.
const ACTION_RATE: u64 = 70;

const ACTIONS: [(Action, u64); 12] = [
    (Action::ToggleKeys, 6),
    (Action::ToggleSearch, 4),
    (Action::Gather, 6),
    (Action::MoveToStandby, 3),
    (Action::MoveAnywhere, 2),
    (Action::BackUp, 6),
    (Action::RestoreGroup, 4),
    (Action::RestoreService, 5),
    (Action::PromoteCopy, 2),
    (Action::Cancel, 1),
    (Action::Update, 2),
    (Action::Restart, 2),
];

/// A command of the operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Moves `standby` and `backup` from the top level into the services, or back.
    ToggleKeys,
    /// Adds `search`, or changes whether it stays out.
    ToggleSearch,
    /// Moves a group to the node of the database.
    Gather,
    MoveToStandby,
    MoveAnywhere,
    BackUp,
    RestoreGroup,
    RestoreService,
    PromoteCopy,
    PromoteStandby,
    Cancel,
    Update,
    Restart,
}

pub(super) fn is_busy(world: &World) -> bool {
    world.requests.open().any(|request| request.owner == Owner::DataMover)
}

pub(super) fn meddle(world: &mut World) {
    if world.random.chance(ACTION_RATE) {
        let (action, _) = ACTIONS[world.random.weighted(&ACTIONS.map(|(_, weight)| weight))];
        act(world, action);
    }
}

pub(super) fn act(world: &mut World, action: Action) {
    let state = world.ledger.newest.clone();
    if !is_busy(world)
        && let Some(command) = site_command(world, action, &state)
    {
        world
            .trace
            .note(world.now, &[29, action as u64], || format!("--- the operator does {action:?}"));
        start_request(world, Owner::DataMover, RequestKind::Command(command), None);
    }
}

fn site_command(world: &mut World, action: Action, state: &State) -> Option<Command> {
    let groups = state.groups_of(&forum::name());
    let group = world.random.pick(&groups)?;
    let any_node = world.random.pick(&Vec::from_iter(state.nodes.keys()))?.clone();
    match action {
        Action::ToggleKeys => revise(world, |forum| forum.is_joined = !forum.is_joined),
        Action::ToggleSearch => revise(world, |forum| {
            forum.search = match forum.search {
                Search::Absent | Search::Separate => Search::Member,
                Search::Member => Search::Separate,
            };
        }),
        Action::Update => revise(world, |forum| forum.version += 1),
        Action::Gather => {
            let node = forum::database_group(state)?.node?;
            let apart = groups.into_iter().find(|group| group.node.as_ref() != Some(&node))?;
            Some(move_to(apart.key, node))
        }
        Action::MoveToStandby => {
            let node = state.whole_standby(&group.key)?.node.clone();
            Some(move_to(group.key, node))
        }
        Action::MoveAnywhere => Some(move_to(group.key, any_node)),
        Action::BackUp => Some(records::change(DataChange::BackUp { group: group.key })),
        Action::RestoreGroup => restore_command(world, &group, None, any_node).ok(),
        Action::RestoreService => {
            let (id, service) =
                world.random.pick(&world.sites.as_ref()?.repositories.contents())?;
            let group = forum::group_of(state, &service)?;
            restore_command(world, &group, Some((&id, &service)), group.node.clone()?).ok()
        }
        Action::PromoteCopy => backups::promote_any(world, state, &groups),
        Action::PromoteStandby => promotion_of(state, &group),
        Action::Cancel => Some(records::change(DataChange::Cancel { group: group.key })),
        Action::Restart => {
            let replica = world.random.pick(&Vec::from_iter(state.replicas.keys()))?.clone();
            let target = RestartTarget::Replica { replica };
            Some(Command::Restart { target, in_place: world.random.chance(500) })
        }
    }
}

fn revise(world: &mut World, change: impl FnOnce(&mut Forum)) -> Option<Command> {
    let forum = &mut world.sites.as_mut()?.forum;
    change(forum);
    Some(forum.apply())
}

/// Sends `jaco node drain --with-data`, with any other node for each group.
pub(super) fn drain_with_data(world: &mut World, node: &NodeId) {
    let state = world.ledger.newest.clone();
    let others = Vec::from_iter(state.nodes.keys().filter(|other| *other != node).cloned());
    let mut moves = Vec::new();
    for group in state.groups_of(&forum::name()) {
        if group.node.as_ref() == Some(node)
            && let Some(node) = world.random.pick(&others)
        {
            moves.push(NewMove { group: group.key, node, options: MoveOptions::default() });
        }
    }
    let action = NodeAction::DrainWithData { drain: Drain::Move, moves };
    let command = Command::ManageNode { node: node.clone(), action };
    start_request(world, Owner::DataMover, RequestKind::Command(command), None);
}
