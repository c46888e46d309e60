//! The leader's backups of the cluster, and invariant 305.
//!
//! The schedule has one time in a run, which falls among the faults. So no later backup can stand
//! in for one that a leader has missed or was lost with.

use super::Backups;
use super::records::TARGET;
use crate::clock::START;
use crate::event::HostId;
use crate::queue::SECOND;
use crate::requests::{Owner, RequestKind, start_request};
use crate::world::World;
use jaco_model::WallMs;
use jaco_model::command::Command;
use jaco_model::entity::{ClusterBackup, ClusterMeta};
use jaco_queries::due_cluster_backup;

impl Backups {
    /// Returns the second of each hour, and so of the run, at which the cluster's backup is due.
    fn cluster_second(&self) -> u64 {
        5 + self.second / 2
    }

    pub(crate) fn cluster_schedule(&self) -> Command {
        let cron = format!("{} 0 * * * *", self.cluster_second());
        let set = [
            (ClusterBackup::SCHEDULE, cron.as_str()),
            (ClusterBackup::TARGET, TARGET),
            (ClusterMeta::RECOVERY_KEY, "age1"),
        ];
        let set = set.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        Command::ChangeSettings { set, remove: [].into() }
    }
}

pub(super) fn drive_cluster_backups(world: &mut World) {
    for host in Vec::from_iter(world.hosts.iter().map(|host| host.id)) {
        let owner = Owner::ClusterBackup(host);
        let is_reporting = world.requests.open().any(|request| request.owner == owner);
        if !is_reporting && world.host(host).paused_until.is_none() {
            begin_cluster_backup(world, host);
            finish_cluster_backup(world, host);
        }
    }
}

fn begin_cluster_backup(world: &mut World, host: HostId) {
    let clock = world.clock(host);
    let Some(process) = world.host(host).running() else { return };
    let Some(state) = &process.published else { return };
    if process.leader.as_ref() != Some(&process.me) || process.volumes.cluster_backup.is_some() {
        return;
    }
    let now = WallMs(process.member.cluster_now(clock).wall.0);
    let Some(due) = due_cluster_backup(state, now) else { return };
    let end = world.now + world.random.between(1, 15) * SECOND;
    if let Some(process) = world.process_mut(host) {
        process.volumes.cluster_backup = Some((due, end));
    }
}

fn finish_cluster_backup(world: &mut World, host: HostId) {
    let now = world.now;
    let Some(process) = world.process_mut(host) else { return };
    let ended = process.volumes.cluster_backup.take_if(|(_, end)| *end <= now);
    let Some((due, _)) = ended else { return };
    let report = Command::ReportClusterBackup { node: process.me.clone(), due, failure: None };
    if let Some(scenario) = &mut world.backups {
        scenario.of_cluster.insert(due);
    }
    start_request(world, Owner::ClusterBackup(host), RequestKind::Command(report), Some(host));
}

/// Invariant 305: the target has the backup, and the state asks for no further one.
pub(crate) fn check_cluster_backed_up(world: &World) -> Result<(), String> {
    let Some(scenario) = &world.backups else { return Ok(()) };
    let due = WallMs(START + scenario.cluster_second() * 1_000);
    // A clock that has jumped ahead gives the backup a later time.
    if scenario.of_cluster.range(due..).next().is_none() {
        return Err(format!("the cluster's backup of {due} was not taken"));
    }
    let state = &world.ledger.newest;
    match due_cluster_backup(state, state.cluster_time()) {
        Some(due) => Err(format!("the cluster's backup of {due} is still due")),
        None => Ok(()),
    }
}
