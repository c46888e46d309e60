//! Links the scheduler's decisions to the change that caused them, on every node.
//!
//! All nodes apply the same entries, so each can tell which change a decision follows. Only the
//! leader records the decision's span, under an id that the others compute as well.

use super::operations::Operations;
use super::recent::Recent;
use jaco_kit::Clock;
use jaco_kit_core::Mono;
use jaco_kit_core::hash::fnv;
use jaco_model::command::{Command, Reply, RunStep, Step};
use jaco_model::entity::{Instance, RolloutState, Trigger};
use jaco_model::name::instance_id;
use jaco_model::{DeploymentName, Identity, NodeId, RequestId, RunId, ServiceName, TraceContext};
use jaco_state::{ServiceKey, State};
use jaco_traces::{Attribute, Span, SpanType, Tracer, deployment_of};
use jaco_wiring::AppliedEntry;
use std::sync::Arc;
use std::time::Duration;

/// A change explains no decision after this time, even if its rollout goes on.
const CAUSE_LIFETIME: Duration = Duration::from_hours(1);

/// Without a rollout, a change is complete after this time without a decision.
const QUIET: Duration = Duration::from_mins(1);

/// A span that others follow from, and the change at the root of both.
#[derive(Clone)]
pub(super) struct Parent {
    pub(super) context: TraceContext,
    identity: Identity,
    request_id: RequestId,
}

impl Parent {
    /// Starts a child span about a service.
    pub(super) fn child(
        &self,
        tracer: &Tracer,
        (span_type, detail): (SpanType, &str),
        (deployment, service): &ServiceKey,
    ) -> Span {
        let mut span = tracer.span(span_type, detail, Some(self.context));
        span.set(Attribute::Deployment, deployment.as_str());
        span.set(Attribute::Service, service.as_str());
        span.set(Attribute::Identity, self.identity.as_str());
        span.set(Attribute::RequestId, &self.request_id.to_string());
        span
    }

    /// Returns the span of a decision about `service` in the entry `index`, equal on all nodes.
    fn decision(&self, index: u64, (deployment, service): &ServiceKey) -> Parent {
        let name = format!("{index}/{deployment}/{service}");
        let span_id = fnv(self.context.trace_id.into_iter().chain(name.bytes()), 0).max(1);
        let context = TraceContext { span_id: span_id.to_be_bytes(), ..self.context };
        Parent { context, ..self.clone() }
    }
}

/// The latest change to a deployment, or the start of a run.
struct Cause {
    deployment: DeploymentName,
    /// Set for `jaco run`, which explains only the decisions about its run.
    run: Option<RunId>,
    /// This node's `raft.apply`.
    parent: Parent,
    applied_nanos: u64,
    /// `None` during a rollout, whose steps may be far apart.
    complete_at: Option<Mono>,
}

/// The service that a decision is about, and the run if `jaco run` started it.
type Topic<'a> = (ServiceKey, Option<&'a RunId>);

/// The traces of the changes that are still taking effect.
pub(crate) struct ChangeTraces {
    tracer: Tracer,
    me: NodeId,
    causes: Recent<Cause>,
    pub(crate) operations: Operations,
    /// The time at which raft passed on the entries that are being applied.
    batch_nanos: u64,
    /// The index and the trace of each traced change since the last published state.
    unpublished: Vec<(u64, u128)>,
}

impl ChangeTraces {
    pub(crate) fn new(tracer: &Tracer, me: &NodeId) -> ChangeTraces {
        ChangeTraces {
            tracer: tracer.clone(),
            me: me.clone(),
            causes: Recent::default(),
            operations: Operations::new(tracer),
            batch_nanos: 0,
            unpublished: Vec::new(),
        }
    }

    /// Names this node in its spans, once the state has it. Returns the index and the trace of each
    /// traced change that is new in this state.
    pub(crate) fn state_published(&mut self, state: &State) -> Vec<(u64, u128)> {
        if let Some((cluster, node)) = state.cluster.as_ref().zip(state.nodes.get(&self.me)) {
            self.tracer.set_member(cluster.cluster_id.as_str(), node.name.as_str());
        }
        std::mem::take(&mut self.unpublished)
    }

    pub(crate) fn batch_begins(&mut self) {
        self.batch_nanos = Clock::wall_nanos();
    }

    /// Records the spans of an entry. `state` includes the entry.
    pub(crate) fn applied(&mut self, now: Mono, entry: &AppliedEntry, state: &State) {
        match &entry.envelope.command {
            Command::Schedule { steps, .. } => self.scheduled(now, entry, steps, state),
            // The scheduler's own rollback belongs to the change that failed.
            Command::Rollback(rollback) if rollback.cause.is_some() => {}
            _ => self.changed(now, entry, state),
        }
    }

    fn changed(&mut self, now: Mono, entry: &AppliedEntry, state: &State) {
        let envelope = &entry.envelope;
        let parent = envelope.trace.map(|commit| Parent {
            context: self.record_apply(commit, entry),
            identity: envelope.identity.clone(),
            request_id: envelope.request_id,
        });
        let trace_id = envelope.trace.map(|trace| u128::from_be_bytes(trace.trace_id));
        self.unpublished.extend(trace_id.map(|id| (entry.index, id)));
        let (restarted, run) = match &entry.result {
            // A rollout in progress stays in the trace of the change that began it.
            Err(_) | Ok(Reply::Revised { changed: false, .. }) => return,
            Ok(Reply::Restarted { instances }) => (instances.as_slice(), None),
            Ok(Reply::Run { run }) => (&[][..], Some(run.clone())),
            Ok(_) => (&[][..], None),
        };
        let restarted = || restarted.iter().filter_map(|id| state.instances.get(id));
        let of_replica = restarted().next().map(|instance| &instance.deployment);
        let Some(deployment) = deployment_of(&envelope.command).or(of_replica) else { return };
        // A restart in place needs no decision, so it leaves those of a rollout to their cause.
        if let Some(parent) = &parent {
            restarted().for_each(|instance| self.set_parent(now, instance, parent));
        }
        let is_in_place = matches!(envelope.command, Command::Restart { in_place: true, .. });
        if is_in_place && is_rolling(state, deployment) {
            return;
        }
        self.causes.remove(|cause| cause.deployment == *deployment && cause.run == run);
        let Some(parent) = parent else { return };
        let deployment = deployment.clone();
        let complete_at = Some(now.plus(QUIET));
        let cause = Cause { deployment, run, parent, applied_nanos: self.batch_nanos, complete_at };
        self.causes.insert(cause, now.plus(CAUSE_LIFETIME));
    }

    fn record_apply(&self, commit: TraceContext, entry: &AppliedEntry) -> TraceContext {
        let mut span = self.tracer.span(SpanType::Apply, "", Some(commit));
        span.set_start(self.batch_nanos);
        span.set_change(&entry.envelope);
        span.set_number(Attribute::RaftIndex, entry.index);
        match &entry.result {
            Ok(Reply::Revised { revision, .. }) => span.set_number(Attribute::Revision, revision.0),
            Ok(_) => {}
            Err(fault) => span.fail(fault.code.as_str()),
        }
        span.context()
    }

    fn scheduled(&mut self, now: Mono, entry: &AppliedEntry, steps: &[Step], state: &State) {
        let mut decided: Vec<(Topic<'_>, Option<Parent>)> = Vec::new();
        for (service, instance) in steps.iter().filter_map(|step| subject_of(step, state)) {
            let topic = (service, instance.and_then(|instance| commanded_run(instance, state)));
            let known = decided.iter().find(|(key, _)| *key == topic).map(|(_, span)| span.clone());
            let decision = known.unwrap_or_else(|| {
                let decision = self.record_decision(now, entry, &topic, state);
                decided.push((topic, decision.clone()));
                decision
            });
            match (instance, decision) {
                (Some(instance), Some(decision)) => self.set_parent(now, instance, &decision),
                (Some(instance), None) => self.operations.forget(&instance.id),
                (None, _) => {}
            }
        }
    }

    /// Returns the span of a decision that has a cause, and records it on the node that decided.
    fn record_decision(
        &mut self,
        now: Mono,
        entry: &AppliedEntry,
        (service, run): &Topic<'_>,
        state: &State,
    ) -> Option<Parent> {
        let deployment = &service.0;
        let cause = self.causes.live(now).find(|cause| {
            let is_meant = cause.deployment == *deployment && cause.run.as_ref() == *run;
            is_meant && cause.complete_at.is_none_or(|at| now < at)
        })?;
        cause.complete_at = (!is_rolling(state, deployment)).then(|| now.plus(QUIET));
        let decision = cause.parent.decision(entry.index, service);
        if let Some(age) = entry.proposed_here {
            let name = (SpanType::Reconcile, service.1.as_str());
            let mut span = cause.parent.child(&self.tracer, name, service);
            span.set_context(decision.context);
            let proposed = Clock::wall_nanos().saturating_sub(age.0.saturating_mul(1_000_000));
            span.set_start(proposed.max(cause.applied_nanos));
            span.set_number(Attribute::RaftIndex, entry.index);
            if let Some(deployment) = state.deployments.get(deployment) {
                span.set_number(Attribute::Revision, deployment.revision.0);
            }
        }
        Some(decision)
    }

    fn set_parent(&self, now: Mono, instance: &Arc<Instance>, parent: &Parent) {
        if instance.node == self.me {
            self.operations.set_parent(now, instance, parent.clone());
        }
    }
}

fn is_rolling(state: &State, deployment: &DeploymentName) -> bool {
    let mut rollouts = state.rollouts.values().filter(|rollout| rollout.deployment == *deployment);
    rollouts.any(|rollout| rollout.state == RolloutState::InProgress)
}

/// Returns the run of an instance that `jaco run` started.
fn commanded_run<'a>(instance: &Instance, state: &'a State) -> Option<&'a RunId> {
    let run = state.runs.get(&instance.run.as_ref()?.id)?;
    (run.trigger == Trigger::Command).then_some(&run.id)
}

/// Returns the service of a step, and the instance that the step starts or stops.
fn subject_of<'a>(
    step: &Step,
    state: &'a State,
) -> Option<(ServiceKey, Option<&'a Arc<Instance>>)> {
    let about = |deployment: &DeploymentName, service: &ServiceName| {
        Some(((deployment.clone(), service.clone()), None))
    };
    let id = match step {
        Step::Place { replica, generation, .. } => instance_id(replica, *generation),
        Step::Retire { instance } => instance.clone(),
        Step::Run { change: RunStep::Place { run, .. } | RunStep::Move { run, .. } } => {
            state.runs.get(run)?.instance.clone()?
        }
        Step::AddReplica { deployment, service, .. } => return about(deployment, service),
        Step::SetRollout { rollout } => return about(&rollout.deployment, &rollout.service),
        _ => return None,
    };
    let instance = state.instances.get(&id)?;
    Some(((instance.deployment.clone(), instance.service.clone()), Some(instance)))
}
