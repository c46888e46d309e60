//! The scenario of backups and restores of volumes: its deployment and its operator.
//!
//! `driver`, `holds`, `pauses`, `local` and `retired` stand in for a node's part, with the product's choice
//! of work. `checks` has the invariants.

mod checks;
mod cluster_backup;
mod driver;
mod frequent;
mod holds;
mod local;
mod pauses;
pub(crate) mod records;
mod retired;
mod upgrades;

pub(crate) use checks::{
    check_backups_ended, check_copies_before_start, check_groups_run, check_no_replaced_instance,
    check_operations_ended, name_of, switches_copies,
};
pub(crate) use cluster_backup::check_cluster_backed_up;
pub(crate) use driver::Driver;
pub(crate) use holds::{
    Note, RESERVE_MAX, begin_hold, new_hold_id, notify_holder, release_hold, remind_of_holds,
    reserve_hold, take_hold_notice,
};
pub(crate) use local::{
    LocalDirectory, advance_local_backups, check_local_backups_reported, delay_deploy_backup,
    find_snapshot, takes_all_local_backups,
};
pub(crate) use pauses::{check_no_starved_check, pauses_of, run_suspended_checks};
pub(crate) use retired::advance_retired_volumes;

use crate::bug::Bug;
use crate::phase::Phase;
use crate::plan::Plan;
use crate::queue::SECOND;
use crate::random::Random;
use crate::requests::{Owner, RequestKind, start_request};
use crate::world::World;
use jaco_model::command::{Command, DataChange, NewPromotion, RestartTarget};
use jaco_model::entity::{DataPhase, DataWork, NodeStatus, Role};
use jaco_model::spec::Capture;
use jaco_model::{DeploymentName, Millis, NodeId, WallMs};
use jaco_runtime_core::{EngineEvent, Health};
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

/// Faults and commands are this many times rarer in a calm run.
const CALM_SLOWDOWN: u64 = 6;

/// The state of the scenario.
#[derive(Debug)]
pub(crate) struct Backups {
    capture: Capture,
    /// The second of each minute at which all groups are due.
    second: u64,
    /// The operator and the faults leave the frequent backups time to pause again and again.
    is_calm: bool,
    /// The ids of the operations that have succeeded.
    pub(crate) backups: BTreeSet<u64>,
    pub(crate) restores: BTreeSet<u64>,
    pub(crate) promotions: BTreeSet<u64>,
    pub(crate) upgrades: BTreeSet<u64>,
    /// The times of the cluster's schedule whose backups are in the target.
    of_cluster: BTreeSet<WallMs>,
}

impl Backups {
    pub(crate) fn new(bug: Option<Bug>, random: &mut Random) -> Backups {
        let max_pause = Millis::secs(20);
        let captures = [Capture::Pause { max_pause }, Capture::Stop { max_pause }];
        let mut capture = random.pick(&captures).unwrap_or_default();
        let mut second = random.below(60);
        if bug.is_some_and(Bug::is_of_frequent_backups) {
            capture = Capture::Pause { max_pause };
            second |= 3;
        }
        let is_calm = records::has_every(&capture, second) && second % 4 == 3;
        Backups {
            capture,
            second,
            is_calm,
            backups: BTreeSet::new(),
            restores: BTreeSet::new(),
            promotions: BTreeSet::new(),
            upgrades: BTreeSet::new(),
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
    pub(crate) fn with_backups(self, scenario: Option<&Backups>, random: &mut Random) -> Plan {
        let Some(scenario) = scenario else { return self };
        let founders = [3, 4][random.weighted(&[2, 1])];
        let slowdown = if scenario.is_calm { CALM_SLOWDOWN } else { 1 };
        Plan {
            chaos: random.between(40, 60) * SECOND,
            first_fault: random.between(1, 10) * SECOND,
            fault_every: random.between(2, 8) * slowdown * SECOND,
            clients: 0,
            ..self.with_plain_cluster(founders)
        }
    }
}

/// Lets the nodes and the operator take their next steps.
pub(crate) fn advance_backups(world: &mut World) {
    let Some(scenario) = &mut world.backups else { return };
    let command_rate = if scenario.is_calm { 120 / CALM_SLOWDOWN } else { 120 };
    let state = world.ledger.newest.clone();
    for done in
        state.data_operations.values().filter(|operation| operation.phase == DataPhase::Succeeded)
    {
        match done.work {
            DataWork::Restore(_) => scenario.restores.insert(done.id),
            DataWork::Promote(_) => scenario.promotions.insert(done.id),
            DataWork::Upgrade(_) => scenario.upgrades.insert(done.id),
            _ => scenario.backups.insert(done.id),
        };
    }
    drive_all_volumes(world);
    cluster_backup::drive_cluster_backups(world);
    if world.requests.open().any(|request| request.owner == Owner::DataMover) {
        return;
    }
    let command = match world.phase {
        Phase::Chaos if world.random.chance(command_rate) => change_data(world, &state),
        Phase::Heal { .. } => restore_lost_data(world, &state, &DEPLOYMENT.into()),
        _ => None,
    };
    if let Some(command) = command {
        start_request(world, Owner::DataMover, RequestKind::Command(command), None);
    }
}

/// Lets each node take the next steps of its backups, restores and moves.
pub(crate) fn drive_all_volumes(world: &mut World) {
    for host in world.hosts.iter().map(|host| host.id).collect::<Vec<_>>() {
        holds::end_abandoned_pauses(world, host);
        for container in world.hosts[host.0].engine.run_health_checks(world.now) {
            world.announce(host, container, EngineEvent::Health(Health::Healthy));
        }
        driver::drive_volumes(world, host);
    }
}

/// Returns a random command. Many are refused, which must change nothing.
fn change_data(world: &mut World, state: &State) -> Option<Command> {
    let groups = state.groups_of(&DEPLOYMENT.into());
    let mut lost = groups.clone();
    lost.retain(|group| group.node.as_ref().is_some_and(|node| !is_usable(state, node)));
    if let Some(group) = world.random.pick(&lost)
        && world.random.chance(500)
    {
        return restore_anywhere(world, state, &group);
    }
    if world.random.chance(200) {
        return upgrades::command(world, state);
    }
    let group = world.random.pick(&groups)?;
    if world.random.chance(300)
        && let Some(promotion) = promote_any(world, state, &groups)
    {
        return Some(promotion);
    }
    let change = match world.random.weighted(&[8, 2, 2, 2, 2, 1]) {
        0 => DataChange::BackUp { group: group.key },
        1 => return Some(restore(state, &group, group.node.clone()?)),
        2 => return restore_anywhere(world, state, &group),
        3 => {
            let open = Vec::from_iter(state.open_operations());
            DataChange::Cancel { group: world.random.pick(&open)?.group.clone() }
        }
        4 => {
            let retired = state.volume_copies.values().filter(|copy| copy.role == Role::Retired);
            DataChange::RemoveCopy(world.random.pick(&Vec::from_iter(retired))?.key.clone())
        }
        _ => {
            let replica = world.random.pick(&Vec::from_iter(state.replicas.keys()))?.clone();
            let target = RestartTarget::Replica { replica };
            return Some(Command::Restart { target, in_place: world.random.chance(500) });
        }
    };
    Some(records::change(change))
}

/// Promotes any retired copy, on whichever node.
pub(crate) fn promote_any(
    world: &mut World,
    state: &State,
    groups: &[DataGroup],
) -> Option<Command> {
    let mut promotions = Vec::new();
    for group in groups {
        promotions.extend(state.retired_sets(group).iter().map(|set| NewPromotion {
            group: group.key.clone(),
            number: set.number(),
            node: Some(set.node.clone()),
            skips_jobs: false,
        }));
    }
    Some(records::change(DataChange::Promote(world.random.pick(&promotions)?)))
}

/// Restores a group whose node was removed, or is being removed.
pub(crate) fn restore_lost_data(
    world: &mut World,
    state: &State,
    deployment: &DeploymentName,
) -> Option<Command> {
    let leaves = |node| state.nodes.get(node).is_none_or(|node| node.leaving.is_some());
    let groups = state.groups_of(deployment);
    let mut idle = groups.iter().filter(|group| state.open_operation(&group.key).is_none());
    let group = idle.find(|group| group.node.as_ref().is_some_and(leaves))?;
    restore_anywhere(world, state, group)
}

pub(crate) fn restore_anywhere(
    world: &mut World,
    state: &State,
    group: &DataGroup,
) -> Option<Command> {
    let nodes = Vec::from_iter(state.nodes.keys().filter(|node| is_usable(state, node)));
    Some(restore(state, group, world.random.pick(&nodes)?.clone()))
}

pub(crate) fn is_usable(state: &State, node: &NodeId) -> bool {
    let node = state.nodes.get(node).filter(|node| node.status == NodeStatus::Ready);
    node.is_some_and(|node| node.schedulable && node.leaving.is_none() && !node.lacks_engine())
}
