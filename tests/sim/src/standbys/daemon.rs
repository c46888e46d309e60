//! The drivers of the real sequencing of standbys, which is in `jaco-standby` and `jaco-volumes-core`.
//!
//! ```text
//! boots         the source's note of its boot
//! feed          the source's connection, and its report of a halt
//! scans         the containers and the server that the source's daemon reaches
//! source_host   the disks and the clocks of the source's agent
//! maintenance   the standby's connection
//! node          the disks and the peers that the standby's daemon reaches
//! standby_disk  the disks of the standby's agents
//! notes         the work files, and the notes of copies that outlast a daemon
//! sync          the WAL receiver, and both ends of its stream
//! ```

mod boots;
mod feed;
mod maintenance;
mod node;
mod notes;
mod scans;
mod source_host;
mod standby_disk;
mod sync;

pub(crate) use boots::awaits_boot_report;
pub(crate) use feed::{location_of, request_point};
pub(crate) use maintenance::maintain_standby;
pub(crate) use node::settle_for_promotion;
pub(crate) use notes::{Notes, locations, report_found_copies, settle_after_crash};
pub(crate) use sync::{drive_supervisors, drive_wal_stores, plan_sync};

use crate::engine::{Engine, Mode};
use crate::event::HostId;
use crate::moves::killed;
use crate::queue::{MILLI, Micros, SECOND};
use crate::requests::{Owner, RequestKind, start_request};
use crate::world::World;
use feed::Feed;
use jaco_kit_core::Mono;
use jaco_model::command::{Command, DataReport};
use jaco_model::entity::GroupKey;
use jaco_model::{ErrorCode, Fault, NodeId, WallMs};
use jaco_state::State;
use jaco_volumes_core::{SyncPlan, standby_at};
use maintenance::Held;
use std::collections::BTreeMap;
use sync::{Supervisor, WalStore};

/// The time after which a silent connection is given up.
const SILENCE_MAX: Micros = 6 * SECOND;

/// The most messages or steps that an agent handles in a tick.
const STEPS_MAX: u64 = 4;

/// One daemon's memory of the standbys that involve it.
#[derive(Debug, Default)]
pub(crate) struct Memory {
    /// By the id of the place.
    held: BTreeMap<u64, Held>,
    feeds: BTreeMap<GroupKey, Feed>,
    /// The epoch of the cluster in which the notes were last compared with the state.
    compared_in: Option<u64>,
    /// This daemon has read the note of the boot.
    knows_boot: bool,
    plan: SyncPlan,
    supervisor: Option<Supervisor>,
    wal_store: Option<WalStore>,
}

/// A task that reports to the leader. None of them holds up another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Duty {
    /// The attempts to refresh the standby with this id.
    Attempts(u64),
    /// The watch over its age.
    Monitor(u64),
    /// The reports about its age after a boot or a loss.
    Age(u64),
    WalStore,
    Halts,
    Boot,
    FoundCopies,
    OldPrimaries,
}

impl Memory {
    /// Returns the id and the group of each standby whose agent runs here.
    pub(crate) fn maintained(&self) -> impl Iterator<Item = (u64, &GroupKey)> {
        self.held.iter().filter_map(|(id, held)| Some((*id, held.streamed_group()?)))
    }

    fn held(&mut self, id: u64, now: Mono) -> &mut Held {
        self.held.entry(id).or_insert_with(|| Held::new(id, now))
    }

    /// Returns the time of a standby on this node.
    pub(crate) fn time_of(&self, id: u64) -> Option<WallMs> {
        self.held.get(&id)?.tracker.as_of
    }

    /// Returns true while a capture needs the hold with this id.
    pub(crate) fn holds(&self, id: u64) -> bool {
        self.feeds.values().any(|feed| feed.hold() == Some(id))
    }
}

/// Takes the steps that run beside the work which the state gives a node.
pub(crate) fn drive_standby_duties(world: &mut World, host: HostId, state: &State, me: &NodeId) {
    boots::report_unclean_boot(world, host, state, me);
    feed::drive_feeds(world, host, state, me);
    feed::report_halts(world, host, state, me);
    maintenance::keep_ages(world, host, state, me);
    notes::close_ended_work(world, host, state);
    sync::check_old_primaries(world, host, state, me);
    if let Some(memory) = memory_mut(world, host) {
        memory
            .held
            .retain(|id, held| held.streamed_group().is_some() || standby_at(state, *id).is_some());
    }
}

fn memory_mut(world: &mut World, host: HostId) -> Option<&mut Memory> {
    Some(&mut world.process_mut(host)?.volumes.standbys)
}

/// Returns the monotonic time of standbys, which goes on while a host is suspended.
pub(crate) fn since_boot(world: &World) -> Mono {
    Mono(world.now / MILLI)
}

fn is_reporting(world: &World, host: HostId, duty: Duty) -> bool {
    world.requests.open().any(|request| request.owner == Owner::Standbys(host, duty))
}

fn report_for(world: &mut World, host: HostId, duty: Duty, report: DataReport) {
    let Some(node) = world.host(host).node.clone() else { return };
    world
        .trace
        .note(world.now, &[22, host.number()], || format!("{host}   standbys: reports {report:?}"));
    let command = Command::ReportData { node, report: Box::new(report) };
    start_request(world, Owner::Standbys(host, duty), RequestKind::Command(command), Some(host));
}

/// Fails if the engine that had this start has ended, and with it an agent.
fn check_agent(engine: &Engine, started_at_ms: u64) -> Result<(), Fault> {
    if engine.mode == Mode::Down || engine.started_at_ms != started_at_ms {
        return Err(killed());
    }
    Ok(())
}

/// Has the code of an outage.
fn interrupted(reason: &str) -> Fault {
    Fault::new(ErrorCode::NodeUnreachable, reason)
}

fn changed() -> Fault {
    interrupted("the standby or its service has changed")
}
