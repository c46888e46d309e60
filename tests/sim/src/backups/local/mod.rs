//! A daemon's local backups, in the loops of `actors/node/volumes/src/local.rs`. The product's core makes
//! every decision.
//!
//! ```text
//! directory  the records and snapshots on a host, and the restores from them
//! attempt    the agent of one backup
//! ```

mod attempt;
mod directory;

pub(super) use directory::restore_files;
pub(crate) use directory::{LocalDirectory, find_snapshot};

use super::frequent::cluster_now;
use super::holds::end_abandoned_pauses;
use crate::bug::Bug;
use crate::event::HostId;
use crate::queue::{Micros, SECOND};
use crate::requests::{Owner, RequestKind, start_request};
use crate::world::World;
use attempt::Attempt;
use jaco_model::command::{Command, DataReport};
use jaco_model::local_backup::RepositoryKey;
use jaco_model::{NodeId, WallMs, level};
use jaco_state::State;
use jaco_volumes_core::{LocalPlanner, LocalWork, next_upkeep};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The longest time that a prune takes.
const PRUNE_MAX: Micros = 3 * SECOND;

/// The part of the local backups that ends with the daemon.
#[derive(Debug)]
pub(super) struct Memory {
    planner: LocalPlanner,
    jobs: BTreeMap<LocalWork, Job>,
    /// The reports that were sent, and that the state does not show yet.
    sent: Vec<DataReport>,
}

#[derive(Debug)]
enum Job {
    Backup(Box<Attempt>),
    Prune { ends_at: Micros },
}

/// A running daemon, with its state and its cluster time.
#[derive(Debug)]
struct Daemon {
    host: HostId,
    me: NodeId,
    state: Arc<State>,
    now: WallMs,
}

/// Returns false in the scenarios that count each pause, or that time each step of an apply. Their applies
/// have `--no-backup`, and their nodes take only the backups that the cluster itself requests.
pub(crate) fn takes_all_local_backups(world: &World) -> bool {
    world.standbys.is_none()
        && world.sites.is_none()
        && world.sync.is_none()
        && world.work.is_none()
}

/// Lets each node take the next steps of its local backups.
pub(crate) fn advance_local_backups(world: &mut World) {
    for host in world.host_ids() {
        end_abandoned_pauses(world, host);
        let Some(daemon) = Daemon::of(world, host) else { continue };
        let Some(process) = world.process_mut(host) else { continue };
        let mut memory = std::mem::take(&mut process.volumes.local);
        memory.advance_jobs(world, &daemon);
        memory.keep_up(world, &daemon);
        memory.plan(world, &daemon);
        memory.report(world, &daemon);
        if let Some(process) = world.process_mut(host) {
            process.volumes.local = memory;
        }
    }
}

/// Holds up a deploy backup of the host that has yet to pause. Returns false if there is none.
pub(crate) fn delay_deploy_backup(world: &mut World, host: HostId, until: Micros) -> bool {
    let Some(process) = world.process_mut(host) else { return false };
    process.volumes.local.jobs.iter_mut().any(|(work, job)| match (work, job) {
        (LocalWork::Deploy(..), Job::Backup(attempt)) => attempt.delay(until),
        _ => false,
    })
}

/// Fails while new code waits for a backup, or the state lacks a node's record.
pub(crate) fn check_local_backups_reported(world: &World) -> Result<(), String> {
    let state = &world.ledger.newest;
    if let Some(name) = state.deployments.keys().find(|name| state.pending_code(name).is_some()) {
        return Err(format!("the new code of {name} waits for its backups"));
    }
    for host in &world.hosts {
        let Some(node) = &host.node else { continue };
        if let Some(report) = host.local_backups.store.due_reports(state, node).first() {
            return Err(format!("the state lacks {report:?} of {}", host.id));
        }
    }
    Ok(())
}

impl Daemon {
    /// Returns `None` unless the daemon can work on local backups now.
    fn of(world: &World, host: HostId) -> Option<Daemon> {
        let this = world.host(host);
        let process = this.running()?;
        let state = process.published.clone()?;
        if this.paused_until.is_some() || state.feature_level() < level::LOCAL_BACKUPS {
            return None;
        }
        Some(Daemon { host, me: process.me.clone(), state, now: cluster_now(world, host)? })
    }
}

impl Default for Memory {
    fn default() -> Memory {
        let planner = LocalPlanner::new("UTC".to_owned());
        Memory { planner, jobs: BTreeMap::new(), sent: Vec::new() }
    }
}

impl Memory {
    /// Returns true while a backup needs the containers of a hold to stay paused.
    pub(super) fn holds(&self, hold: u64) -> bool {
        self.jobs.values().any(|job| matches!(job, Job::Backup(attempt) if attempt.holds(hold)))
    }

    fn advance_jobs(&mut self, world: &mut World, daemon: &Daemon) {
        for (work, job) in std::mem::take(&mut self.jobs) {
            let remaining = match job {
                Job::Backup(attempt) => attempt.advance(world, daemon).map(Job::Backup),
                Job::Prune { ends_at } if world.now < ends_at => Some(Job::Prune { ends_at }),
                Job::Prune { .. } => {
                    world.host_mut(daemon.host).local_backups.prune(work.key());
                    None
                }
            };
            self.jobs.extend(remaining.map(|job| (work, job)));
        }
    }

    fn keep_up(&self, world: &mut World, daemon: &Daemon) {
        let host = daemon.host;
        let this = world.host(host);
        let store = &this.local_backups.store;
        let disk = directory::file_system(this);
        let is_in_use = |key: &RepositoryKey| self.jobs.keys().any(|work| work.key() == key);
        if let Some(step) = next_upkeep(&daemon.state, store, disk, is_in_use, daemon.now) {
            world.trace.note(world.now, &[40, host.number()], || format!("{host}   {step:?}"));
            world.host_mut(host).local_backups.perform(step);
        }
    }

    fn plan(&mut self, world: &mut World, daemon: &Daemon) {
        let Daemon { host, me, state, now } = daemon;
        let is_asked = !self.jobs.is_empty() || !state.pending_deploy_backups(me).is_empty();
        if !is_asked && !takes_all_local_backups(world) {
            return;
        }
        let store = &world.host(*host).local_backups.store;
        let running = self.jobs.keys().cloned().collect();
        let plan = self.planner.plan(state, me, store, &running, *now);
        for work in plan.cancel {
            if let Some(Job::Backup(mut attempt)) = self.jobs.remove(&work) {
                attempt.end_round(world, *host);
            }
        }
        for work in plan.start {
            world.trace.note(world.now, &[41, host.number()], || format!("{host}   {work:?}"));
            let job = match &work {
                LocalWork::Deploy(key, request) => {
                    Attempt::begin(world, daemon, key, Some(*request)).map(Job::Backup)
                }
                LocalWork::Nightly(key) => {
                    Attempt::begin(world, daemon, key, None).map(Job::Backup)
                }
                LocalWork::Prune(_) => {
                    Some(Job::Prune { ends_at: world.now + world.random.below(PRUNE_MAX) })
                }
            };
            self.jobs.extend(job.map(|job| (work, job)));
        }
    }

    /// A report that is under way is repeated until it is answered, also once it is no longer due.
    fn report(&mut self, world: &mut World, daemon: &Daemon) {
        let Daemon { host, me, state, .. } = daemon;
        let owner = Owner::LocalBackups(*host);
        if world.requests.open().any(|request| request.owner == owner) {
            return;
        }
        let store = &mut world.host_mut(*host).local_backups.store;
        store.forget_reported(state, me);
        let mut due = store.due_reports(state, me);
        // The answer to a record would bring the state that ends the request, and so hide this bug.
        if world.plan.bug == Some(Bug::LateBackupReport) {
            due.reverse();
        }
        self.sent.retain(|report| due.contains(report));
        let Some(report) = due.into_iter().find(|report| !self.sent.contains(report)) else {
            return;
        };
        self.sent.push(report.clone());
        let command = Command::ReportData { node: me.clone(), report: Box::new(report) };
        start_request(world, owner, RequestKind::Command(command), Some(*host));
    }
}
