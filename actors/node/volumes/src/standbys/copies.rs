//! The copies of a standby on its node, and the tasks of their agents.

use super::work::StandbyWork;
use super::{changed, history, not_begun};
use crate::agent::{Agent, Mounts, unexpected};
use crate::copies::{self, filling, recorded_copy};
use crate::purpose::Purpose;
use crate::volumes::{Volumes, id_shift};
use jaco_model::Fault;
use jaco_model::entity::{Part, Role, Standby, StandbyPlace, VolumeCopy};
use jaco_model::spec::IdShift;
use jaco_runtime::Engine;
use jaco_standby::Settled;
use jaco_state::State;
use jaco_volumes_core::standby_at;
use jaco_wire::agent::{
    CloneTask, FormerPrimary, IdShifts, MaintainTask, Outcome, ReceivedPlace, StandbyCopies,
    StandbyState, Task,
};

/// The copies of one standby, as one state has them.
pub(super) struct Copies<'a> {
    volumes: &'a Volumes,
    engine: Engine,
    state: &'a State,
    standby: &'a Standby,
    place: &'a StandbyPlace,
    copies: Vec<&'a VolumeCopy>,
}

impl<'a> Copies<'a> {
    pub(super) async fn of_standby(
        volumes: &'a Volumes,
        state: &'a State,
        id: u64,
    ) -> Result<Copies<'a>, Fault> {
        let (standby, place) = standby_at(state, id).ok_or_else(changed)?;
        let mut copies = Vec::new();
        for key in &place.copies {
            copies.push(recorded_copy(state, key)?);
        }
        Ok(Copies { volumes, engine: volumes.engine().await?, state, standby, place, copies })
    }

    pub(super) fn named_parts(&self) -> Vec<(String, Part)> {
        self.copies.iter().map(|copy| (copy.key.name.clone(), copy.part.clone())).collect()
    }

    /// Fails until whole copies have their role on the disk. A former primary has its place only then.
    ///
    /// The disk is asked too, because the report of a mark needs a leader.
    pub(super) async fn check_marked(&self) -> Result<(), Fault> {
        for copy in &self.copies {
            if copy.is_marked {
                continue;
            }
            if copies::marked_role(self.volumes, &self.engine, copy).await? != Some(Role::Standby) {
                return Err(not_begun());
            }
        }
        Ok(())
    }

    /// Returns true if a copy is gone that should have a point.
    pub(super) async fn lack_one(&self) -> Result<bool, Fault> {
        for copy in &self.copies {
            let has_point = self.place.phase.is_whole() || self.place.kept.contains(&copy.key);
            if has_point && !copies::exists(&self.engine, copy).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Creates the copies that an earlier attempt has not left.
    pub(super) async fn create(&self) -> Result<(), Fault> {
        let Copies { volumes, engine, state, place, .. } = self;
        // This state is newer than the caller's, and a whole standby must keep its ledger and WAL.
        if place.phase.is_whole() {
            return Ok(());
        }
        if StandbyWork::of(place, &self.copies).close_earlier(volumes).await? {
            filling::reopen(volumes, engine, &self.copies).await?;
        }
        if place.kept.iter().any(|key| key.source().is_directory()) {
            volumes.standbys.shares_histories.notify_one();
        }
        let new = filling::uncreated(volumes, engine, &self.copies).await?;
        if new.is_empty() {
            return Ok(());
        }
        let keys = Vec::from_iter(new.iter().map(|copy| &copy.key));
        filling::check_names(volumes, engine, &keys, Purpose::Standby).await?;
        // The work files may describe a copy that someone has removed.
        StandbyWork::of(place, &self.copies).remove_files(engine).await?;
        for copy in new {
            filling::create(volumes, engine, state, copy, Purpose::Standby).await?;
        }
        Ok(())
    }

    /// Returns the mounts and the task of the standby's agent. `from` is the source's shift.
    pub(super) async fn maintain_task(
        &self,
        from: IdShift,
    ) -> Result<(Mounts, MaintainTask), Fault> {
        let Copies { volumes, engine, state, place, .. } = self;
        copies::check_refreshable(volumes, engine, &self.copies).await?;
        let mut unmarked = Vec::new();
        let mut is_whole = place.phase.is_whole();
        for copy in &self.copies {
            match copies::marked_role(volumes, engine, copy).await? {
                None if !place.phase.is_whole() => unmarked.push(*copy),
                Some(Role::Standby) => is_whole = true,
                _ => {}
            }
        }
        let work = self.work(Some(from)).await?;
        let mut mounts = Mounts::default();
        let former = self.former(&mut mounts).await?;
        let copies = StandbyCopies { former, ..work.mount(engine, state, &mut mounts).await? };
        let marks = copies::marks(engine, &unmarked, &mut mounts).await?;
        Ok((mounts, MaintainTask { marks, copies, is_whole }))
    }

    /// Returns the mounts and the task of the WAL store, which cannot reach the copies.
    pub(super) async fn wal_task(&self) -> Result<(Mounts, Task), Fault> {
        let mut mounts = Mounts::default();
        let work = StandbyWork::of(self.place, &self.copies);
        let directory = work.mount_files(&self.engine, &mut mounts).await?;
        Ok((mounts, Task::StoreWal(directory)))
    }

    /// Applies or drops the journal, and returns the state of the copies.
    pub(super) async fn settle(&self) -> Result<StandbyState, Fault> {
        Ok(self.settle_with(false).await?.state)
    }

    pub(super) async fn settle_with(&self, wants_new_timeline: bool) -> Result<Settled, Fault> {
        copies::check_refreshable(self.volumes, &self.engine, &self.copies).await?;
        let work = self.work(None).await?;
        let mut mounts = Mounts::default();
        let former = self.former(&mut mounts).await?;
        work.settle(self.volumes, self.state, mounts, former, wants_new_timeline).await
    }

    /// Fills the clones that the standby awaits, and returns the state of its copies.
    pub(super) async fn clone_with(&self, wants_new_timeline: bool) -> Result<StandbyState, Fault> {
        let Copies { volumes, engine, state, place, .. } = self;
        let boot = place.unclean_boot.as_ref().ok_or_else(changed)?;
        let mut clones = Vec::new();
        for key in &boot.clones {
            clones.push(recorded_copy(state, key)?);
        }
        copies::check_refreshable(volumes, engine, &self.copies).await?;
        copies::check_refreshable(volumes, engine, &clones).await?;
        let new = filling::uncreated(volumes, engine, &clones).await?;
        let keys = Vec::from_iter(new.iter().map(|clone| &clone.key));
        filling::check_names(volumes, engine, &keys, Purpose::Standby).await?;
        for clone in new {
            filling::create(volumes, engine, state, clone, Purpose::Standby).await?;
        }

        let mut mounts = Mounts::default();
        let former = self.former(&mut mounts).await?;
        let mounted = self.work(None).await?.mount(engine, state, &mut mounts).await?;
        let standby = StandbyCopies { former, wants_new_timeline, ..mounted };
        let mut places = Vec::new();
        for (clone, original) in clones.iter().zip(&self.copies) {
            let directory = filling::mount(engine, clone, &mut mounts).await?;
            places.push(ReceivedPlace { part: original.part.clone(), directory });
        }
        let marks = copies::marks(engine, &clones, &mut mounts).await?;
        let task = Task::Clone(CloneTask { marks, standby, clones: places });
        match Agent::start(volumes, mounts, task).await?.run(None, &()).await? {
            Outcome::Standby(found) => Ok(found),
            other => Err(unexpected(&other)),
        }
    }

    /// Returns the work of the standby, once it is written down. Without `from`, the source's shift
    /// is the last one that was known.
    pub(super) async fn work(&self, from: Option<IdShift>) -> Result<StandbyWork, Fault> {
        let Copies { volumes, engine, state, standby, place, .. } = self;
        let to = id_shift(engine, state, &standby.group).await?;
        let mut work = StandbyWork::of(place, &self.copies);
        let noted = match work.noted_shifts(volumes).await {
            // With the source's shift, all that the note had is known, and it is written anew.
            Err(_) if from.is_some() => None,
            noted => noted?,
        };
        let from = from.or(noted.map(|shifts| shifts.from)).unwrap_or(to);
        work.id_shifts = IdShifts { from, to };
        if noted.is_none_or(|shifts| shifts.from != from || shifts.to != to) {
            work.write_note(volumes).await?;
        }
        Ok(work)
    }

    /// Returns true for copies that a move has left, and that no agent has maintained yet.
    pub(super) async fn are_former(&self) -> Result<bool, Fault> {
        for copy in &self.copies {
            if self.volumes.own_copies.has(&copy.key.numbered()).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Describes such copies to their agent.
    async fn former(&self, mounts: &mut Mounts) -> Result<Option<FormerPrimary>, Fault> {
        if !self.are_former().await? {
            return Ok(None);
        }
        let Some(time) = self.copies.iter().map(|copy| copy.data_as_of).min() else {
            return Ok(None);
        };
        let histories = history::mount_of_copies(&self.engine, &self.copies, mounts).await?;
        Ok(Some(FormerPrimary { time, histories }))
    }
}
