//! [`StandbyNode`], and the steps that such a node takes before each connection to its source.
//!
//! The node first checks what it has, because it must know its standby's age also while the source is
//! lost. After an unclean boot of the source, it clones the standby. It then asks the source which parts
//! the group has. Other parts than the state has recorded are reported first, so that no volume copy
//! exists without a record.
//!
//! As in `jaco-standby`, `async` only marks the waits, and needs no runtime (ADR 0106).

use crate::promotion::reads_own_settings;
use crate::retries::{is_mishap, is_outage};
use crate::{Fence, Tracker};
use jaco_kit_core::Mono;
use jaco_model::command::StandbyReport;
use jaco_model::entity::{Part, Standby, StandbyPlace, UncleanBoot};
use jaco_model::{Fault, WallMs};
use jaco_standby::Settled;
use jaco_state::{State, host_of};
use jaco_wire::agent::{StandbyNews, StandbyState};
use std::collections::BTreeSet;

/// The disks and the peers of the daemon that has one standby.
#[expect(async_fn_in_trait, reason = "each caller has a concrete node, whose futures it can send")]
pub trait StandbyNode {
    /// Calls `work` with the standby's tracker and the time.
    fn track<T>(&mut self, work: impl FnOnce(&mut Tracker, Mono) -> T) -> T;

    /// Gives the tracker the age that an earlier daemon of this boot has stored for data of this time.
    async fn recall_age(&mut self, as_of: WallMs);

    /// Stores the fence durably.
    async fn store_fence(&mut self, fence: Fence) -> Result<(), Fault>;

    /// Waits while there is a stored fence that is not [lifted](Fence::is_lifted).
    async fn until_unfenced(&mut self) -> Result<(), Fault>;

    /// Fails until the markers on the disk say that the copies are a standby.
    async fn check_marked(&mut self) -> Result<(), Fault>;

    /// Returns true if a copy is gone that should have a recovery point.
    async fn lacks_copy(&mut self) -> Result<bool, Fault>;

    /// Creates the copies that an earlier attempt has not left.
    async fn create_copies(&mut self) -> Result<(), Fault>;

    /// Runs [`jaco_standby::settle`].
    async fn settle(&mut self, wants_new_timeline: bool) -> Result<Settled, Fault>;

    /// Creates the clones that an earlier attempt has not left, and runs
    /// [`jaco_standby::clone_standby`].
    async fn clone_copies(&mut self, wants_new_timeline: bool) -> Result<StandbyState, Fault>;

    /// Asks the source for its parts, each with the name under which its copies are recorded.
    async fn list_source(&mut self) -> Result<Vec<(String, Part)>, Fault>;

    /// Checks whether old primaries on this node may become the standby's copies.
    async fn check_old_primaries(&mut self) -> Result<(), Fault>;

    async fn report(&mut self, step: StandbyReport) -> Result<(), Fault>;
}

/// The result of [`prepare_connection`].
#[derive(Debug)]
pub enum Preparation {
    /// Both agents can start.
    Ready,
    /// The state must first have this report.
    Report(StandbyReport),
    /// The copies take no recovery point. [`report_of_end`] says what becomes of them.
    Unusable(StandbyState),
}

/// `state` has the standby and its place, and `now` is cluster time.
pub async fn prepare_connection(
    node: &mut impl StandbyNode,
    state: &State,
    (standby, place): (&Standby, &StandbyPlace),
    now: WallMs,
) -> Result<Preparation, Fault> {
    node.until_unfenced().await?;
    if place.phase.is_whole() {
        node.check_marked().await?;
        if node.lacks_copy().await? {
            return Ok(Preparation::Report(StandbyReport::Gone));
        }
        // Only a daemon that has just started lacks the time.
        if node.track(|tracker, _| tracker.as_of.is_none()) {
            let found = node.settle(false).await?.state;
            let StandbyState::Whole { time, .. } = found else {
                return Ok(Preparation::Unusable(found));
            };
            node.recall_age(time).await;
            let news = StandbyNews { state: found, age: None };
            node.track(|tracker, now| tracker.record(&news, now));
        }
    }
    if place.awaits_clones() {
        return make_clones(node, state, (standby, place), now).await;
    }

    let parts = node.list_source().await?;
    node.track(|tracker, _| tracker.reached_source());
    let listed = BTreeSet::from_iter(parts.iter().map(|(name, _)| name));
    let recorded = BTreeSet::from_iter(place.copies.iter().map(|key| &key.name));
    if listed != recorded {
        node.check_old_primaries().await?;
        node.track(|tracker, _| tracker.listed());
        let parts = parts.into_iter().map(|(_, part)| part).collect();
        return Ok(Preparation::Report(StandbyReport::Listed { parts }));
    }
    if !place.kept.is_empty() && node.lacks_copy().await? {
        return Ok(Preparation::Report(StandbyReport::Gone));
    }
    if place.phase.is_whole() {
        return Ok(Preparation::Ready);
    }
    match node.create_copies().await {
        // The state answers with copies of another number.
        Err(taken) if taken.free_copy().is_some() => {
            Ok(Preparation::Report(StandbyReport::Hindered { cause: Some(taken) }))
        }
        created => created.map(|()| Preparation::Ready),
    }
}

/// Each attempt tries again, so a user who makes room gets the clones.
async fn make_clones(
    node: &mut impl StandbyNode,
    state: &State,
    (standby, place): (&Standby, &StandbyPlace),
    now: WallMs,
) -> Result<Preparation, Fault> {
    // The primary goes on, so a clone that is promoted must leave its timeline as a standby would.
    match node.clone_copies(reads_own_settings(state, &standby.group)).await {
        Ok(StandbyState::Whole { time, .. }) => {
            Ok(Preparation::Report(StandbyReport::Cloned { data_as_of: time }))
        }
        Ok(found) => Ok(Preparation::Unusable(found)),
        // These pass, and are no reason to give the clones up.
        Err(fault) if is_outage(fault.code) || is_mishap(fault.code) => Err(fault),
        Err(cause) if state.standby_held_until(standby).is_some_and(|end| end <= now) => {
            Ok(Preparation::Report(StandbyReport::NotCloned { cause }))
        }
        Err(cause) => {
            let held = held_without_clones(state, place, &cause);
            if standby.fault.as_ref().is_some_and(|known| known.code == held.code) {
                return Err(held);
            }
            Ok(Preparation::Report(StandbyReport::Hindered { cause: Some(held) }))
        }
    }
}

fn held_without_clones(state: &State, place: &StandbyPlace, cause: &Fault) -> Fault {
    let host = host_of(state, &place.node);
    let message = format!(
        "{} was not shut down cleanly, and {host} cannot keep a copy of the standby, so that stays \
         as it is until the services have been ready for {}: {}",
        host_of(state, &place.source),
        UncleanBoot::STANDBY_HELD_FOR,
        cause.message
    );
    let hint =
        format!("the copy is made as soon as it can be; `jaco why disk {host}` shows the room");
    Fault::new(cause.code, message).with("hint", hint)
}

/// Returns the report about copies whose agent has ended, or `None` if they are still a standby.
pub fn report_of_end(found: &StandbyState) -> Option<StandbyReport> {
    match *found {
        StandbyState::Diverged { time, wal_time, .. } => {
            Some(StandbyReport::Diverged { data_as_of: time, wal_as_of: wal_time })
        }
        StandbyState::Damaged(_) | StandbyState::Filling => Some(StandbyReport::Gone),
        StandbyState::Whole { .. } => None,
    }
}

/// Returns false once a connection for this place must end.
pub fn has_same_copies(state: &State, place: &StandbyPlace) -> bool {
    crate::standby_at(state, place.id).is_some_and(|(_, new)| {
        new.source == place.source && new.copies == place.copies && !new.awaits_clones()
    })
}
