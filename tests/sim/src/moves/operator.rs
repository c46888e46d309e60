//! An operator who moves groups, and does everything else to them meanwhile.
//!
//! Many commands are refused, which must change nothing. After the faults the operator lets all groups
//! run again, and moves one more.

use super::shop;
use crate::backups::{is_usable, records};
use crate::data_moves::BACKUP;
use crate::phase::Phase;
use crate::requests::{Owner, RequestKind};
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

impl World {
    pub(super) fn advance_move_operator(&mut self) {
        if self.requests.open().any(|request| request.owner == Owner::DataMover) {
            return;
        }
        let state = self.ledger.newest.clone();
        let command = if !state.deployments.contains_key(&shop::name()) {
            self.apply_shop()
        } else if self.phase != Phase::Chaos {
            self.resume_shop(&state).or_else(|| self.last_move(&state))
        } else if self.random.chance(ACTION_RATE) {
            let (action, _) = ACTIONS[self.random.weighted(&ACTIONS.map(|(_, weight)| weight))];
            self.command_for(action, &state)
        } else {
            None
        };
        if let Some(command) = command {
            self.start_request(Owner::DataMover, RequestKind::Command(command), None);
        }
    }

    fn command_for(&mut self, action: Action, state: &State) -> Option<Command> {
        let deployment = shop::name();
        let groups = state.groups_of(&deployment);
        let group = self.random.pick(&groups)?;
        Some(match action {
            Action::Move => records::change(DataChange::Move(self.draw_move(state, &group)?)),
            Action::Cancel => {
                let open = Vec::from_iter(state.open_operations());
                let group = self.random.pick(&open)?.group.clone();
                records::change(DataChange::Cancel { group })
            }
            Action::DrainWithData => self.drain_with_data(state, &groups, group.node?)?,
            Action::Resume => self.resume_shop(state)?,
            Action::Promote => self.promote_any(state, &groups)?,
            Action::RemoveCopy => self.remove_any_copy(state)?,
            Action::BackUp => {
                let group = groups.into_iter().find(|group| group.backup.is_some())?.key;
                records::change(DataChange::BackUp { group })
            }
            // Such a run would be the user's own, and no work that the stop has left.
            Action::RunJob if state.is_stopped(&deployment, &BACKUP.into()) => return None,
            Action::RunJob => shop::run_job(),
            Action::Restart => {
                let replica = self.random.pick(&Vec::from_iter(state.replicas.keys()))?.clone();
                let target = RestartTarget::Replica { replica };
                Command::Restart { target, in_place: self.random.chance(500) }
            }
            Action::Apply => self.apply_shop()?,
            Action::Stop => Command::Stop { deployment, services: BTreeSet::new() },
            Action::Delete => Command::Delete { deployment, volumes: self.random.chance(500) },
        })
    }

    fn draw_move(&mut self, state: &State, group: &DataGroup) -> Option<NewMove> {
        let others = state.nodes.keys().filter(|node| group.node.as_ref() != Some(*node));
        let node = self.random.pick(&Vec::from_iter(others))?.clone();
        let max_downtime = self.random.pick(&MAX_DOWNTIMES)?;
        let options = MoveOptions { max_downtime, ..MoveOptions::default() };
        Some(NewMove { group: group.key.clone(), node, options })
    }

    fn drain_with_data(
        &mut self,
        state: &State,
        groups: &[DataGroup],
        node: NodeId,
    ) -> Option<Command> {
        let local = groups.iter().filter(|group| group.node.as_ref() == Some(&node));
        let moves = local.map(|group| self.draw_move(state, group)).collect::<Option<_>>()?;
        let action = NodeAction::DrainWithData { drain: Drain::Move, moves };
        Some(Command::ManageNode { node, action })
    }

    fn remove_any_copy(&mut self, state: &State) -> Option<Command> {
        let retired = state.volume_copies.values().filter(|copy| copy.role == Role::Retired);
        let key = self.random.pick(&Vec::from_iter(retired))?.key.clone();
        self.moves.as_mut()?.promises.allow_removal(&key);
        Some(records::change(DataChange::RemoveCopy(key)))
    }

    fn apply_shop(&mut self) -> Option<Command> {
        let shop = &mut self.moves.as_mut()?.shop;
        shop.version += 1;
        shop.image += u64::from(self.random.chance(250));
        Some(shop.apply())
    }

    /// Returns the next command that a group needs to run, if any.
    fn resume_shop(&mut self, state: &State) -> Option<Command> {
        let deployment = state.deployments.get(&shop::name())?;
        if deployment.deleting.is_none() && !deployment.stopped.is_empty() {
            return Some(Command::Start { deployment: shop::name(), services: BTreeSet::new() });
        }
        let mut staying = state.nodes.values().filter(|node| node.leaving.is_none());
        if let Some(node) = staying.find(|node| !node.schedulable) {
            let action = NodeAction::Uncordon;
            return Some(Command::ManageNode { node: node.id.clone(), action });
        }
        self.restore_lost_data(state, &shop::name())
    }

    /// Returns a move, until one has succeeded after the faults.
    fn last_move(&mut self, state: &State) -> Option<Command> {
        if self.moves.as_ref()?.has_moved_since_chaos() || state.open_operations().next().is_some()
        {
            return None;
        }
        let group = self.random.pick(&state.groups_of(&shop::name()))?;
        let new = self.draw_move(state, &group).filter(|new| is_usable(state, &new.node))?;
        Some(records::change(DataChange::Move(new)))
    }
}
