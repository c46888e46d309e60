//! Moves, restores and promotions for the scripts, with nodes that perform them at once.

use super::World;
use jaco_fixtures::data as fixtures;
use jaco_model::command::{DataChange, DataReport, MoveReport, NewMove, NewPromotion, NewRestore};
use jaco_model::entity::{
    DataOperation, DataPhase, DataWork, MoveEstimate, MoveOptions, NodeStatus, Part,
    RestoreOptions, Role,
};
use jaco_model::{Millis, NodeId, WallMs};
use jaco_state::{DataGroup, State};

const TARGET: &str = "offsite";

impl World {
    /// `to` is a node, or for a promotion the number of a copy.
    pub(super) fn start_switch(&self, verb: &str, service: &str, to: &str) -> Vec<String> {
        let deployment = self.documents.name.as_str().into();
        let found = self.daemon.state().find_group(&deployment, &service.into(), None).unwrap();
        let group = found.key.clone();
        let change = match verb {
            "move" => DataChange::Move(NewMove {
                group,
                node: to.into(),
                options: MoveOptions::default(),
            }),
            "promote" => {
                let number = to.parse().unwrap();
                DataChange::Promote(NewPromotion { group, number, node: None, skips_jobs: false })
            }
            _ => {
                let target = DataChange::StoreTarget(fixtures::target(TARGET));
                self.daemon.commit(fixtures::change(target)).unwrap();
                DataChange::Restore(NewRestore {
                    from: group.clone(),
                    member: None,
                    group,
                    target: TARGET.to_owned(),
                    backup: fixtures::backup(WallMs(0), parts(&found)),
                    node: to.into(),
                    options: RestoreOptions::default(),
                    replay: None,
                })
            }
        };
        self.commit(fixtures::change(change))
    }

    /// Sends the next report of each operation and copy on a node that is up.
    pub(super) fn advance_switches(&self) {
        let state = self.daemon.state();
        let mut reports = Vec::new();
        for operation in state.open_operations() {
            reports.extend(next_report(&state, operation).map(|report| (&operation.node, report)));
        }
        let unmarked = state.volume_copies.values().filter(|copy| !copy.is_marked);
        for copy in unmarked.filter(|copy| copy.role != Role::Filling) {
            let report = DataReport::Marked { copy: copy.key.clone(), role: copy.role };
            reports.push((&copy.key.node, report));
        }
        for (node, report) in reports {
            if !self.is_down(node) {
                self.daemon.commit(fixtures::report(node, report)).unwrap();
            }
        }
    }

    pub(super) fn remove_retired_copies(&self) -> Vec<String> {
        let state = self.daemon.state();
        let retired = state.volume_copies.values().filter(|copy| copy.role == Role::Retired);
        let removals = retired.map(|copy| DataChange::RemoveCopy(copy.key.clone()));
        let refusals = removals.flat_map(|change| self.commit(fixtures::change(change))).collect();
        self.advance_switches();
        refusals
    }

    pub(super) fn is_down(&self, node: &NodeId) -> bool {
        self.daemon.state().nodes.get(node).is_some_and(|node| node.status == NodeStatus::Down)
    }
}

fn parts(group: &DataGroup) -> Vec<Part> {
    group.parts.iter().map(|(part, _)| part.clone()).collect()
}

fn next_report(state: &State, open: &DataOperation) -> Option<DataReport> {
    let operation = open.id;
    let anonymous = Vec::new();
    let step = match (&open.work, open.phase) {
        (DataWork::Restore(_) | DataWork::Promote(_), DataPhase::Waiting) => {
            return Some(DataReport::Filled { operation, anonymous });
        }
        (DataWork::Move(_), DataPhase::Waiting) => {
            MoveReport::Listed { parts: parts(&state.group(&open.group)?) }
        }
        (DataWork::Move(work), DataPhase::Filling) if work.estimate.is_none() => {
            let estimate = MoveEstimate { size: 1_000, downtime: Millis::secs(1) };
            MoveReport::Close { estimate, anonymous }
        }
        (DataWork::Move(_), DataPhase::Finishing) => MoveReport::Finished,
        _ => return None,
    };
    Some(DataReport::Move { operation, step })
}
