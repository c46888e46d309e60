//! The copies of a move on its new node. Each step can be repeated, so that a move resumes.

use super::{leftovers, recorded_group, room};
use crate::agent::{IdleAgent, Mounts};
use crate::copies::{self, HostDirectory, filling, recorded_copy};
use crate::purpose::Purpose;
use crate::standbys::{history, work};
use crate::volumes::{Volumes, id_shift};
use futures_util::future::try_join_all;
use jaco_model::entity::{DataOperation, DataPhase, VolumeCopy};
use jaco_model::spec::IdShift;
use jaco_model::{ErrorCode, Fault};
use jaco_runtime::Engine;
use jaco_state::State;
use jaco_wire::agent::{IdShifts, ReceiveTask, ReceivedPlace, Task};

/// The copies of one move, as one state has them.
pub(super) struct Destination<'a> {
    volumes: &'a Volumes,
    engine: Engine,
    state: &'a State,
    operation: &'a DataOperation,
    pub(super) copies: Vec<&'a VolumeCopy>,
}

impl<'a> Destination<'a> {
    pub(super) async fn of(
        volumes: &'a Volumes,
        state: &'a State,
        id: u64,
    ) -> Result<Destination<'a>, Fault> {
        let operation = state.data_operations.get(&id).ok_or_else(super::ended)?;
        let mut copies = Vec::new();
        for key in operation.incoming() {
            copies.push(recorded_copy(state, key)?);
        }
        Ok(Destination { volumes, engine: volumes.engine().await?, state, operation, copies })
    }

    /// Fails if the switch would harm others on this node, or the services could not start on it.
    pub(super) async fn check(&self) -> Result<(), Fault> {
        let Destination { engine, state, operation, .. } = self;
        let group = recorded_group(state, &operation.group)?;
        room::check_other_paths(engine, state, &group, &operation.node).await?;
        for copy in self.copies.iter().filter(|copy| copy.is_directory()) {
            let directory = HostDirectory::find(engine, &copy.key.name).await?;
            directory.check_renames(engine, state, &copy.key, Purpose::Move).await?;
        }
        copies::check_alone(engine, state, operation).await
    }

    /// Fails if a copy is no longer where the services will look for it.
    pub(super) async fn check_present(&self) -> Result<(), Fault> {
        for copy in &self.copies {
            if !copies::exists(&self.engine, copy).await? {
                return Err(gone(copy));
            }
        }
        Ok(())
    }

    /// Creates the copies that an earlier attempt has not left.
    pub(super) async fn create(&self) -> Result<(), Fault> {
        let Destination { volumes, engine, state, operation, .. } = self;
        if operation.takes_standby() {
            return self.check_standby().await;
        }
        let new = filling::uncreated(volumes, engine, &self.copies).await?;
        let Some(first) = new.first() else { return Ok(()) };
        // The state may be from just before the switch. The mark of a copy removes its note first, so
        // this node then neither writes to the primary, nor makes a copy that would take its place.
        if operation.phase >= DataPhase::Stopping {
            return Err(gone(first));
        }
        let keys = Vec::from_iter(new.iter().map(|copy| &copy.key));
        filling::check_names(volumes, engine, &keys, Purpose::Move).await?;
        // The work files may describe a copy that someone has removed.
        leftovers::remove_work(engine, operation).await?;
        for copy in new {
            filling::create(volumes, engine, state, copy, Purpose::Move).await.map_err(to_retry)?;
        }
        Ok(())
    }

    /// Fails unless the copies are there, and their markers agree that they are a standby.
    async fn check_standby(&self) -> Result<(), Fault> {
        self.check_present().await?;
        if self.copies.iter().any(|copy| !copy.is_marked) {
            return Err(Fault::new(ErrorCode::Conflict, "the standby is still being marked"));
        }
        copies::check_refreshable(self.volumes, &self.engine, &self.copies).await
    }

    /// Returns the mounts and the task of the receiving agent. `from` is the old node's shift.
    pub(super) async fn task(&self, from: IdShift) -> Result<(Mounts, Task), Fault> {
        let Destination { volumes, engine, state, operation, .. } = self;
        let mut mounts = Mounts::default();
        let mut places = Vec::new();
        for copy in &self.copies {
            let directory = filling::mount(engine, copy, &mut mounts).await?;
            places.push(ReceivedPlace { part: copy.part.clone(), directory });
        }
        let is_standby = operation.takes_standby();
        let (marks, work) = if is_standby {
            let work = work::mount_for_move(volumes, state, &operation.group, from, &mut mounts);
            (Vec::new(), work.await?)
        } else {
            let marks = copies::marks(engine, &self.copies, &mut mounts).await?;
            (marks, leftovers::mount_work(engine, operation, &mut mounts).await?)
        };
        let histories = if state.standbys.contains_key(&operation.group) {
            history::mount_of_copies(engine, &self.copies, &mut mounts).await?
        } else {
            Vec::new()
        };
        let task = ReceiveTask {
            marks,
            places,
            work,
            histories,
            is_standby,
            id_shifts: IdShifts { from, to: id_shift(engine, state, &operation.group).await? },
        };
        Ok((mounts, Task::Receive(task)))
    }

    /// Starts the agents that will mark the copies. The directories above the copies must exist.
    pub(super) async fn start_markers(&self) -> Result<Vec<IdleAgent>, Fault> {
        let mut starts = Vec::new();
        for copy in &self.copies {
            starts.push(copies::start_marker(self.volumes, &self.engine, copy));
        }
        Ok(try_join_all(starts).await?.into_iter().flatten().collect())
    }

    pub(super) fn engine(&self) -> &Engine {
        &self.engine
    }
}

fn gone(copy: &VolumeCopy) -> Fault {
    let message = format!("{} was removed while the move filled it", copy.location());
    Fault::new(ErrorCode::MoveFailed, message).with("hint", "start the move again")
}

/// Gives the engine's failure to create a volume the code after which a move tries again.
fn to_retry(fault: Fault) -> Fault {
    if fault.code == ErrorCode::RestoreFailed {
        return Fault { code: ErrorCode::DockerError, ..fault };
    }
    fault
}
