//! Decides whether a replica serves, has finished, makes progress or is stuck. `status`, `ps`,
//! `wait`, `apply` and `why` all report this decision, so they cannot contradict each other.
//!
//! | the instance | verdict |
//! |---|---|
//! | is on a node that is down or has no engine, and had not ended | stuck |
//! | is running | serving, or progressing if it is a job; stuck if it is paused |
//! | exited with code 0 | finished; failed if it is a server |
//! | failed | failed; stuck while a replacement is due |
//! | waits for another service | that of the other service |
//! | waits for another container to leave its data | progressing if that one is being removed |
//! | waits for the backups before new code | progressing |
//! | has reported another error, or is degraded | stuck |
//! | is starting or stopping without an error | progressing |
//!
//! A slot without an instance is judged by its waiting reason in the same way, unless its service is
//! stopped. A job that was interrupted has failed, and one that a rollback has waived has finished,
//! whatever became of its last run.

use super::dependency::dependency_met;
use super::eligible::wanted_count;
use super::instances::{down_node_of, is_up_to_date};
use super::stopped::stopped_fault;
use crate::State;
use crate::injected_bugs::{InjectedBug, is_injected};
use crate::rules::data::data_operation::RestoreLock;
use jaco_model::entity::{
    Desired, Instance, InstanceState, Node, NodeStatus, Replica, RolloutState,
};
use jaco_model::spec::Condition;
use jaco_model::{ErrorCode, Fault, InstanceId, ServiceName};

/// Maximum number of dependencies that are followed to find the cause of a wait.
const DEPTH_MAX: u32 = 16;

/// Maximum number of nodes whose reasons are part of a message.
const NODES_NAMED: usize = 3;

/// The condition of a replica or an instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Ready, on a node that is up.
    Serving,
    /// A job that exited with code 0.
    Finished,
    /// Starting or stopping, and nothing has failed. The fault names the event that it waits for.
    Progressing(Option<Fault>),
    /// Held up by an error. It continues by itself only if the cause goes away.
    Stuck(Fault),
    /// Off, and never started again without an apply or a restart.
    Failed(Fault),
    /// Off because of `jaco stop`. The fault says how to start it.
    Stopped(Fault),
}

impl Verdict {
    /// Returns true if the replica counts towards the desired number.
    pub fn is_available(&self) -> bool {
        matches!(self, Verdict::Serving | Verdict::Finished)
    }

    /// Returns the error that holds the replica up.
    pub fn obstacle(&self) -> Option<&Fault> {
        match self {
            Verdict::Stuck(fault) | Verdict::Failed(fault) => Some(fault),
            Verdict::Serving
            | Verdict::Finished
            | Verdict::Progressing(_)
            | Verdict::Stopped(_) => None,
        }
    }

    /// Returns the obstacle, or else the event that the replica waits for.
    pub fn reason(&self) -> Option<&Fault> {
        match self {
            Verdict::Progressing(awaited) => awaited.as_ref(),
            Verdict::Stopped(fault) => Some(fault),
            other => other.obstacle(),
        }
    }
}

/// The verdict on a replica, with the facts to show beside it.
#[derive(Clone, Debug)]
pub struct Assessment<'a> {
    pub replica: &'a Replica,
    /// The instance that represents the replica; `None` while it waits for one.
    pub instance: Option<&'a Instance>,
    /// The state to show. It is `lost` if the last report cannot be trusted.
    pub state: InstanceState,
    pub verdict: Verdict,
    /// True if `instance` has the current spec, and no `jaco restart` is about to replace it.
    pub is_up_to_date: bool,
    /// The verdict on the successor of `instance`, if one is due.
    pub replacement: Option<Verdict>,
}

impl Assessment<'_> {
    /// Returns the error that holds up the replica or its successor.
    pub fn obstacle(&self) -> Option<&Fault> {
        self.verdict.obstacle().or_else(|| self.replacement.as_ref()?.obstacle())
    }

    /// Returns true if the replica is available and up to date.
    pub fn is_done(&self) -> bool {
        self.verdict.is_available() && self.is_up_to_date
    }
}

/// Assesses a replica by its best instance.
pub fn assess<'a>(state: &'a State, replica: &'a Replica) -> Assessment<'a> {
    Assessor { state, depth: 0 }.replica(replica)
}

/// Assesses one instance. Returns the state to show and the verdict.
pub fn assess_instance(state: &State, instance: &Instance) -> (InstanceState, Verdict) {
    Assessor { state, depth: 0 }.instance(instance)
}

/// One assessment, `depth` dependencies away from the replica in question.
#[derive(Clone, Copy)]
struct Assessor<'a> {
    state: &'a State,
    depth: u32,
}

impl<'a> Assessor<'a> {
    fn replica(self, replica: &'a Replica) -> Assessment<'a> {
        let all = self
            .state
            .instances_of(&replica.id)
            .map(|instance| (&**instance, self.instance(instance)));
        let best = all.max_by_key(|(instance, (shown, verdict))| {
            let is_wanted = instance.desired == Desired::Run;
            let is_known = *shown != InstanceState::Lost;
            (is_wanted, *verdict == Verdict::Serving, is_known, instance.id.generation)
        });
        let is_stopped = self.state.is_stopped(&replica.deployment, &replica.service);
        let shown = best.as_ref().map(|(instance, (state, _))| (*instance, *state));
        if let Some(settled) = self.settled_job(replica, shown, is_stopped) {
            return settled;
        }
        let (instance, (state, verdict)) = match best {
            Some((instance, judged)) => (Some(instance), judged),
            None if is_stopped => {
                let fault = stopped_fault(&replica.deployment, Some(&replica.service));
                (None, (InstanceState::Stopped, Verdict::Stopped(fault)))
            }
            None => (None, (InstanceState::Pending, self.waiting(replica))),
        };
        let is_up_to_date =
            instance.is_some_and(|instance| is_up_to_date(self.state, replica, instance));
        let replacement = match instance {
            Some(old) if state != InstanceState::Lost && !is_stopped => {
                self.replacement(replica, old, is_up_to_date)
            }
            _ => None,
        };
        Assessment { replica, instance, state, verdict, is_up_to_date, replacement }
    }

    /// Judges the slot of a job that is waived or was interrupted, whichever instance it shows.
    fn settled_job(
        self,
        replica: &'a Replica,
        shown: Option<(&'a Instance, InstanceState)>,
        is_stopped: bool,
    ) -> Option<Assessment<'a>> {
        if is_stopped && !shown.is_some_and(|(_, state)| state.has_ended()) {
            return None;
        }
        let (instance, state, verdict) =
            if self.state.is_waived(&replica.deployment, &replica.service) {
                let (instance, state) = shown.unzip();
                // A failure that holds nothing back is in the reason, and not in the state.
                let state = state.filter(|state| *state != InstanceState::Failed);
                (instance, state.unwrap_or(InstanceState::Stopped), Verdict::Finished)
            } else {
                let (last, cause) = self.state.interruption(replica)?;
                (Some(last), InstanceState::Failed, Verdict::Failed(cause))
            };
        Some(Assessment {
            replica,
            instance,
            state,
            verdict,
            is_up_to_date: true,
            replacement: None,
        })
    }

    fn instance(self, instance: &Instance) -> (InstanceState, Verdict) {
        use InstanceState::{Completed, Degraded, Failed, Lost, Running};
        if let Some(fault) = self.loss(instance) {
            return (Lost, Verdict::Stuck(fault));
        }
        let status = &instance.status;
        let reported_or =
            |code, message: &str| status.fault.clone().unwrap_or_else(|| Fault::new(code, message));
        let verdict = match status.state {
            Lost => Verdict::Stuck(reported_or(ErrorCode::NodeLost, "its state is unknown")),
            _ if instance.desired == Desired::Stop => Verdict::Progressing(None),
            // A paused container stays in the routes for a while, but answers nothing.
            Running => match &status.fault {
                Some(pause) => return (Degraded, Verdict::Stuck(pause.clone())),
                None if self.state.job_of(instance).is_some() => Verdict::Progressing(None),
                None => Verdict::Serving,
            },
            Degraded => Verdict::Stuck(reported_or(ErrorCode::Unhealthy, "its healthcheck fails")),
            Completed if !self.state.is_server(instance) => Verdict::Finished,
            Completed => {
                let message = "the server exited with code 0, and its restart policy leaves it off";
                self.ended(instance, Fault::new(ErrorCode::ContainerExited, message))
            }
            Failed => {
                let message = "the container exited and is not restarted";
                self.ended(instance, reported_or(ErrorCode::ContainerExited, message))
            }
            _ => {
                let replica = self.state.replicas.get(&instance.id.replica);
                let delayed = status.fault.as_ref().zip(replica);
                delayed.map_or(Verdict::Progressing(None), |(fault, of)| self.delayed(of, fault))
            }
        };
        (status.state, verdict)
    }

    /// Returns the reason why the instance's last report cannot be trusted.
    fn loss(self, instance: &Instance) -> Option<Fault> {
        let (node, code, message) = match down_node_of(self.state, instance) {
            Some(node) => {
                let message = format!("{} is down; the state of the replica is unknown", node.name);
                (node, ErrorCode::NodeLost, message)
            }
            None => {
                let node = self.state.nodes.get(&instance.node)?;
                let host = &node.name;
                if instance.status.state.has_ended() {
                    return None;
                } else if node.has_condition(Node::OPEN_FILES_EXHAUSTED) {
                    let message = format!(
                        "the daemon of {host} has run out of open files; see `jaco why node {host}`"
                    );
                    (&**node, ErrorCode::Internal, message)
                } else if node.lacks_engine() {
                    let message = format!("the Docker Engine of {host} does not respond");
                    (&**node, ErrorCode::DockerError, message)
                } else if node.has_condition(Node::RUNTIME_FAILING) {
                    let message = format!(
                        "the daemon of {host} keeps failing to manage containers; see `jaco why node {host}`"
                    );
                    (&**node, ErrorCode::Internal, message)
                } else {
                    return None;
                }
            }
        };
        let replica = self.state.replicas.get(&instance.id.replica);
        let waiting = replica.and_then(|replica| self.stored_reason(replica));
        Some(waiting.unwrap_or_else(|| Fault::new(code, message).with_host(&node.name)))
    }

    /// Returns the scheduler's reason why a slot waits, completed for users.
    fn stored_reason(self, replica: &Replica) -> Option<Fault> {
        let reason = with_node_reasons(replica.waiting.as_ref()?);
        Some(self.state.with_ways_to_data(replica, reason))
    }

    /// Judges an instance that is off, and that its node does not start again.
    fn ended(self, instance: &Instance, fault: Fault) -> Verdict {
        let replica = self.state.replicas.get(&instance.id.replica);
        let node = self.state.nodes.get(&instance.node);
        let stays = replica.is_some_and(|replica| is_up_to_date(self.state, replica, instance))
            && (self.state.is_finished(instance)
                || node.is_some_and(|node| {
                    node.status != NodeStatus::Down && node.drain.is_none() && !node.lacks_engine()
                }))
            && instance.status.in_place_done >= instance.in_place;
        if stays || instance.run.is_some() { Verdict::Failed(fault) } else { Verdict::Stuck(fault) }
    }

    /// Judges the successor of `old`, or the wait for one.
    fn replacement(
        self,
        replica: &Replica,
        old: &Instance,
        is_up_to_date: bool,
    ) -> Option<Verdict> {
        let newer = self.state.instances_of(&replica.id).filter(|instance| instance.id > old.id);
        if let Some(next) = newer.filter(|instance| instance.desired == Desired::Run).last() {
            return Some(self.instance(next).1);
        }
        if replica.waiting.is_some() {
            return Some(self.waiting(replica));
        }
        let key = (replica.deployment.clone(), replica.service.clone());
        let paused =
            self.state.rollouts.get(&key).filter(|rollout| rollout.state == RolloutState::Paused);
        let verdict = match paused.and_then(|rollout| rollout.reason.as_ref()) {
            Some(cause) => {
                let message = format!("the rollout is paused: {}", cause.message);
                let hint = self.state.ways_after_paused_rollout(&replica.deployment);
                Verdict::Stuck(Fault::new(cause.code, message).with("hint", hint))
            }
            None => Verdict::Progressing(None),
        };
        (!is_up_to_date).then_some(verdict)
    }

    /// Judges a slot by the reason why the scheduler places no instance.
    fn waiting(self, replica: &Replica) -> Verdict {
        // The stored reason follows the start and the end of a lock only with the next pass.
        if let Some(lock) = self.state.lock_on(&replica.id) {
            return if lock.makes_progress() {
                Verdict::Progressing(Some(lock.reason()))
            } else {
                Verdict::Stuck(lock.reason())
            };
        }
        let reason = self.stored_reason(replica).filter(|reason| !RestoreLock::is_reason(reason));
        reason.map_or(Verdict::Progressing(None), |fault| self.delayed(replica, &fault))
    }

    /// Judges a start that `fault` delays.
    fn delayed(self, replica: &Replica, fault: &Fault) -> Verdict {
        match (fault.code, fault.dependency()) {
            _ if is_injected(InjectedBug::AlwaysInProgress) => Verdict::Progressing(None),
            _ if fault.awaits_deploy_backup() => Verdict::Progressing(Some(fault.clone())),
            (ErrorCode::DependsOnUnmet, Some(other)) if self.depth < DEPTH_MAX => {
                self.dependent(replica, ServiceName::new(other), fault)
            }
            (ErrorCode::InUse, _) if fault.user().is_some_and(|user| self.is_leaving(user)) => {
                Verdict::Progressing(Some(fault.clone()))
            }
            _ => Verdict::Stuck(fault.clone()),
        }
    }

    /// Returns true if the container of this name belongs to the cluster and is about to end.
    fn is_leaving(self, container: &str) -> bool {
        let Ok(id) = container.parse::<InstanceId>() else { return false };
        // A container without an instance is an orphan, which its node removes.
        self.state.instances.get(&id).is_none_or(|instance| {
            let replica = self.state.replicas.get(&id.replica);
            let stays = instance.desired == Desired::Run
                && !self.state.is_running_job(instance)
                && replica.is_some_and(|replica| is_up_to_date(self.state, replica, instance));
            !stays && self.loss(instance).is_none()
        })
    }

    /// Judges a wait for the service `other`, which makes progress only while that service does.
    fn dependent(self, replica: &Replica, other: ServiceName, fault: &Fault) -> Verdict {
        let state = self.state;
        let name = &replica.deployment;
        let progressing = Verdict::Progressing(Some(fault.clone()));
        let because = |cause: String| Fault {
            message: format!("{}: {cause}", fault.message),
            ..fault.clone()
        };
        let spec_of = |service: &ServiceName| state.current(name)?.spec.services.get(service);
        let Some((deployment, spec)) = state.deployments.get(name).zip(spec_of(&other)) else {
            return Verdict::Stuck(fault.clone());
        };
        // Waits for a shared namespace or for a service with the same image have no condition.
        let declared = match spec_of(&replica.service) {
            Some(own) if fault.condition().is_some() => {
                own.depends_on.iter().find(|dependency| dependency.service == other)
            }
            _ => None,
        };
        if declared.is_some_and(|dependency| dependency_met(state, name, dependency).is_ok()) {
            // The stored reason stays until the rollout reaches this slot.
            return Verdict::Progressing(None);
        }
        if deployment.stopped.contains(&other) {
            let Fault { message, details, .. } = stopped_fault(name, Some(&other));
            let mut fault = because(message);
            fault.details.extend(details);
            return Verdict::Stuck(fault.with_stopped_service(&other));
        }
        if wanted_count(state, deployment, spec) == 0 {
            return Verdict::Stuck(because(format!("{other} has no replicas")));
        }
        // Only one replica is followed, or the cost would grow exponentially with the depth.
        let deeper = Assessor { depth: self.depth + 1, ..self };
        let key = (name.clone(), other);
        let needs_health =
            declared.is_some_and(|dependency| dependency.condition == Condition::ServiceHealthy);
        let has_finished =
            |assessed: &Assessment<'_>| assessed.is_done() && assessed.verdict == Verdict::Finished;
        let mut others = state.replicas_of(&key).map(|replica| deeper.replica(replica));
        let Some(first) =
            others.find(|assessed| !assessed.is_done() || (needs_health && has_finished(assessed)))
        else {
            return progressing;
        };
        let id = &first.replica.id;
        let is_final = declared.is_some() && state.replicas_of(&key).count() == 1;
        match (&first.verdict, first.obstacle()) {
            (Verdict::Failed(cause), _) if is_final => {
                Verdict::Failed(because(format!("{id}: {}", cause.message)))
            }
            (_, Some(cause)) => {
                let mut fault = because(format!("{id}: {}", cause.message));
                if let Some((service, hint)) = cause.stopped_service().zip(cause.detail("hint")) {
                    fault = fault.with_stopped_service(service).with("hint", hint);
                }
                Verdict::Stuck(fault)
            }
            _ if has_finished(&first) => Verdict::Stuck(because(format!("{id} has exited"))),
            _ => progressing,
        }
    }
}

/// Adds the first nodes' reasons to the message of a slot that fits nowhere, which only counts them.
pub fn with_node_reasons(fault: &Fault) -> Fault {
    let counts_nodes =
        matches!(fault.code, ErrorCode::Unschedulable | ErrorCode::CannotSatisfyHostPlacement);
    if !counts_nodes {
        return fault.clone();
    }
    let reasons = fault.node_reasons();
    let reasons: String =
        reasons.take(NODES_NAMED).map(|(node, why)| format!("; {node}: {why}")).collect();
    Fault { message: format!("{}{reasons}", fault.message), ..fault.clone() }
}
