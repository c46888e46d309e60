//! The scenario of backups and restores of volumes: its deployment and its operator.
//!
//! `driver` and `holds` stand in for a node's part, with the product's choice of work. `checks` has
//! the invariants.

mod checks;
mod cluster_backup;
mod driver;
mod holds;
pub(crate) mod records;

pub(crate) use checks::name_of;
pub(crate) use driver::Driver;
pub(crate) use holds::Note;

use crate::phase::Phase;
use crate::plan::Plan;
use crate::queue::SECOND;
use crate::random::Random;
use crate::requests::{Owner, RequestKind};
use crate::world::World;
use jaco_model::command::{Command, DataChange, NewPromotion, RestartTarget};
use jaco_model::entity::{DataPhase, DataWork, NodeStatus, Role};
use jaco_model::spec::Capture;
use jaco_model::{DeploymentName, Millis, NodeId, WallMs};
use jaco_state::{DataGroup, State};
use records::restore;
use std::collections::BTreeSet;
use std::ops::Range;

/// The seeds that run the scenario.
pub const BACKUP_SEEDS: Range<u64> = 3_000_000_000..4_000_000_000;

/// With these names, the faults and the check of invariant 19 apply to the singleton.
const DEPLOYMENT: &str = "stateful";
const SINGLETON: &str = "singleton";
/// The service whose replicas have data of their own.
const RING: &str = "ring";
const RING_REPLICAS: u32 = 3;

/// The state of the scenario.
#[derive(Debug)]
pub(crate) struct Backups {
    capture: Capture,
    /// The second of each minute at which all groups are due.
    second: u64,
    /// The ids of the operations that have succeeded.
    pub(crate) backups: BTreeSet<u64>,
    pub(crate) restores: BTreeSet<u64>,
    pub(crate) promotions: BTreeSet<u64>,
    /// The times of the cluster's schedule whose backups are in the target.
    of_cluster: BTreeSet<WallMs>,
}

impl Backups {
    pub(crate) fn new(random: &mut Random) -> Backups {
        let max_pause = Millis::secs(20);
        let captures = [Capture::Pause { max_pause }, Capture::Stop { max_pause }];
        let (capture, second) = (random.pick(&captures).unwrap_or_default(), random.below(60));
        Backups {
            capture,
            second,
            backups: BTreeSet::new(),
            restores: BTreeSet::new(),
            promotions: BTreeSet::new(),
            of_cluster: BTreeSet::new(),
        }
    }

    /// Returns the commands that add the target and the deployment.
    pub(crate) fn commands(&self) -> [Command; 2] {
        [records::target(), records::deployment(&self.capture, self.second)]
    }
}

impl Plan {
    /// Leaves out the clients, and gives operations the time to get through between faults.
    pub(crate) fn with_backups(self, random: &mut Random) -> Plan {
        let founders = [3, 4][random.weighted(&[2, 1])];
        Plan {
            chaos: random.between(40, 60) * SECOND,
            first_fault: random.between(1, 10) * SECOND,
            fault_every: random.between(2, 8) * SECOND,
            clients: 0,
            ..self.with_plain_cluster(founders)
        }
    }
}

impl World {
    /// Lets the nodes and the operator take their next steps.
    pub(crate) fn advance_backups(&mut self) {
        let Some(scenario) = &mut self.backups else { return };
        let state = self.ledger.newest.clone();
        for done in state
            .data_operations
            .values()
            .filter(|operation| operation.phase == DataPhase::Succeeded)
        {
            match done.work {
                DataWork::Restore(_) => scenario.restores.insert(done.id),
                DataWork::Promote(_) => scenario.promotions.insert(done.id),
                _ => scenario.backups.insert(done.id),
            };
        }
        self.drive_all_volumes();
        self.drive_cluster_backups();
        if self.requests.open().any(|request| request.owner == Owner::DataMover) {
            return;
        }
        let command = match self.phase {
            Phase::Chaos if self.random.chance(120) => self.change_data(&state),
            Phase::Heal { .. } => self.restore_lost_data(&state, &DEPLOYMENT.into()),
            _ => None,
        };
        if let Some(command) = command {
            self.start_request(Owner::DataMover, RequestKind::Command(command), None);
        }
    }

    /// Lets each node take the next steps of its backups, restores and moves.
    pub(crate) fn drive_all_volumes(&mut self) {
        for host in self.hosts.iter().map(|host| host.id).collect::<Vec<_>>() {
            self.end_abandoned_pauses(host);
            self.drive_volumes(host);
        }
    }

    /// Returns a random command. Many are refused, which must change nothing.
    fn change_data(&mut self, state: &State) -> Option<Command> {
        let groups = state.groups_of(&DEPLOYMENT.into());
        let mut lost = groups.clone();
        lost.retain(|group| group.node.as_ref().is_some_and(|node| !is_usable(state, node)));
        if let Some(group) = self.random.pick(&lost)
            && self.random.chance(500)
        {
            return self.restore_anywhere(state, &group);
        }
        let group = self.random.pick(&groups)?;
        if self.random.chance(300)
            && let Some(promotion) = self.promote_any(state, &groups)
        {
            return Some(promotion);
        }
        let change = match self.random.weighted(&[8, 2, 2, 2, 2, 1]) {
            0 => DataChange::BackUp { group: group.key },
            1 => return Some(restore(state, &group, group.node.clone()?)),
            2 => return self.restore_anywhere(state, &group),
            3 => {
                let open = Vec::from_iter(state.open_operations());
                DataChange::Cancel { group: self.random.pick(&open)?.group.clone() }
            }
            4 => {
                let retired =
                    state.volume_copies.values().filter(|copy| copy.role == Role::Retired);
                DataChange::RemoveCopy(self.random.pick(&Vec::from_iter(retired))?.key.clone())
            }
            _ => {
                let replica = self.random.pick(&Vec::from_iter(state.replicas.keys()))?.clone();
                let target = RestartTarget::Replica { replica };
                return Some(Command::Restart { target, in_place: self.random.chance(500) });
            }
        };
        Some(records::change(change))
    }

    /// Promotes any retired copy, on whichever node.
    pub(crate) fn promote_any(&mut self, state: &State, groups: &[DataGroup]) -> Option<Command> {
        let mut promotions = Vec::new();
        for group in groups {
            promotions.extend(state.retired_sets(group).iter().map(|set| NewPromotion {
                group: group.key.clone(),
                number: set.number(),
                node: Some(set.node.clone()),
                skips_jobs: false,
            }));
        }
        Some(records::change(DataChange::Promote(self.random.pick(&promotions)?)))
    }

    /// Restores a group whose node was removed, or is being removed.
    pub(crate) fn restore_lost_data(
        &mut self,
        state: &State,
        deployment: &DeploymentName,
    ) -> Option<Command> {
        let leaves = |node| state.nodes.get(node).is_none_or(|node| node.leaving.is_some());
        let groups = state.groups_of(deployment);
        let mut idle = groups.iter().filter(|group| state.open_operation(&group.key).is_none());
        let group = idle.find(|group| group.node.as_ref().is_some_and(leaves))?;
        self.restore_anywhere(state, group)
    }

    pub(crate) fn restore_anywhere(&mut self, state: &State, group: &DataGroup) -> Option<Command> {
        let nodes = Vec::from_iter(state.nodes.keys().filter(|node| is_usable(state, node)));
        Some(restore(state, group, self.random.pick(&nodes)?.clone()))
    }
}

pub(crate) fn is_usable(state: &State, node: &NodeId) -> bool {
    let node = state.nodes.get(node).filter(|node| node.status == NodeStatus::Ready);
    node.is_some_and(|node| node.schedulable && node.leaving.is_none() && !node.lacks_engine())
}
