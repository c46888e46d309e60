//! Holds: the replicas of a data group stay paused or stopped while a point of their data is made.
//!
//! The driver keeps the deadline and pauses. This module decides when a hold may begin, what waits
//! for it, and what breaks it.
//!
//! | stage | the group's instances | transitions |
//! |---|---|---|
//! | `Waiting` | none is created or started | none is starting or stopping → `Reserved` |
//! | `Reserved` | no step is taken, and no check counts | [`HoldRequest::Stop`] → `Stopping` |
//! | `Stopping` | those that ran stop gracefully | none runs → `Stopped` |
//! | `Stopped` | none is created or started | |
//! | `Resuming` | those that were stopped start, which is no restart | all have started → ended |
//!
//! [`HoldRequest::Release`] leads from each stage to `Resuming`.
//!
//! Tested by `tests/testdata/43_held_pause.txt` and `44_held_stop.txt`.

use crate::lease::Lease;
use crate::operations::Operations;
use crate::task::phase::stopping::AfterStop;
use crate::task::{Phase, Task};
use crate::{ContainerFacts, Effect, copies};
use jaco_kit_core::{Mono, Now};
use jaco_model::{InstanceId, ReplicaId};
use jaco_state::State;
use jaco_state::ownership::is_nested;
use std::collections::{BTreeMap, BTreeSet};

type Tasks = BTreeMap<InstanceId, Task>;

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
        // A request for a hold of an earlier core only ends that hold.
        let is_known = self.0.contains_key(&id);
        let hold = self.0.entry(id).or_insert_with(|| Hold {
            kind: HoldKind::Stop,
            stage: Stage::Resuming,
            replicas: BTreeSet::new(),
            sources: Vec::new(),
            runs: HeldRuns::new(),
            is_broken: false,
        });
        match request {
            HoldRequest::Reserve { kind, replicas, sources } => {
                (hold.kind, hold.replicas, hold.sources) = (kind, replicas, sources);
                hold.stage = Stage::Waiting;
            }
            HoldRequest::Stop if hold.stage == Stage::Reserved && !hold.is_broken => {
                hold.stage = Stage::Stopping;
                for task in tasks.values_mut().filter(|it| hold.has_run_of(it)) {
                    task.phase = Phase::stop(AfterStop::Hold, now);
                }
            }
            HoldRequest::Release => {
                let held = tasks.values_mut().filter(|it| hold.has_run_of(it));
                held.for_each(|task| task.checks.release());
                if hold.stage == Stage::Reserved {
                    // None was stopped, so an exit is the process's own.
                    hold.runs.clear();
                }
                hold.stage = Stage::Resuming;
            }
            HoldRequest::Recover(runs) if !is_known => hold.runs = runs,
            HoldRequest::Stop | HoldRequest::Recover(_) => {}
        }
    }

    /// Moves each hold to its next stage, and returns the notices.
    pub(crate) fn advance(&mut self, tasks: &mut Tasks, around: Surroundings<'_>) -> Vec<Effect> {
        let mut effects = Vec::new();
        self.0.retain(|id, hold| {
            let notice = hold.advance(tasks, around);
            let stays = notice != Some(HoldNotice::Ended);
            effects.extend(notice.map(|notice| Effect::NotifyHolder { hold: *id, notice }));
            stays
        });
        effects
    }

    /// Returns true if the instance must take no step, because it may be paused.
    pub(crate) fn freezes(&self, task: &Task) -> bool {
        self.0.values().any(|hold| hold.stage == Stage::Reserved && hold.covers(task))
    }

    /// Returns true if the instance must not be created or started. A create writes too: the engine
    /// fills an empty volume from the image.
    pub(crate) fn delays_start(&self, task: &Task, state: &State) -> bool {
        let mut active = self.0.values().filter(|hold| hold.stage != Stage::Resuming);
        active.any(|hold| hold.covers(task) || hold.has_data_of(task, state))
    }

    /// Returns true if this run of the container was stopped for a hold, or is being stopped.
    pub(crate) fn has_stopped(&self, facts: &ContainerFacts) -> bool {
        let mut stops = self.0.values().filter(|hold| hold.stage != Stage::Reserved);
        stops.any(|hold| hold.runs.get(&facts.id) == Some(&facts.started_at_ms))
    }
}

impl Hold {
    fn advance(&mut self, tasks: &mut Tasks, around: Surroundings<'_>) -> Option<HoldNotice> {
        match self.stage {
            Stage::Waiting if around.is_engine_observed => self.reserve(tasks),
            Stage::Waiting => None,
            Stage::Resuming => {
                let mut held = tasks.values().filter(|it| self.has_run_of(it));
                let is_busy = held.any(|it| it.is_resuming(around.ops));
                let is_seen = around.is_engine_observed || self.runs.is_empty();
                (is_seen && !is_busy).then_some(HoldNotice::Ended)
            }
            _ if self.is_broken => None,
            stage => {
                if let Some(reason) = self.breach(tasks, around) {
                    self.is_broken = true;
                    return Some(HoldNotice::Broken(reason));
                }
                let runs = tasks.values().any(|it| self.covers(it) && it.running().is_some());
                (stage == Stage::Stopping && !runs).then(|| {
                    self.stage = Stage::Stopped;
                    HoldNotice::Stopped
                })
            }
        }
    }

    fn reserve(&mut self, tasks: &mut Tasks) -> Option<HoldNotice> {
        let mut members: Vec<&mut Task> = tasks.values_mut().filter(|it| self.covers(it)).collect();
        if !members.iter().all(|task| task.can_be_held(self.kind)) {
            return None;
        }
        for task in &mut members {
            if let Some(container) = task.running() {
                self.runs.insert(container.id.clone(), container.started_at_ms);
                task.checks.hold();
            }
        }
        self.stage = Stage::Reserved;
        let containers = members.iter().filter_map(|task| task.container.as_ref());
        Some(HoldNotice::Reserved(containers.map(|it| it.id.clone()).collect()))
    }

    /// Returns the reason why the hold cannot go on. The driver finds out for itself whether
    /// anything has run meanwhile.
    fn breach(&self, tasks: &Tasks, around: Surroundings<'_>) -> Option<String> {
        if !around.is_engine_observed {
            return Some("the connection to the Docker Engine was lost".to_owned());
        }
        tasks.values().filter(|it| self.has_run_of(it)).find_map(|task| {
            let has_expired = |term| around.lease.has_expired(around.now, term);
            let event = if !task.is_wanted() {
                "is being stopped or replaced"
            } else if task.lease_term.is_some_and(has_expired) {
                "must stop, because its node does not reach the majority"
            } else if self.stage == Stage::Reserved && task.running().is_none() {
                "has exited"
            } else {
                return None;
            };
            Some(format!("{} {event}", task.id().replica))
        })
    }

    fn covers(&self, task: &Task) -> bool {
        self.replicas.contains(&task.id().replica)
    }

    fn has_run_of(&self, task: &Task) -> bool {
        task.container.as_ref().is_some_and(|container| self.runs.contains_key(&container.id))
    }

    fn has_data_of(&self, task: &Task, state: &State) -> bool {
        task.data_user().mounts().iter().any(|mount| {
            if mount.is_volume() {
                let name = copies::volume_location(state, &mount.source, &task.instance.node);
                return name.is_some_and(|name| self.sources.contains(&name));
            }
            self.sources.iter().any(|it| it.starts_with('/') && is_nested(it, &mount.source))
        })
    }
}

impl Task {
    /// Returns false while its container is changing, and for a job that a stop would cut short.
    fn can_be_held(&self, kind: HoldKind) -> bool {
        match self.phase {
            Phase::Unseen { .. }
            | Phase::Creating { .. }
            | Phase::Starting { .. }
            | Phase::PostStart { .. }
            | Phase::Inspecting { .. }
            | Phase::Stopping(_) => false,
            Phase::Verifying { .. } | Phase::Ready { .. } | Phase::Degraded { .. } => {
                kind == HoldKind::Pause || !self.is_job
            }
            Phase::Idle
            | Phase::Pulling { .. }
            | Phase::Waiting { .. }
            | Phase::Preparing
            | Phase::Created
            | Phase::Backoff { .. }
            | Phase::Ended { .. }
            | Phase::Gone => true,
        }
    }

    /// Returns true until it runs again, or waits for something other than the engine.
    fn is_resuming(&self, ops: &Operations) -> bool {
        match &self.phase {
            Phase::Stopping(stop) => !stop.is_final(),
            Phase::Created => ops.has_pending(self.id()),
            Phase::Starting { .. } | Phase::PostStart { .. } | Phase::Inspecting { .. } => true,
            _ => false,
        }
    }
}
