//! Stops and removes this cluster's containers that no local instance owns. Their volumes are kept.

use crate::operations::{Operations, Subject};
use crate::{ContainerFacts, Effect, EngineFault, Settings};
use jaco_kit_core::{Backoff, Mono, OpId};
use jaco_model::{InstanceId, Millis};
use std::collections::{BTreeMap, BTreeSet};

/// Time between the stop signal and the kill, for a container whose spec is gone.
const GRACE: Millis = Millis::secs(10);

/// Orphans that are being removed.
#[derive(Debug)]
pub(crate) struct Orphans {
    by_container: BTreeMap<String, Orphan>,
    seed: u64,
}

#[derive(Debug)]
struct Orphan {
    instance: Option<InstanceId>,
    step: Step,
    retry: Backoff,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Begin,
    Stop(OpId),
    Stopped,
    Remove(OpId),
    Retry(Mono),
}

impl Orphans {
    pub(crate) fn new(seed: u64) -> Orphans {
        Orphans { by_container: BTreeMap::new(), seed }
    }

    /// Forgets all orphans. The next observation finds the remaining ones again.
    pub(crate) fn forget(&mut self) {
        self.by_container.clear();
    }

    /// Adds an orphan from an observation. One that is already tracked keeps its progress.
    pub(crate) fn add(&mut self, facts: &ContainerFacts, settings: &Settings) {
        let (first, limit) = settings.retry;
        let retry = Backoff::new(first, limit, self.seed);
        let orphan = Orphan { instance: facts.instance.clone(), step: Step::Begin, retry };
        self.by_container.entry(facts.id.clone()).or_insert(orphan);
    }

    /// The instance names that orphans still have.
    pub(crate) fn names(&self) -> BTreeSet<InstanceId> {
        self.by_container.values().filter_map(|orphan| orphan.instance.clone()).collect()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_container.is_empty()
    }

    /// Issues the next operation for each orphan.
    pub(crate) fn advance(&mut self, now: Mono, ops: &mut Operations) {
        for (id, orphan) in &mut self.by_container {
            let container = id.clone();
            let subject = Subject::Orphan(id.clone());
            orphan.step = match orphan.step {
                Step::Retry(at) if now < at => continue,
                Step::Begin | Step::Retry(_) => Step::Stop(ops.issue(subject, |op| Effect::Stop {
                    op,
                    container,
                    grace: GRACE,
                    recipients: crate::Recipients::FirstProcess,
                })),
                Step::Stopped => {
                    Step::Remove(ops.issue(subject, |op| Effect::Remove { op, container }))
                }
                Step::Stop(_) | Step::Remove(_) => continue,
            };
        }
    }

    /// Handles the result of a stop or removal. Returns true if the container is gone.
    pub(crate) fn finished(
        &mut self,
        now: Mono,
        id: &str,
        op: OpId,
        result: &Result<(), EngineFault>,
    ) -> bool {
        let Some(orphan) = self.by_container.get_mut(id) else { return false };
        orphan.step = match (orphan.step, result) {
            (Step::Stop(awaited), Ok(())) if awaited == op => Step::Stopped,
            (Step::Remove(awaited), Ok(())) if awaited == op => {
                self.by_container.remove(id);
                return true;
            }
            (Step::Stop(awaited) | Step::Remove(awaited), Err(_)) if awaited == op => {
                Step::Retry(now.plus(orphan.retry.next_delay()))
            }
            (step, _) => step,
        };
        false
    }

    /// The time of the next retry.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        let retry = |orphan: &Orphan| match orphan.step {
            Step::Retry(at) => Some(at),
            Step::Begin | Step::Stop(_) | Step::Stopped | Step::Remove(_) => None,
        };
        self.by_container.values().filter_map(retry).min()
    }
}
