//! The work files of a standby: its index, its journal and its time.
//!
//! An agent may have been ended while it applied a journal. So the files of a standby that was retired
//! or has diverged go only once its copies are one whole point. A note names them until then.

use super::copies::Copies;
use super::{OWNER_PREFIX, age, changed, fence, history};
use crate::agent::{Agent, Mounts, unexpected};
use crate::copies::{self, filling};
use crate::dispatch::repeat;
use crate::moves::ensure_work_volume;
use crate::volumes::Volumes;
use jaco_agents::engine_fault;
use jaco_model::Fault;
use jaco_model::entity::{CopyKey, GroupKey, Role, StandbyPlace, VolumeCopy};
use jaco_model::spec::IdShift;
use jaco_runtime::Engine;
use jaco_standby::Settled;
use jaco_state::State;
use jaco_volumes_core::{damaged_copy, is_lent_to_move, needs_settling, standby_at};
use jaco_wire::agent::{
    FormerPrimary, IdShifts, KeptParts, Outcome, ReceivedPlace, StandbyCopies, StandbyState, Task,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::PathBuf;

/// The work files of one standby, and the copies that they belong to.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct StandbyWork {
    id: u64,
    copies: Vec<VolumeCopy>,
    pub(super) id_shifts: IdShifts,
}

impl StandbyWork {
    pub(super) fn of(place: &StandbyPlace, copies: &[&VolumeCopy]) -> StandbyWork {
        let copies = copies.iter().copied().cloned().collect();
        StandbyWork { id: place.id, copies, id_shifts: IdShifts::default() }
    }

    /// A cluster that is restored from a backup uses ids again, so the owner also names a copy.
    fn owner(&self) -> String {
        format!("{OWNER_PREFIX}{} of {}", self.id, self.first_name())
    }

    pub(super) async fn write_note(&self, volumes: &Volumes) -> Result<(), Fault> {
        let note = serde_json::to_vec(self).expect("records always serialise");
        volumes.standby_work.write(&self.owner(), note).await
    }

    pub(super) async fn noted_shifts(&self, volumes: &Volumes) -> Result<Option<IdShifts>, Fault> {
        let noted = volumes.standby_work.read::<StandbyWork>(&self.owner()).await?;
        Ok(noted.map(|work| work.id_shifts))
    }

    pub(super) async fn mount(
        &self,
        engine: &Engine,
        state: &State,
        mounts: &mut Mounts,
    ) -> Result<StandbyCopies, Fault> {
        let mut places = Vec::new();
        for copy in &self.copies {
            let directory = filling::mount(engine, copy, mounts).await?;
            places.push(ReceivedPlace { part: copy.part.clone(), directory });
        }
        let work = self.mount_files(engine, mounts).await?;
        Ok(StandbyCopies {
            places,
            work,
            id_shifts: self.id_shifts,
            former: None,
            kept: self.mount_kept(engine, state, mounts).await?,
            wants_new_timeline: false,
        })
    }

    async fn mount_kept(
        &self,
        engine: &Engine,
        state: &State,
        mounts: &mut Mounts,
    ) -> Result<Option<KeptParts>, Fault> {
        let is_kept = |copy: &&VolumeCopy| state.kept_standby_copies().any(|key| *key == copy.key);
        let parts =
            Vec::from_iter(self.copies.iter().filter(is_kept).map(|copy| copy.part.clone()));
        if parts.is_empty() {
            return Ok(None);
        }
        let copies = Vec::from_iter(&self.copies);
        let histories = history::mount_of_copies(engine, &copies, mounts).await?;
        Ok(Some(KeptParts { parts, histories }))
    }

    pub(super) async fn mount_files(
        &self,
        engine: &Engine,
        mounts: &mut Mounts,
    ) -> Result<PathBuf, Fault> {
        Ok(mounts.writable(ensure_work_volume(engine, &self.owner()).await?))
    }

    pub(super) async fn settle(
        &self,
        volumes: &Volumes,
        state: &State,
        mut mounts: Mounts,
        former: Option<FormerPrimary>,
        wants_new_timeline: bool,
    ) -> Result<Settled, Fault> {
        let engine = volumes.engine().await?;
        let copies = StandbyCopies {
            former,
            wants_new_timeline,
            ..self.mount(&engine, state, &mut mounts).await?
        };
        let agent = Agent::start(volumes, mounts, Task::Settle(copies)).await?;
        agent.weight().raise().await;
        match agent.run(None, &()).await? {
            Outcome::Standby(state) => Ok(Settled { state, has_short_wal: false }),
            Outcome::ShortWal(state) => Ok(Settled { state, has_short_wal: true }),
            other => Err(unexpected(&other)),
        }
    }

    pub(super) async fn remove_files(&self, engine: &Engine) -> Result<(), Fault> {
        engine.remove_work_volume(&self.owner()).await.map_err(engine_fault)
    }

    fn has_copy(&self, key: &CopyKey) -> bool {
        self.copies.iter().any(|copy| copy.key == *key)
    }

    fn is_in_use(&self, state: &State) -> bool {
        let keys = self.copies.iter().map(|copy| &copy.key);
        standby_at(state, self.id).is_some_and(|(_, place)| place.copies.iter().eq(keys))
    }

    /// Closes the work of earlier standbys that have had one of the copies, so that no journal or WAL
    /// of theirs reaches it later. Returns false if this standby or a later one has begun, which the
    /// state of a daemon that has just started may not show yet.
    pub(super) async fn close_earlier(&self, volumes: &Volumes) -> Result<bool, Fault> {
        let _alone = volumes.standbys.tidying.lock().await;
        // A note that cannot be read is never settled either.
        let mut sharing = volumes.standby_work.list::<StandbyWork>().await.readable;
        sharing.retain(|work| self.copies.iter().any(|copy| work.has_copy(&copy.key)));
        if sharing.iter().any(|work| work.id >= self.id) {
            return Ok(false);
        }
        for work in sharing {
            drop(volumes.standbys.maintainers.take(work.id).await);
            work.close(volumes).await?;
        }
        Ok(true)
    }

    /// Returns true if [`needs_settling`], and if the disk still has the copies for that.
    async fn should_settle(&self, volumes: &Volumes, engine: &Engine) -> Result<bool, Fault> {
        let keys = Vec::from_iter(self.copies.iter().map(|copy| copy.key.clone()));
        if !needs_settling(&volumes.state(), &keys) {
            return Ok(false);
        }
        for copy in &self.copies {
            if copies::marked_role(volumes, engine, copy).await? == Some(Role::Primary)
                || !copies::exists(engine, copy).await?
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Removes the files and their note. Returns the reason why it keeps those of damaged copies.
    async fn close(&self, volumes: &Volumes) -> Result<Option<Fault>, Fault> {
        let engine = volumes.engine().await?;
        let is_maintained = volumes.own_copies.has(&self.first_name()).await?;
        if self.should_settle(volumes, &engine).await? {
            let found =
                self.settle(volumes, &volumes.state(), Mounts::default(), None, false).await?;
            // The copies that a move has left are whole without any work files.
            if is_maintained && let StandbyState::Damaged(reason) = found.state {
                return Ok(Some(reason));
            }
        }
        self.remove_files(&engine).await?;
        fence::forget(volumes, self.id).await?;
        age::forget(volumes, self.id).await?;
        volumes.standby_work.remove(&self.owner()).await?;
        Ok(None)
    }

    fn first_name(&self) -> String {
        self.copies.first().map(|copy| copy.key.numbered()).unwrap_or_default()
    }
}

/// Returns the work directory of a group's standby, for a move that takes its copies.
pub(crate) async fn mount_for_move(
    volumes: &Volumes,
    state: &State,
    group: &GroupKey,
    from: IdShift,
    mounts: &mut Mounts,
) -> Result<PathBuf, Fault> {
    let place = state.standbys.get(group).and_then(|standby| standby.whole());
    let copies = Copies::of_standby(volumes, state, place.ok_or_else(changed)?.id).await?;
    let engine = volumes.engine().await?;
    let work = copies.work(Some(from)).await?;
    // Only this gives them the histories by which they refuse a source with other data.
    if copies.are_former().await? {
        copies.settle().await?;
    }
    work.mount_files(&engine, mounts).await
}

/// Fails unless copies that were a standby are one whole point.
pub(crate) async fn close_before_promotion(
    volumes: &Volumes,
    keys: &[&CopyKey],
) -> Result<(), Fault> {
    let _alone = volumes.standbys.tidying.lock().await;
    let notes = volumes.standby_work.list::<StandbyWork>().await;
    if let Some(fault) = notes.failure {
        // The unread note may be that of a copy which this node has filled, with half a journal applied.
        for key in keys {
            let has_note = notes.readable.iter().any(|work| work.has_copy(key));
            if !has_note && volumes.own_copies.has(&key.numbered()).await? {
                return Err(fault);
            }
        }
    }
    for work in notes.readable {
        let is_promoted = keys.iter().any(|key| work.has_copy(key));
        if is_promoted && let Some(reason) = work.close(volumes).await? {
            return Err(damaged_copy(&reason));
        }
    }
    Ok(())
}

/// Settles the copies that stay of a former standby, whose journal cannot be applied without `key`.
pub(crate) async fn close_before_removal(volumes: &Volumes, key: &CopyKey) -> Result<(), Fault> {
    let _alone = volumes.standbys.tidying.lock().await;
    let engine = volumes.engine().await?;
    for work in volumes.standby_work.list::<StandbyWork>().await.readable {
        if work.has_copy(key) && work.should_settle(volumes, &engine).await? {
            work.close(volumes).await?;
        }
    }
    Ok(())
}

/// Runs for the life of the daemon.
pub(crate) async fn remove_leftovers(volumes: &Volumes) -> ! {
    loop {
        let is_lent =
            |state: &State| volumes.cluster.me().is_some_and(|me| is_lent_to_move(state, &me));
        volumes.until(|state| !is_lent(state)).await;
        let seen = own_copies(volumes, &volumes.state());
        repeat(&"the removal of the work files of standbys", || close_ended(volumes)).await;
        volumes.until(|state| own_copies(volumes, state) != seen).await;
    }
}

/// Returns the copies of this node that are in a standby or were set aside, or `None` for no member.
fn own_copies(volumes: &Volumes, state: &State) -> Option<BTreeSet<(CopyKey, bool)>> {
    let me = volumes.cluster.me()?;
    let in_standbys = state.placed_standbys().flat_map(|(_, place)| &place.copies);
    let set_aside = state.volume_copies.values().filter(|copy| copy.role.is_set_aside());
    let keys = in_standbys.map(|key| (key, true)).chain(set_aside.map(|copy| (&copy.key, false)));
    let own = keys.filter(|(key, _)| key.node == me);
    Some(own.map(|(key, is_standby)| (key.clone(), is_standby)).collect())
}

async fn close_ended(volumes: &Volumes) -> Result<(), Fault> {
    let _alone = volumes.standbys.tidying.lock().await;
    volumes.standbys.forget_ended(&volumes.state());
    let notes = volumes.standby_work.list::<StandbyWork>().await;
    if let Some(fault) = &notes.failure {
        tracing::warn!(%fault, "the work files of a standby are kept");
    }
    for work in notes.readable {
        // The state of a daemon that has just started may not show the standby yet.
        let state = volumes.state();
        let is_known = |copy: &VolumeCopy| {
            state
                .volume_copies
                .get(&copy.key)
                .is_some_and(|record| !matches!(record.role, Role::Filling | Role::Standby))
        };
        let has_ended = !work.is_in_use(&state)
            && (work.copies.iter().any(is_known) || is_gone(volumes, &work).await?);
        if !has_ended {
            continue;
        }
        // The maintenance ends with its standby, but its agent mounts the files for a moment longer.
        if standby_at(&volumes.state(), work.id).is_none() {
            drop(volumes.standbys.maintainers.take(work.id).await);
        }
        if let Some(reason) = work.close(volumes).await? {
            tracing::warn!(copy = work.first_name(), %reason, "a former standby is damaged");
        }
    }
    Ok(())
}

async fn is_gone(volumes: &Volumes, work: &StandbyWork) -> Result<bool, Fault> {
    let engine = volumes.engine().await?;
    for copy in &work.copies {
        if !copies::exists(&engine, copy).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples;
    use jaco_fixtures::data::directory_copy;

    #[tokio::test]
    async fn a_former_standby_with_a_damaged_note_is_kept_but_not_promoted() {
        let directory = tempfile::tempdir().unwrap();
        let volumes = samples::volumes(directory.path());
        let copy = directory_copy(&"a".into(), "/srv/db", 1, Role::Retired);
        let key = copy.key.clone();
        let work = StandbyWork { id: 1, copies: vec![copy], id_shifts: IdShifts::default() };
        samples::damage(&volumes.standby_work, &work.owner()).await;
        // A copy that this node has not filled was never a standby.
        close_before_promotion(&volumes, &[&key]).await.unwrap();

        volumes.own_copies.write(&key.numbered(), Vec::new()).await.unwrap();
        close_ended(&volumes).await.unwrap();
        close_before_promotion(&volumes, &[&key]).await.unwrap_err();
        work.noted_shifts(&volumes).await.unwrap_err();
    }

    #[tokio::test]
    async fn a_state_that_is_behind_refills_no_copy_of_a_standby_that_has_begun() {
        let directory = tempfile::tempdir().unwrap();
        let volumes = samples::volumes(directory.path());
        let work = |id, path| {
            let copies = vec![directory_copy(&"a".into(), path, 1, Role::Filling)];
            StandbyWork { id, copies, id_shifts: IdShifts::default() }
        };
        work(2, "/srv/db").write_note(&volumes).await.unwrap();
        assert_eq!(work(1, "/srv/db").close_earlier(&volumes).await, Ok(false));
        assert_eq!(work(2, "/srv/db").close_earlier(&volumes).await, Ok(false));
        assert_eq!(work(1, "/srv/other").close_earlier(&volumes).await, Ok(true));
    }
}
