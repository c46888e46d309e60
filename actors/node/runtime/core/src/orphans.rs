//! Stops and removes this cluster's containers that no local instance owns. Their volumes are kept.

use crate::operations::{Operations, Subject};
use crate::{ContainerFacts, Effect, EngineFault, Settings};
use jaco_kit_core::{Backoff, Mono, OpId};
use jaco_model::{InstanceId, Millis};
use std::collections::{BTreeMap, BTreeSet};

/// Time between the stop signal and the kill, for a container whose spec is gone.
const GRACE: Millis = Millis::secs(10);

/// Orphans that are being removed, by container id.
#[derive(Debug, Default)]
pub(crate) struct Orphans(BTreeMap<String, Orphan>);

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
    /// Forgets all orphans. The next observation finds the remaining ones again.
    pub(crate) fn forget(&mut self) {
        self.0.clear();
    }

    /// Adds the orphans from an observation, keeping the progress of those already tracked.
    pub(crate) fn add<'a>(
        &mut self,
        containers: impl Iterator<Item = &'a ContainerFacts>,
        settings: &Settings,
        seed: u64,
    ) {
        for facts in containers {
            self.0.entry(facts.id.clone()).or_insert_with(|| Orphan {
                instance: facts.instance.clone(),
                step: Step::Begin,
                retry: Backoff::new(settings.retry.0, settings.retry.1, seed),
            });
        }
    }

    /// The instance names that orphans still hold.
    pub(crate) fn names(&self) -> BTreeSet<InstanceId> {
        self.0.values().filter_map(|orphan| orphan.instance.clone()).collect()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Issues the next operation for each orphan.
    pub(crate) fn advance(&mut self, now: Mono, ops: &mut Operations) {
        for (id, orphan) in &mut self.0 {
            let container = id.clone();
            let subject = Subject::Orphan(id.clone());
            orphan.step = match orphan.step {
                Step::Retry(at) if now < at => continue,
                Step::Begin | Step::Retry(_) => Step::Stop(ops.issue(subject, |op| Effect::Stop {
                    op,
                    container,
                    grace: GRACE,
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
        let Some(orphan) = self.0.get_mut(id) else { return false };
        orphan.step = match (orphan.step, result) {
            (Step::Stop(of), Ok(())) if of == op => Step::Stopped,
            (Step::Remove(of), Ok(())) if of == op => {
                self.0.remove(id);
                return true;
            }
            (Step::Stop(of) | Step::Remove(of), Err(_)) if of == op => {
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
        self.0.values().filter_map(retry).min()
    }
}
