//! An operator who promotes, and does everything else to groups with a standby.
//!
//! Many commands are refused, which must change nothing. After the faults the operator brings back each
//! group that waits for a user.

use super::{Milestone, bank, count};
use crate::backups::{self, records};
use crate::phase::Phase;
use crate::queue::{Micros, SECOND};
use crate::requests::{Owner, RequestKind, start_request};
use crate::world::World;
use jaco_model::NodeId;
use jaco_model::command::{Command, DataChange, NewMove, RestartTarget};
use jaco_model::entity::{GroupKey, MoveOptions};
use jaco_queries::awaited_promotion;
use jaco_state::{DataGroup, State};

/// The time after the last fault in which primaries return by themselves.
const RETURN_TIME: Micros = 12 * SECOND;

/// Per mille of the ticks at which the operator repeats a repair.
const REPAIR_RATE: u64 = 250;

const ACTIONS: [(Action, u64); 9] = [
    (Action::MoveToStandby, 8),
    (Action::MoveAnywhere, 5),
    (Action::PromoteCopy, 3),
    (Action::Restore, 2),
    (Action::ToggleKey, 3),
    (Action::RemoveCopy, 2),
    (Action::Cancel, 1),
    (Action::Apply, 1),
    (Action::Restart, 1),
];

#[derive(Clone, Copy, Debug)]
enum Action {
    MoveToStandby,
    MoveAnywhere,
    PromoteCopy,
    Restore,
    /// Removes `standby` from the services, or adds it again.
    ToggleKey,
    RemoveCopy,
    Cancel,
    Apply,
    Restart,
}

/// The habits of the operator, each in per mille of the ticks.
#[derive(Clone, Copy, Debug)]
pub(super) struct Habits {
    pub(super) action_rate: u64,
    /// It counts while a primary is lost.
    pub(super) promotion_rate: u64,
}

pub(super) fn advance_standby_operator(world: &mut World) {
    if world.requests.open().any(|request| request.owner == Owner::DataMover) {
        return;
    }
    let state = world.ledger.newest.clone();
    let command = match world.phase {
        Phase::Chaos => meddle(world, &state),
        Phase::Heal { since, .. } => repair(world, &state, world.now - since),
        Phase::Setup | Phase::Over => None,
    };
    if let Some(command) = command {
        world.trace.note(world.now, &[29], || match &command {
            Command::ChangeData { change } => format!("--- the operator asks for {change:?}"),
            other => format!("--- the operator asks for `{}`", other.describe().name),
        });
        start_request(world, Owner::DataMover, RequestKind::Command(command), None);
    }
}

fn meddle(world: &mut World, state: &State) -> Option<Command> {
    let scenario = world.standbys.as_ref()?;
    let Habits { action_rate, promotion_rate } = scenario.habits;
    let may_promote = !scenario.is_quiet || scenario.has_rescue() || scenario.play.awaits_switch();
    if may_promote && world.random.chance(promotion_rate) {
        let groups = state.groups_of(&bank::name());
        return groups.iter().find_map(|group| promotion_of(state, group));
    }
    if !world.random.chance(action_rate) {
        return None;
    }
    let (action, _) = ACTIONS[world.random.weighted(&ACTIONS.map(|(_, weight)| weight))];
    let group = world.random.pick(&state.groups_of(&bank::name()))?;
    standby_command(world, action, state, group)
}

fn standby_command(
    world: &mut World,
    action: Action,
    state: &State,
    group: DataGroup,
) -> Option<Command> {
    Some(match action {
        Action::MoveToStandby => {
            let node = state.whole_standby(&group.key)?.node.clone();
            move_to(group.key, node)
        }
        Action::MoveAnywhere => {
            move_to(group.key, world.random.pick(&Vec::from_iter(state.nodes.keys()))?.clone())
        }
        Action::PromoteCopy => backups::promote_any(world, state, &[group])?,
        Action::Restore => backups::restore_anywhere(world, state, &group)?,
        Action::ToggleKey => toggle_key(world, state)?,
        Action::RemoveCopy => {
            let kept = state.volume_copies.values().filter(|copy| copy.role.is_set_aside());
            let key = world.random.pick(&Vec::from_iter(kept))?.key.clone();
            world.standbys.as_mut()?.writes.removable.insert(key.clone());
            records::change(DataChange::RemoveCopy(key))
        }
        Action::Cancel => records::change(DataChange::Cancel { group: group.key }),
        Action::Apply => {
            let bank = &mut world.standbys.as_mut()?.bank;
            bank.version += 1;
            bank.apply()
        }
        Action::Restart => {
            let replica = world.random.pick(&Vec::from_iter(state.replicas.keys()))?.clone();
            let target = RestartTarget::Replica { replica };
            Command::Restart { target, in_place: world.random.chance(500) }
        }
    })
}

fn toggle_key(world: &mut World, state: &State) -> Option<Command> {
    let has_standbys = !state.standbys.is_empty();
    if has_standbys {
        count(world, Milestone::KeyRemoval);
    }
    let scenario = world.standbys.as_mut()?;
    let copies = state.placed_standbys().flat_map(|(_, place)| place.copies.clone());
    scenario.writes.removable.extend(copies);
    scenario.bank.has_key = !has_standbys;
    Some(scenario.bank.apply())
}

/// Returns the next command that a group needs to run and to have a standby, if any.
fn repair(world: &mut World, state: &State, healed_for: Micros) -> Option<Command> {
    if !world.random.chance(REPAIR_RATE) {
        return None;
    }
    if state.standbys.is_empty() {
        return toggle_key(world, state);
    }
    if healed_for < RETURN_TIME {
        return None;
    }
    let mut groups = state.groups_of(&bank::name());
    groups.retain(|group| state.open_operation(&group.key).is_none());
    for group in groups {
        if state.lost_primary(&group).is_some() {
            return promotion_of(state, &group)
                .or_else(|| backups::restore_anywhere(world, state, &group));
        }
        if has_no_primary(state, &group) {
            return backups::promote_any(world, state, &[group]);
        }
    }
    backups::restore_lost_data(world, state, &bank::name())
}

pub(crate) fn move_to(group: GroupKey, node: NodeId) -> Command {
    records::change(DataChange::Move(NewMove { group, node, options: MoveOptions::default() }))
}

/// Returns `jaco promote` for a group whose primary is lost.
pub(crate) fn promotion_of(state: &State, group: &DataGroup) -> Option<Command> {
    state.check_standby_promotion(group).ok()?;
    let change = DataChange::PromoteStandby { group: group.key.clone(), skips_jobs: false };
    Some(records::change(change))
}

/// Returns true for a group that waits for `promote --copy`.
fn has_no_primary(state: &State, group: &DataGroup) -> bool {
    let key = &group.key;
    let record = state.current(&key.deployment);
    let service = record.and_then(|record| record.spec.services.get(&key.service));
    service.is_some_and(|spec| awaited_promotion(state, &key.deployment, spec, &key.slot).is_some())
}
