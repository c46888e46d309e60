//! The simulated [`StandbyNode`]. A sequence that has to wait is dropped, and begins anew at the next
//! tick, as it would after a crash.

use super::feed::find_source;
use super::maintenance::{View, boot_id, silent_source};
use super::sync::awaits_old_primary;
use super::{Duty, changed, interrupted, is_reporting, memory_mut, report_for, since_boot};
use crate::engine::{Engine, Mode, plan_of_copy};
use crate::event::HostId;
use crate::moves::{self, gone, is_granted};
use crate::standbys::{Milestone, count};
use crate::world::World;
use jaco_kit_core::Mono;
use jaco_model::command::{DataReport, StandbyReport};
use jaco_model::entity::{DataOperation, Part, Role, VolumeCopy, numbered_copy};
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_standby::{Settled, poll_once};
use jaco_state::State;
use jaco_volumes_core::{
    Fence, StandbyNode, Tracker, may_feed, primary_lost_since, promoted_standby, standby_at,
};
use jaco_wire::agent::StandbyState;
use std::future::pending;
use std::task::Poll;

/// Returns the report that lets the promotion of a standby go on, or `None` while its node waits.
pub(crate) fn settle_for_promotion(
    world: &mut World,
    host: HostId,
    state: &State,
    operation: &DataOperation,
) -> Result<Option<DataReport>, Fault> {
    let id = promoted_standby(state, operation)?;
    let (standby, place) = standby_at(state, id).ok_or_else(changed)?;
    let now = since_boot(world);
    let held = memory_mut(world, host).ok_or_else(changed)?.held(id, now);
    let silence = state.record_of_promotion(operation).map(|_| now.since(held.silent_since).into());
    let tracker = &mut held.tracker.clone();
    let mut node = Node { world, view: View { host, state, standby, place }, tracker };
    let steps = jaco_volumes_core::settle_for_promotion(&mut node, state, operation);
    let Poll::Ready((data_as_of, wal_as_of)) = poll_once(steps)? else { return Ok(None) };
    Ok(Some(DataReport::Settled {
        operation: operation.id,
        data_as_of,
        wal_as_of,
        fingerprint: super::sync::fingerprint_for(world, host, state, operation),
        silence,
        anonymous: Vec::new(),
    }))
}

pub(super) struct Node<'a> {
    pub(super) world: &'a mut World,
    pub(super) view: View<'a>,
    pub(super) tracker: &'a mut Tracker,
}

impl Node<'_> {
    fn engine(&mut self) -> &mut Engine {
        &mut self.world.host_mut(self.view.host).engine
    }
}

impl StandbyNode for Node<'_> {
    fn track<T>(&mut self, work: impl FnOnce(&mut Tracker, Mono) -> T) -> T {
        work(self.tracker, since_boot(self.world))
    }

    async fn recall_age(&mut self, as_of: WallMs) {
        let View { host, state, standby, place } = self.view;
        let freshness = &mut self.tracker.freshness;
        freshness.observe_primary(primary_lost_since(state, standby), since_boot(self.world));
        if let Some(record) = self.world.host(host).engine.notes.ages.get(&place.id)
            && record.boot_id == boot_id(self.world, host)
        {
            freshness.recall(&record.age, as_of);
        }
    }

    async fn store_fence(&mut self, fence: Fence) -> Result<(), Fault> {
        let id = self.view.place.id;
        self.engine().notes.fences.insert(id, fence);
        Ok(())
    }

    async fn until_unfenced(&mut self) -> Result<(), Fault> {
        let View { state, place, .. } = self.view;
        match self.engine().notes.fences.get(&place.id) {
            Some(fence) if !fence.is_lifted(state, &place.node, place.id) => pending().await,
            _ => Ok(()),
        }
    }

    async fn check_marked(&mut self) -> Result<(), Fault> {
        if self.view.copies().iter().any(|copy| !copy.is_marked) {
            return Err(interrupted("the copy is being marked"));
        }
        Ok(())
    }

    async fn lacks_copy(&mut self) -> Result<bool, Fault> {
        let place = self.view.place;
        let mut copies = self.view.copies();
        copies.retain(|copy| place.phase.is_whole() || place.kept.contains(&copy.key));
        Ok(copies.iter().any(|copy| !self.engine().has_volume(&copy.location())))
    }

    async fn create_copies(&mut self) -> Result<(), Fault> {
        let View { state, place, .. } = self.view;
        let copies = self.view.copies();
        // The parts of a group change only if it is that of a project.
        if self.world.standbys.is_none() {
            self.engine().reopen_copies(state, &copies, place.id)?;
        }
        copies.iter().try_for_each(|copy| create(self.engine(), state, copy))
    }

    async fn settle(&mut self, wants_new_timeline: bool) -> Result<Settled, Fault> {
        let view = self.view;
        self.engine().settle(&view.copies(), view.place.id, wants_new_timeline)
    }

    async fn clone_copies(&mut self, wants_new_timeline: bool) -> Result<StandbyState, Fault> {
        let View { host, state, place, .. } = self.view;
        // The driver asks the leader for a read index.
        let newest = standby_at(&self.world.ledger.newest, place.id);
        let boot = newest.and_then(|(_, newest)| newest.unclean_boot.as_ref());
        let Some(boot) = place.unclean_boot.as_ref().filter(|own| boot == Some(own)) else {
            return pending().await;
        };
        let mut clones = Vec::new();
        for key in &boot.clones {
            let clone = state.volume_copies.get(key).ok_or_else(changed)?;
            create(self.engine(), state, clone)?;
            if self.engine().marked_role(&clone.location()) != Some(Role::Filling) {
                return Err(Fault::new(ErrorCode::Conflict, "the clone is marked as whole"));
            }
            clones.push(clone.location());
        }
        moves::limit_room(self.world, host);
        let copies = self.view.copies();
        let found = self.engine().clone_standby(&copies, &clones, place.id, wants_new_timeline)?;
        count(self.world, Milestone::StandbyClone);
        Ok(found)
    }

    async fn list_source(&mut self) -> Result<Vec<(String, Part)>, Fault> {
        let View { host, standby, place, .. } = self.view;
        let peer = moves::reach(self.world, host, &place.source).ok_or_else(silent_source)?;
        if self.world.host(peer.host).engine.mode != Mode::Up
            || !is_granted(may_feed(&peer.state, &peer.node, &place.node, place.id))?
            || super::awaits_boot_report(self.world, &peer)
        {
            return pending().await;
        }
        let found = find_source(self.world, &peer, &standby.group)?;
        Ok(found.into_iter().map(|found| (found.name, found.part)).collect())
    }

    async fn check_old_primaries(&mut self) -> Result<(), Fault> {
        let View { state, standby, place, .. } = self.view;
        if awaits_old_primary(self.world, state, standby, place) {
            return pending().await;
        }
        Ok(())
    }

    /// The only such report ends the promotion, so the sequence never has to go on.
    async fn report(&mut self, step: StandbyReport) -> Result<(), Fault> {
        let View { host, place, .. } = self.view;
        let duty = Duty::Attempts(place.id);
        if !is_reporting(self.world, host, duty) {
            report_for(self.world, host, duty, DataReport::Standby { id: place.id, step });
        }
        pending().await
    }
}

/// Creates a copy, unless an earlier attempt has left it. Fails if its name is taken.
fn create(engine: &mut Engine, state: &State, copy: &VolumeCopy) -> Result<(), Fault> {
    engine.reopen_old_primary(copy);
    let volume = copy.location();
    if !engine.has_volume(&volume) {
        let plan = plan_of_copy(state, copy).ok_or_else(|| gone(&volume))?;
        engine.notes.forget(&volume);
        engine.create_copy(plan);
    }
    if engine.notes.own.contains(&volume) {
        return Ok(());
    }
    let mut free = copy.key.number;
    while engine.has_volume(&numbered_copy(&copy.key.name, free)) {
        free += 1;
    }
    Err(Fault::new(ErrorCode::Conflict, format!("{volume} has no record")).with_free_copy(free))
}
