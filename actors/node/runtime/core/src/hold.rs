//! Holds: the replicas of a data group stay paused or stopped while a point of their data is made.
//!
//! The driver keeps the deadline and pauses. This module decides when a hold may begin, what waits
//! for it, and what breaks it.
//!
//! | stage | the group's instances | transitions |
//! |---|---|---|
//! | `Waiting` | none is created or started | none is starting or stopping → `Reserved` |
//! | `Reserved` | no step is taken, and no check counts | [`HoldRequest::Stop`] → `Stopping` |
//! | `Stopping` | those that ran quiesce and stop | none runs → `Stopped` |
//! | `Stopped` | none is created or started | |
//! | `Resuming` | those that were stopped start, which is no restart | all have started → ended |
//!
//! [`HoldRequest::Release`] leads from each stage to `Resuming`.
//!
//! Tested by `tests/testdata/43_held_pause.txt`, `44_held_stop.txt` and `53_late_pause_event.txt`.

use crate::lease::Lease;
use crate::operations::Operations;

use crate::task::{Assignment, Phase, Task, TrackedContainer};
use crate::tasks::Tasks;
use crate::{ContainerFacts, Effect, copies};
use jaco_kit_core::{Mono, Now};
use jaco_model::ReplicaId;
use jaco_model::data::DataSource;
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};

/// The start of each container's process, by the engine's id.
pub type HeldRuns = BTreeMap<String, Option<u64>>;

/// The way in which containers are held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HoldKind {
    /// Their processes are frozen, and they stay in service.
    Pause,
    /// They shut down, and start again afterwards.
    Stop,
}

/// A message of the driver about one hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HoldRequest {
    /// Begins the hold. Answered by [`HoldNotice::Reserved`].
    Reserve {
        kind: HoldKind,
        replicas: BTreeSet<ReplicaId>,
        /// Engine names of volumes, and host paths. Nothing that writes to them starts meanwhile.
        sources: Vec<String>,
    },
    /// The deadline is written down. Answered by [`HoldNotice::Stopped`].
    Stop,
    /// The containers are no longer paused, or may start. Answered by [`HoldNotice::Ended`].
    Release,
    /// These runs were stopped for the hold. A core that does not have the hold starts them again,
    /// and answers with [`HoldNotice::Ended`].
    Recover(HeldRuns),
}

/// A message to the driver about one hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HoldNotice {
    /// The engine's ids of the group's containers, running or not.
    Reserved(Vec<String>),
    Stopped,
    /// The hold must be released at once, for this reason.
    Broken(String),
    Ended,
}

/// The holds of this node, by the driver's number.
#[derive(Debug, Default)]
pub(crate) struct Holds(BTreeMap<u64, Hold>);

#[derive(Debug)]
struct Hold {
    kind: HoldKind,
    stage: Stage,
    replicas: BTreeSet<ReplicaId>,
    sources: Vec<String>,
    /// The containers that ran when the hold was reserved.
    runs: HeldRuns,
    is_broken: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Waiting,
    Reserved,
    Stopping,
    Stopped,
    Resuming,
}

/// The parts of the core that holds depend on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Surroundings<'a> {
    pub(crate) now: Mono,
    pub(crate) lease: Lease,
    pub(crate) ops: &'a Operations,
    pub(crate) is_engine_observed: bool,
}

impl Holds {
    pub(crate) fn request(&mut self, id: u64, request: HoldRequest, tasks: &mut Tasks, now: Now) {
        let is_known = self.0.contains_key(&id);
        let hold = self.0.entry(id).or_insert_with(Hold::of_earlier_core);
        match request {
            HoldRequest::Reserve { kind, replicas, sources } => {
                hold.kind = kind;
                hold.replicas = replicas;
                hold.sources = sources;
                hold.stage = Stage::Waiting;
            }
            HoldRequest::Stop => hold.stop(tasks, now),
            HoldRequest::Release => hold.release(tasks, now),
            HoldRequest::Recover(runs) if !is_known => hold.runs = runs,
            HoldRequest::Recover(_) => {}
        }
    }

    /// Moves each hold to its next stage, and returns the notices.
    pub(crate) fn advance(&mut self, tasks: &mut Tasks, around: Surroundings<'_>) -> Vec<Effect> {
        let mut effects = Vec::new();
        self.0.retain(|id, hold| {
            let Some(notice) = hold.advance(tasks, around) else { return true };
            let has_ended = notice == HoldNotice::Ended;
            effects.push(Effect::NotifyHolder { hold: *id, notice });
            !has_ended
        });
        effects
    }

    /// Returns true if the instance must take no step, because it may be paused.
    pub(crate) fn freezes(&self, assignment: &Assignment) -> bool {
        self.0.values().any(|hold| hold.stage == Stage::Reserved && hold.covers(assignment))
    }

    /// Returns true if the instance must not be created or started. A create writes too: the engine
    /// fills an empty volume from the image.
    pub(crate) fn delays_start(&self, assignment: &Assignment, state: &State) -> bool {
        let mut active = self.0.values().filter(|hold| hold.stage != Stage::Resuming);
        active.any(|hold| hold.covers(assignment) || hold.has_data_of(assignment, state))
    }

    /// Returns true while a hold waits for the container to stop.
    pub(crate) fn awaits_stop_of(&self, container: &TrackedContainer) -> bool {
        let mut stopping = self.0.values().filter(|hold| hold.stage == Stage::Stopping);
        container.id().is_some_and(|id| stopping.any(|hold| hold.runs.contains_key(id)))
    }

    /// Returns true if this run of the container was stopped for a hold, or is being stopped.
    pub(crate) fn has_stopped(&self, facts: &ContainerFacts) -> bool {
        let mut stops = self.0.values().filter(|hold| hold.stage != Stage::Reserved);
        stops.any(|hold| hold.runs.get(&facts.id) == Some(&facts.started_at_ms))
    }
}

impl Hold {
    /// A hold that this core has not begun. All that is left to do is to end it.
    fn of_earlier_core() -> Hold {
        Hold {
            kind: HoldKind::Stop,
            stage: Stage::Resuming,
            replicas: BTreeSet::new(),
            sources: Vec::new(),
            runs: HeldRuns::new(),
            is_broken: false,
        }
    }

    fn stop(&mut self, tasks: &mut Tasks, now: Now) {
        if self.stage != Stage::Reserved || self.is_broken {
            return;
        }
        self.stage = Stage::Stopping;
        for task in tasks.iter_mut().filter(|task| self.has_run_of(task)) {
            task.stop_for_hold(now);
        }
    }

    fn release(&mut self, tasks: &mut Tasks, now: Now) {
        for task in tasks.iter_mut().filter(|task| self.has_run_of(task)) {
            task.resume_checks(now);
        }
        if self.stage == Stage::Reserved {
            // None was stopped, so an exit is the process's own.
            self.runs.clear();
        }
        self.stage = Stage::Resuming;
    }

    fn advance(&mut self, tasks: &mut Tasks, around: Surroundings<'_>) -> Option<HoldNotice> {
        match self.stage {
            Stage::Waiting if around.is_engine_observed => self.reserve(tasks),
            Stage::Resuming if self.has_resumed(tasks, around) => Some(HoldNotice::Ended),
            Stage::Waiting | Stage::Resuming => None,
            Stage::Reserved | Stage::Stopping | Stage::Stopped => self.watch(tasks, around),
        }
    }

    fn reserve(&mut self, tasks: &mut Tasks) -> Option<HoldNotice> {
        let members: Vec<&mut Task> =
            tasks.iter_mut().filter(|task| self.covers(task.assignment())).collect();
        if !members.iter().all(|task| can_be_held(task, self.kind)) {
            return None;
        }
        let mut containers = Vec::new();
        for task in members {
            let Some(container) = task.container().get() else { continue };
            containers.push(container.id.clone());
            if container.running {
                self.runs.insert(container.id.clone(), container.started_at_ms);
                task.suspend_checks();
            }
        }
        self.stage = Stage::Reserved;
        Some(HoldNotice::Reserved(containers))
    }

    /// Reports the first breach of the hold, and the end of its stop.
    fn watch(&mut self, tasks: &Tasks, around: Surroundings<'_>) -> Option<HoldNotice> {
        if self.is_broken {
            return None;
        }
        if let Some(reason) = self.breach(tasks, around) {
            self.is_broken = true;
            return Some(HoldNotice::Broken(reason));
        }
        let is_any_running = tasks
            .iter()
            .any(|task| self.covers(task.assignment()) && task.container().is_running());
        if self.stage != Stage::Stopping || is_any_running {
            return None;
        }
        self.stage = Stage::Stopped;
        Some(HoldNotice::Stopped)
    }

    /// Returns the reason why the hold cannot go on. The driver finds out for itself whether
    /// anything has run meanwhile.
    fn breach(&self, tasks: &Tasks, around: Surroundings<'_>) -> Option<String> {
        if !around.is_engine_observed {
            return Some("the connection to the Docker Engine was lost".to_owned());
        }
        for task in tasks.iter().filter(|task| self.has_run_of(task)) {
            let event = if !task.assignment().is_wanted() {
                "is being stopped or replaced"
            } else if task.lease().has_expired(around.lease, around.now) {
                "must stop, because its node does not reach the majority"
            } else if self.stage == Stage::Reserved && !task.container().is_running() {
                "has exited"
            } else {
                continue;
            };
            return Some(format!("{} {event}", task.assignment().id().replica));
        }
        None
    }

    fn has_resumed(&self, tasks: &Tasks, around: Surroundings<'_>) -> bool {
        let is_known = around.is_engine_observed || self.runs.is_empty();
        is_known && !tasks.iter().any(|task| self.has_run_of(task) && is_resuming(task, around.ops))
    }

    fn covers(&self, assignment: &Assignment) -> bool {
        self.replicas.contains(&assignment.id().replica)
    }

    fn has_run_of(&self, task: &Task) -> bool {
        task.container().id().is_some_and(|id| self.runs.contains_key(id))
    }

    fn has_data_of(&self, assignment: &Assignment, state: &State) -> bool {
        assignment.data_user().mounts().iter().any(|mount| {
            if mount.is_volume() {
                let name =
                    copies::volume_location(state, &mount.source, &assignment.instance().node);
                return name.is_some_and(|name| self.sources.contains(&name));
            }
            let written = DataSource::parse(&mount.source);
            self.sources.iter().any(|source| DataSource::parse(source).is_reached_by(&written))
        })
    }
}

/// Returns false while its container is changing, and for a job that a stop would cut short.
fn can_be_held(task: &Task, kind: HoldKind) -> bool {
    match task.phase() {
        Phase::Unseen(_) | Phase::Starting(_) | Phase::Stopping(_) => false,
        Phase::Provisioning(_) => task.phase().is_before_create(),
        // A pause would keep the requests from ending.
        Phase::Running(_) if task.is_quiescing() => false,
        Phase::Running(_) => kind == HoldKind::Pause || !task.assignment().is_job(),
        Phase::Created | Phase::Backoff { .. } | Phase::Completed | Phase::Failed | Phase::Gone => {
            true
        }
    }
}

/// Returns true until it runs again, or waits for something other than the engine.
fn is_resuming(task: &Task, ops: &Operations) -> bool {
    match task.phase() {
        Phase::Stopping(stop) => !stop.is_final(),
        Phase::Created => ops.has_pending(task.assignment().id()),
        Phase::Starting(_) => true,
        _ => false,
    }
}
