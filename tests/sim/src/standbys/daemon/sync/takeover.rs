//! The steps of both nodes in the promotion of a standby with a streamed log, and after it.

use crate::engine::Mode;
use crate::event::HostId;
use crate::parts::Parts;
use crate::standbys::daemon::kept_log::{log_name, state_with_log};
use crate::standbys::daemon::{Duty, changed, is_reporting, locations, report_for};
use crate::standbys::{Site, disk_of};
use crate::sync::{note_check, server_on};
use crate::world::World;
use jaco_model::command::{DataReport, StandbyReport};
use jaco_model::entity::{DataOperation, Standby, StandbyPlace, VolumeCopy};
use jaco_model::{ErrorCode, Fault, Millis, NodeId};
use jaco_refresh::Ledger;
use jaco_refresh::memory::Disk;
use jaco_state::State;
use jaco_volumes_core::{Fence, PromotionChecks};
use jaco_wal::memory::MemoryStream;
use jaco_wal::{StreamedLog, StreamedPoint, fingerprint, remove_sync_setting};
use jaco_wire::agent::StandbyState;

/// The time for which a new standby waits until it can reuse an old primary.
const REUSE_TIMEOUT: Millis = Millis::secs(30);

/// Copies that have got their streamed log.
#[derive(Debug)]
pub(crate) struct Laid {
    pub(crate) state: StandbyState,
    /// They lack log that their node has confirmed.
    is_short: bool,
}

/// Begins a promotion in sync. Returns the report that ends it if the log is damaged.
pub(crate) fn fence_and_lay(
    world: &mut World,
    host: HostId,
    state: &State,
    operation: &DataOperation,
) -> Result<Option<DataReport>, Fault> {
    if !PromotionChecks::of(state, operation).is_in_sync {
        return Ok(None);
    }
    let place = state.whole_standby(&operation.group).ok_or_else(changed)?;
    let volumes = locations(&state.standby_copies(place));
    let engine = &mut world.host_mut(host).engine;
    engine.notes.fences.insert(place.id, Fence::at(state));
    let files = engine.notes.stream_mut(&volumes[0])?.clone();
    let laid = engine.write_parts(&volumes, |parts| lay_stream(parts, &files))?;
    Ok(laid
        .is_short
        .then_some(DataReport::Standby { id: place.id, step: StandbyReport::LogDamaged }))
}

pub(crate) fn is_fenced(world: &World, host: HostId, state: &State, place: &StandbyPlace) -> bool {
    let fence = world.host(host).engine.notes.fences.get(&place.id);
    fence.is_some_and(|fence| !fence.is_lifted(state, &place.node, place.id))
}

/// Makes copies one whole point with its log, as in `src/agent/refresh/wal/kept.rs`.
pub(crate) fn lay_stream(copies: &mut Parts, files: &MemoryStream) -> Result<Laid, Fault> {
    let ledger = Ledger::settle(copies, None)?;
    if let state @ (StandbyState::Filling | StandbyState::Damaged(_)) = ledger.state() {
        return Ok(Laid { state, is_short: false });
    }
    remove_sync_setting(copies)?;
    let log = StreamedLog::read(files)?;
    let Some(point) = streamed_point(&ledger) else {
        return Ok(Laid { state: ledger.state(), is_short: !log.is_within(copies)? });
    };
    Ok(match log.lay(&point, files, copies)? {
        Some(laid) => {
            Laid { state: state_with_log(&ledger, laid.time), is_short: !laid.is_complete }
        }
        None => Laid { state: StandbyState::Damaged(short_log()), is_short: true },
    })
}

pub(super) fn streamed_point(ledger: &Ledger) -> Option<StreamedPoint> {
    StreamedPoint::parse(log_name(ledger)?)
}

/// Returns the files that a promotion in sync would get of a standby whose power is cut now.
pub(crate) fn trial_promotion(world: &World, standby: &Site) -> Result<Disk, Fault> {
    let engine = &world.host(standby.host).engine;
    let mut copies = engine.parts(std::slice::from_ref(&standby.volume))?.duplicate();
    let mut files = engine.notes.stream(&standby.volume).ok_or_else(short_log)?.clone();
    let seed = world.random.clone().next();
    files.crash(seed);
    copies.disks[0].crash(seed);
    if lay_stream(&mut copies, &files)?.is_short {
        return Err(short_log());
    }
    Ok(copies.disks.remove(0))
}

/// Returns the fingerprint of the standby that a lossless promotion takes.
pub(crate) fn fingerprint_for(
    world: &World,
    host: HostId,
    state: &State,
    operation: &DataOperation,
) -> Option<u64> {
    if !state.expects_same_data(operation) {
        return None;
    }
    let copies = state.standby_copies(state.whole_standby(&operation.group)?);
    fingerprint_of(world, &Site { host, volume: copies.first()?.location() })
}

pub(crate) fn check_old_primaries(world: &mut World, host: HostId, state: &State, me: &NodeId) {
    for copy in state.old_primaries(me).concat() {
        let site = Site { host, volume: copy.location() };
        let is_due =
            copy.is_marked && !is_checked(copy) && !is_reporting(world, host, Duty::OldPrimaries);
        let is_in_use = server_on(world, host).is_some_and(|server| server.site == site);
        if is_due && !is_in_use && world.host(host).engine.mode == Mode::Up {
            note_check(world, &site);
            let fingerprint = fingerprint_of(world, &site);
            let report = DataReport::Checked { copies: vec![copy.key.clone()], fingerprint };
            report_for(world, host, Duty::OldPrimaries, report);
        }
    }
}

/// Returns true while a new standby lists no parts, because it may soon reuse an old primary.
pub(crate) fn awaits_old_primary(
    world: &World,
    state: &State,
    standby: &Standby,
    place: &StandbyPlace,
) -> bool {
    let is_ready = |copy| {
        is_checked(copy)
            && state.group(&standby.group).is_some_and(|group| state.is_group_serving(&group))
    };
    !state.old_primaries(&place.node).into_iter().flatten().all(is_ready)
        && world.true_time().abs_diff(place.changed_at.0) < REUSE_TIMEOUT.0
}

fn is_checked(copy: &VolumeCopy) -> bool {
    copy.takeover.is_some_and(|takeover| takeover.checked_at.is_some())
}

fn fingerprint_of(world: &World, site: &Site) -> Option<u64> {
    fingerprint(disk_of(world, site)?).ok()?
}

fn short_log() -> Fault {
    Fault::new(ErrorCode::StorageFailed, "the log lacks commits that were confirmed")
}
