//! Tracks the operations in flight and collects the effects of the current step.

use crate::Effect;
use jaco_kit_core::{Mono, OpId, OpIds};
use jaco_model::InstanceId;
use std::collections::BTreeMap;

/// The recipient of an operation's result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Subject {
    /// An observation of the engine.
    Observe,
    /// A search for the processes of containers.
    Processes,
    /// An image pull. Counts against the limit of concurrent pulls.
    Pull(InstanceId),
    /// A create, a start or the check before it. Counts against the limit of concurrent starts.
    Launch(InstanceId),
    /// Anything else for an instance.
    Task(InstanceId),
    /// Creation or removal of a network.
    Network(String),
    /// Creation or removal of a volume.
    Volume(String),
    /// A container that no instance owns.
    Orphan(String),
    /// A report about instances and volumes.
    Report,
    /// A report about the node.
    NodeReport,
    /// A renewal of the lease, with the moment it began.
    Lease(Mono),
}

impl Subject {
    /// The instance whose task gets the result.
    pub(crate) fn instance(&self) -> Option<&InstanceId> {
        match self {
            Subject::Pull(id) | Subject::Launch(id) | Subject::Task(id) => Some(id),
            Subject::Observe
            | Subject::Processes
            | Subject::Network(_)
            | Subject::Volume(_)
            | Subject::Orphan(_)
            | Subject::Report
            | Subject::NodeReport
            | Subject::Lease(_) => None,
        }
    }

    fn is_engine_op(&self) -> bool {
        !matches!(self, Subject::Report | Subject::NodeReport | Subject::Lease(_))
    }
}

/// Allocates operation ids and records the subject of each.
#[derive(Debug, Default)]
pub(crate) struct Operations {
    ids: OpIds,
    pending: BTreeMap<OpId, Subject>,
    effects: Vec<Effect>,
}

impl Operations {
    pub(crate) fn of_epoch(epoch: u32) -> Operations {
        Operations { ids: OpIds::of_epoch(epoch), ..Operations::default() }
    }

    pub(crate) fn issue(&mut self, subject: Subject, effect: impl FnOnce(OpId) -> Effect) -> OpId {
        let op = self.ids.next_id();
        self.pending.insert(op, subject);
        self.effects.push(effect(op));
        op
    }

    /// Issues an operation of an instance that counts against no limit.
    pub(crate) fn issue_for(
        &mut self,
        instance: &InstanceId,
        effect: impl FnOnce(OpId) -> Effect,
    ) -> OpId {
        self.issue(Subject::Task(instance.clone()), effect)
    }

    pub(crate) fn inspect(&mut self, instance: &InstanceId, container: &str) -> OpId {
        self.issue_for(instance, |op| Effect::Inspect { op, container: container.to_owned() })
    }

    pub(crate) fn log_expired_lease(&mut self, instance: &InstanceId) {
        self.effects.push(Effect::LogExpiredLease(instance.clone()));
    }

    /// Completes an operation and returns its subject, or `None` if it was forgotten.
    pub(crate) fn complete(&mut self, op: OpId) -> Option<Subject> {
        self.pending.remove(&op)
    }

    /// Forgets an operation, so that its result is ignored.
    pub(crate) fn forget(&mut self, op: OpId) {
        self.pending.remove(&op);
    }

    /// Forgets all engine operations after the connection was lost.
    pub(crate) fn forget_engine(&mut self) {
        self.pending.retain(|_, subject| !subject.is_engine_op());
    }

    /// The instances with a pull in flight.
    pub(crate) fn pulls(&self) -> impl Iterator<Item = &InstanceId> {
        self.pending.values().filter_map(|subject| match subject {
            Subject::Pull(id) => Some(id),
            _ => None,
        })
    }

    /// The instances with a create or start in flight.
    pub(crate) fn launches(&self) -> impl Iterator<Item = &InstanceId> {
        self.pending.values().filter_map(|subject| match subject {
            Subject::Launch(id) => Some(id),
            _ => None,
        })
    }

    /// Returns true if the instance has an operation in flight.
    pub(crate) fn has_pending(&self, id: &InstanceId) -> bool {
        self.pending.values().any(|subject| subject.instance() == Some(id))
    }

    /// Returns the effects issued since the last call, in order.
    pub(crate) fn take(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }
}
