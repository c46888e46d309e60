//! Runs the real [`WalStoreAgent`] on a simulated disk, with its daemon's calls of the source.

use super::active_daemon;
use super::relay::Relay;
use crate::bug::Bug;
use crate::engine::Engine;
use crate::engine::Mode;
use crate::event::HostId;
use crate::moves::Peer;
use crate::moves::{gone, killed};
use crate::queue::{Micros, SECOND};
use crate::standbys::awaits_boot_report;
use crate::standbys::daemon::{
    Duty, changed, check_agent, is_reporting, memory_mut, report_for, since_boot,
};
use crate::standbys::{Milestone, Site, count};
use crate::sync::{Trouble, has_lost_writes, has_trouble};
use crate::world::World;
use jaco_model::command::DataReport;
use jaco_model::entity::StandbyPlace;
use jaco_model::{ErrorCode, Fault};
use jaco_refresh::memory::Disk;
use jaco_refresh::{Destination, Ledger, WorkFile};
use jaco_standby::{WalStoreAgent, WalStoreFiles};
use jaco_volumes_core::{
    Permission, has_same_copies, may_feed, report_of_end, should_maintain, should_stream,
};
use jaco_wal::StreamFiles;
use jaco_wal::memory::MemoryStream;
use jaco_wire::agent::{StandbyState, WalConfirmation, WalResume};
use std::time::Duration;

/// A piece has a few commits.
const PIECE_BYTES: usize = 4_096;

const SILENCE_MAX: Micros = 10 * SECOND;

/// A slow stream delivers one frame in this time.
const SLOW_FRAME_TIME: Micros = 3 * SECOND / 2;

/// The agents of one standby's WAL, one after the other.
#[derive(Debug)]
pub(crate) struct WalStore {
    place: StandbyPlace,
    /// The copy that has the work files.
    copy: Site,
    /// The store of the agent that runs, and the start of its engine.
    running: Option<(WalStoreAgent, u64)>,
    /// As in [`Relay::opened_at`].
    call: Option<Micros>,
    heard_at: Micros,
}

pub(crate) fn drive_wal_stores(world: &mut World) {
    for host in world.host_ids() {
        let Some((state, me)) = active_daemon(world, host) else { continue };
        let agent = memory_mut(world, host).and_then(|memory| memory.wal_store.take());
        let Some(mut agent) = agent else { continue };
        let id = agent.place.id;
        let never_ends = world.plan.bug == Some(Bug::NoFence);
        let is_maintained =
            should_maintain(&state, &me, id) && has_same_copies(&state, &agent.place);
        if !is_maintained && !never_ends {
            continue;
        }
        if should_stream(&state, &me, id) || never_ends {
            if let Err(fault) = agent.step(world) {
                agent.fail(world, &fault);
            }
        } else {
            agent.running = None;
        }
        if let Some(memory) = memory_mut(world, host) {
            memory.wal_store = Some(agent);
        }
    }
}

impl WalStore {
    pub(crate) fn new(place: StandbyPlace, copy: Site) -> WalStore {
        WalStore { place, copy, running: None, call: None, heard_at: 0 }
    }

    pub(crate) fn is_for(&self, place: &StandbyPlace) -> bool {
        place.id == self.place.id
            && place.source == self.place.source
            && place.copies == self.place.copies
    }

    pub(crate) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    fn step(&mut self, world: &mut World) -> Result<(), Fault> {
        let host = self.copy.host;
        let is_full = world.host(host).is_disk_full() || has_trouble(world, host, Trouble::NoRoom);
        if has_trouble(world, host, Trouble::NoAgent) {
            return Err(killed());
        }
        let engine = &mut world.host_mut(host).engine;
        WorkFiles::of(engine, &self.copy)?.stream.capacity = is_full.then_some(0);
        let Some((mut store, engine_start)) = self.running.take() else {
            if engine.mode == Mode::Up {
                let mut files = WorkFiles::of(engine, &self.copy)?;
                self.running =
                    Some((WalStoreAgent::open(&mut files, PIECE_BYTES)?, engine.started_at_ms));
                self.call = None;
            }
            return Ok(());
        };
        check_agent(engine, engine_start)?;
        if world.now > self.heard_at + SILENCE_MAX {
            self.call = None;
        }
        if let Some(source) = self.reachable_source(world) {
            self.exchange(world, source, &mut store)?;
        }
        self.running = Some((store, engine_start));
        Ok(())
    }

    fn fail(&mut self, world: &mut World, fault: &Fault) {
        let host = self.copy.host;
        self.running = None;
        world.trace.note(world.now, &[32, host.number()], || {
            format!("{host}   sync: the WAL store ends: {fault}")
        });
        if fault.code == ErrorCode::Internal {
            world.violate(format!("the WAL of {} has a defect: {fault}", self.copy));
        }
    }

    fn reachable_source(&self, world: &World) -> Option<HostId> {
        let host = self.copy.host;
        let source = world.host_of(&self.place.source)?;
        let is_linked = (world.reaches(host, source) && world.reaches(source, host))
            || has_trouble(world, source, Trouble::LastingStream);
        (is_linked && world.host(source).lineage == world.host(host).lineage).then_some(source)
    }

    fn exchange(
        &mut self,
        world: &mut World,
        source: HostId,
        store: &mut WalStoreAgent,
    ) -> Result<(), Fault> {
        let Some(frames) = self.take_frames(world, source) else {
            let engine = &mut world.host_mut(self.copy.host).engine;
            let resume = store.connect(&mut WorkFiles::of(engine, &self.copy)?)?;
            self.call = self.open_call(world, source, resume);
            self.heard_at = world.now;
            return Ok(());
        };
        if frames.is_empty() {
            return Ok(());
        }
        self.heard_at = world.now;
        let confirmation = self.store_frames(world, &frames, store)?;
        if let Some(relay) = self.relay(world, source) {
            relay.replies.extend(confirmation);
        }
        let now = since_boot(world);
        let held = memory_mut(world, self.copy.host).ok_or_else(changed)?.held(self.place.id, now);
        held.silent_since = now;
        if let Some(time) = confirmation.and_then(|confirmation| confirmation.time) {
            held.tracker.wal_reached(time, now);
        }
        Ok(())
    }

    /// Returns the frames that have arrived, or `None` if the call has ended.
    fn take_frames(&self, world: &mut World, source: HostId) -> Option<Vec<Vec<u8>>> {
        let sent_by = world.now.saturating_sub(world.sync.as_ref()?.lag);
        let limit = if has_trouble(world, self.copy.host, Trouble::SlowStream) {
            usize::from(world.now.is_multiple_of(SLOW_FRAME_TIME))
        } else {
            usize::MAX
        };
        let frames = &mut self.relay(world, source)?.frames;
        let n_arrived = frames.partition_point(|(sent_at, _)| *sent_at <= sent_by).min(limit);
        Some(frames.drain(..n_arrived).map(|(_, frame)| frame).collect())
    }

    fn relay<'a>(&self, world: &'a mut World, source: HostId) -> Option<&'a mut Relay> {
        let relay = memory_mut(world, source)?.supervisor.as_mut()?.relay.as_mut();
        relay.filter(|relay| Some(relay.opened_at) == self.call)
    }

    fn open_call(
        &self,
        world: &mut World,
        source: HostId,
        resume: Option<WalResume>,
    ) -> Option<Micros> {
        let (state, node) = active_daemon(world, source)?;
        let peer = Peer { host: source, node, state };
        if may_feed(&peer.state, &peer.node, &self.place.node, self.place.id) != Permission::Granted
            || awaits_boot_report(world, &peer)
        {
            return None;
        }
        let relay = Relay::new(self.place.node.clone(), self.place.id, resume, world.now);
        memory_mut(world, source)?.supervisor.as_mut()?.relay = Some(relay);
        Some(world.now)
    }

    fn store_frames(
        &self,
        world: &mut World,
        frames: &[Vec<u8>],
        store: &mut WalStoreAgent,
    ) -> Result<Option<WalConfirmation>, Fault> {
        let mut files = WorkFiles::of(&mut world.hosts[self.copy.host.0].engine, &self.copy)?;
        for frame in frames {
            if let Some(found) = store.receive(frame, &mut files)? {
                self.report_divergence(world, &found);
                return Err(changed());
            }
        }
        store.confirm(&mut files, Duration::from_micros(world.now))
    }

    fn report_divergence(&self, world: &mut World, found: &StandbyState) {
        if !has_lost_writes(world) {
            world.violate(format!("{} refuses a source that has all its WAL", self.copy));
        }
        let id = self.place.id;
        if !is_reporting(world, self.copy.host, Duty::WalStore)
            && let Some(step) = report_of_end(found)
        {
            count(world, Milestone::Divergence);
            report_for(world, self.copy.host, Duty::WalStore, DataReport::Standby { id, step });
        }
    }
}

struct WorkFiles<'a> {
    first_copy: &'a Disk,
    stream: &'a mut MemoryStream,
}

impl<'a> WorkFiles<'a> {
    fn of(engine: &'a mut Engine, copy: &Site) -> Result<WorkFiles<'a>, Fault> {
        let first_copy = engine.files.get(&copy.volume).ok_or_else(|| gone(&copy.volume))?;
        let wal = engine.notes.wal_mut(&copy.volume)?;
        wal.was_streamed = true;
        Ok(WorkFiles { first_copy, stream: &mut wal.streamed })
    }
}

impl WalStoreFiles for WorkFiles<'_> {
    fn stream(&mut self) -> &mut dyn StreamFiles {
        self.stream
    }

    fn has_journal(&self) -> Result<bool, Fault> {
        Ok(self.first_copy.read_work(WorkFile::OpenJournal, 0, &mut [])?
            || self.first_copy.read_work(WorkFile::CompleteJournal, 0, &mut [])?)
    }

    fn read_ledger(&self) -> Result<Ledger, Fault> {
        self.first_copy.read_ledger().map(Ledger::decode)
    }
}
