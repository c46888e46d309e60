//! Graceful stop of a container: connection draining, `pre_stop` hooks, stop signal and removal.

use crate::lifecycle::Context;
use crate::operations::Subject;
use crate::task::{Phase, Task};
use crate::{Connections, Effect, EngineFault};
use jaco_kit_core::{Mono, OpId};
use jaco_model::Millis;
use jaco_model::entity::Desired;
use jaco_model::spec::{PortMode, PortSpec};
use std::collections::BTreeSet;
use std::time::Duration;

/// Interval between connection counts while draining.
const COUNT_INTERVAL: Duration = Duration::from_millis(500);

/// The longest time for which new connections prolong a drain. They come from a node that is late
/// in moving its traffic, but those of a sidecar or a health check look the same.
const ARRIVALS_MAX: Duration = Duration::from_secs(5);

/// Time to wait for the `die` event after a stop before starting again. A later event would be
/// mistaken for the exit of the new process.
const EXIT_EVENT_TIMEOUT: Duration = Duration::from_millis(500);

/// The shortest and the longest wait for HTTP requests in flight, while nothing else serves.
const SHORT_DRAIN_MIN: Duration = Duration::from_millis(50);
const SHORT_DRAIN_MAX: Duration = Duration::from_secs(5);

/// The longest time that other containers may cache an address that is not a slot's.
const DNS_TTL: Duration = Duration::from_secs(5);

/// A container being stopped.
#[derive(Clone, Debug)]
pub(crate) struct GracefulStop {
    after: AfterStop,
    step: Step,
    /// Start of the grace period.
    began: Mono,
    /// [`Connections::accepted`] of the last count.
    accepted: Option<u64>,
}

/// The action that follows the stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AfterStop {
    /// The same container starts again after this long.
    Restart(Duration),
    /// The same container starts again after a hold, which is no restart.
    Hold,
    /// The container is replaced by a new one of the same generation.
    Recreate,
    /// The instance failed permanently. The container is kept for inspection.
    End,
    /// The container is removed permanently.
    Retire,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Begin,
    /// The ingress on every node stops sending new requests, while those in flight finish.
    Drain {
        until: Mono,
        limit: Mono,
    },
    /// The remaining connections are being counted.
    Count {
        op: OpId,
        limit: Mono,
    },
    /// No connections are left, or the drain timed out.
    Drained,
    /// A `pre_stop` hook runs.
    Hook {
        op: OpId,
        index: usize,
    },
    /// The signal was sent.
    Stop {
        op: OpId,
    },
    /// The process exited, but its `die` event may not have arrived yet.
    AwaitExitEvent {
        until: Mono,
    },
    Stopped,
    /// The container is being removed.
    Remove {
        op: OpId,
    },
    /// The engine returned an error. The next attempt skips the hooks.
    Retry {
        until: Mono,
    },
    /// The next attempt is due.
    Again,
}

impl GracefulStop {
    pub(crate) fn new(after: AfterStop, now: Mono) -> GracefulStop {
        GracefulStop { after, step: Step::Begin, began: now, accepted: None }
    }

    /// Resumes a stop that a restart of the engine or the daemon interrupted. Skips the hooks.
    pub(crate) fn resumed(after: AfterStop, now: Mono) -> GracefulStop {
        GracefulStop { step: Step::Again, ..GracefulStop::new(after, now) }
    }

    /// Changes what follows the stop, keeping its progress.
    pub(crate) fn followed_by(self, after: AfterStop) -> GracefulStop {
        GracefulStop { after, ..self }
    }

    /// Returns true if the instance is being retired.
    pub(crate) fn is_final(&self) -> bool {
        self.after == AfterStop::Retire
    }

    /// Ends the drain. The grace period starts here, so that draining does not shorten it.
    fn drained(self, now: Mono) -> GracefulStop {
        GracefulStop { step: Step::Drained, began: now, ..self }
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        match self.step {
            Step::Retry { until } | Step::AwaitExitEvent { until } | Step::Drain { until, .. } => {
                Some(until)
            }
            Step::Begin
            | Step::Count { .. }
            | Step::Drained
            | Step::Hook { .. }
            | Step::Stop { .. }
            | Step::Stopped
            | Step::Remove { .. }
            | Step::Again => None,
        }
    }
}

impl Task {
    /// Takes the next step of a graceful stop.
    pub(crate) fn advance_stop(
        &mut self,
        stop: GracefulStop,
        cx: &mut Context<'_>,
    ) -> Option<Phase> {
        let Some(container) = self.container.clone() else {
            // The `destroy` event can overtake the result of a removal. The driver then still has to
            // delete the container's files, and would hit those of a successor with the same name.
            let is_removing = matches!(stop.step, Step::Remove { .. });
            return (!is_removing).then(|| self.after_stop(stop, cx));
        };
        let step = match stop.step {
            Step::Begin if cx.namespaces.has_leaving_guests(&container.id) => return None,
            Step::Begin if !container.running => Step::Stopped,
            Step::Begin if stop.is_final() && !self.is_job => match self.drain_times(cx) {
                Some((least, most)) => Step::Drain {
                    until: cx.now.mono.plus(least.min(most)),
                    limit: cx.now.mono.plus(most),
                },
                None => self.pre_stop(&stop, 0, &container.id, cx),
            },
            Step::Drain { .. } | Step::Count { .. } | Step::Drained if !container.running => {
                Step::Stopped
            }
            Step::Drain { until, .. } if cx.now.mono < until => return None,
            Step::Drain { limit, .. } if cx.now.mono < limit => {
                self.count_connections(limit, &container.id, cx)
            }
            Step::Drain { .. } => return Some(Phase::Stopping(stop.drained(cx.now.mono))),
            Step::Begin | Step::Drained => self.pre_stop(&stop, 0, &container.id, cx),
            Step::Again if !container.running => Step::Stopped,
            Step::Again => self.issue_stop(&stop, &container.id, cx),
            Step::AwaitExitEvent { until } if container.running && cx.now.mono < until => {
                return None;
            }
            Step::AwaitExitEvent { .. } => {
                self.container.iter_mut().for_each(|container| container.running = false);
                Step::Stopped
            }
            Step::Stopped if !matches!(stop.after, AfterStop::Recreate | AfterStop::Retire) => {
                return Some(self.after_stop(stop, cx));
            }
            Step::Stopped => Step::Remove {
                op: cx.ops.issue(Subject::Task(self.id().clone()), |op| Effect::Remove {
                    op,
                    container: container.id.clone(),
                }),
            },
            Step::Retry { until } if cx.now.mono >= until => Step::Again,
            Step::Count { .. }
            | Step::Hook { .. }
            | Step::Stop { .. }
            | Step::Remove { .. }
            | Step::Retry { .. } => return None,
        };
        Some(Phase::Stopping(GracefulStop { step, ..stop }))
    }

    /// The times from retirement to the first count and to the latest stop signal, or `None` to skip
    /// draining.
    fn drain_times(&self, cx: &Context<'_>) -> Option<(Duration, Duration)> {
        let most = self.service.drain_timeout.std();
        if self.has_moved(cx) && self.is_called_directly(cx) {
            Some((cx.settings.drain + DNS_TTL, most))
        } else if self.drain_causes_downtime(cx) {
            self.routed_ports().next().map(|_| (SHORT_DRAIN_MIN, most.min(SHORT_DRAIN_MAX)))
        } else if self.serving_siblings(cx).next().is_some() {
            // It takes two counts to see that no new connections arrive.
            Some((cx.settings.drain.saturating_sub(COUNT_INTERVAL), most))
        } else {
            self.is_exposed().then_some((cx.settings.drain, most))
        }
    }

    /// Returns true if nothing serves until it has stopped: every moment of draining is downtime.
    fn drain_causes_downtime(&self, cx: &Context<'_>) -> bool {
        let mut slot = cx.state.instances_of(&self.id().replica);
        // A stop-first successor that is not staged is placed only after this one is gone.
        let is_followed = slot.any(|next| next.desired == Desired::Run)
            || self.has_anonymous_volumes
            || self.record.is_stop_first(&self.service.name);
        is_followed && self.serving_siblings(cx).next().is_none()
    }

    /// Returns true if its service's name may have resolved to its container address.
    fn is_called_directly(&self, cx: &Context<'_>) -> bool {
        let spec = &self.record.spec;
        let scopes = spec.scopes_of(&self.service);
        spec.services.values().any(|caller| spec.manages_routes(caller))
            || scopes.iter().all(|scope| cx.state.slot_address(&self.instance, scope).is_none())
    }

    /// Returns true if its successor runs on another node.
    fn has_moved(&self, cx: &Context<'_>) -> bool {
        let mut slot = cx.state.instances_of(&self.id().replica);
        slot.any(|other| other.node != cx.host.node && other.status.state.is_ready())
    }

    /// Returns true if a route or a published port sends traffic to this instance.
    fn is_exposed(&self) -> bool {
        self.routed_ports().next().is_some() || self.published_ports().next().is_some()
    }

    pub(crate) fn routed_ports(&self) -> impl Iterator<Item = u16> {
        let (routes, name) = (&self.record.spec.routes, &self.service.name);
        let targets = routes.iter().filter_map(|route| route.target.as_ref());
        let asked = routes.iter().filter_map(|route| route.options.forward_auth.as_ref());
        let asked = asked.filter(move |auth| auth.deployment.is_none() && auth.service == *name);
        let ports = targets.filter(move |target| target.service == *name).map(|target| target.port);
        ports.chain(asked.map(|auth| auth.port))
    }

    fn published_ports(&self) -> impl Iterator<Item = &PortSpec> {
        let is_open = |port: &&PortSpec| port.published.is_some() && port.mode == PortMode::Ingress;
        self.service.ports.iter().filter(is_open)
    }

    fn count_connections(&self, limit: Mono, container: &str, cx: &mut Context<'_>) -> Step {
        let scopes = self.record.spec.scopes_of(&self.service);
        let gateways =
            scopes.iter().filter_map(|scope| Some(cx.state.block(scope, &cx.host.node)?.gateway()));
        let nodes = cx.state.nodes.values().filter_map(|node| node.mesh_address);
        let mut from: BTreeSet<_> = gateways.chain(nodes).collect();
        let (mut ports, mut outside) = (BTreeSet::new(), None);
        if self.drain_causes_downtime(cx) {
            // Database clients stay connected indefinitely, so wait only for HTTP requests.
            ports.extend(self.routed_ports());
        } else {
            let slots =
                cx.state.slot_addresses.values().filter(|slot| scopes.contains(&slot.scope));
            from.extend(slots.map(|slot| slot.address));
            outside = self.published_ports().next().map(|_| cx.state.ipam().pool);
        }
        let op = cx.ops.issue(Subject::Task(self.id().clone()), |op| Effect::CountConnections {
            op,
            container: container.to_owned(),
            ports,
            from,
            outside,
        });
        Step::Count { op, limit }
    }

    /// Handles a connection count. Without counts, the drain ends after its minimum time.
    pub(crate) fn counted(
        &mut self,
        op: OpId,
        result: &Result<Connections, EngineFault>,
        cx: &mut Context<'_>,
    ) {
        let Phase::Stopping(stop) = self.phase.clone() else { return };
        let Step::Count { op: of, limit } = stop.step else { return };
        if of != op {
            return;
        }
        let now = cx.now.mono;
        let age = now.since(stop.began);
        let accepted = result.as_ref().ok().map(|it| it.accepted);
        // Short requests are rarely open during a count, but the stop would still hit one.
        let may_get_more = match accepted {
            Some(_) => accepted != stop.accepted && age < ARRIVALS_MAX,
            None => age < cx.settings.drain,
        };
        let is_in_use = result.as_ref().is_ok_and(|it| it.open > 0)
            || may_get_more && self.serving_siblings(cx).next().is_some();
        let step = Step::Drain { until: now.plus(COUNT_INTERVAL).min(limit), limit };
        let stop =
            if is_in_use { GracefulStop { step, accepted, ..stop } } else { stop.drained(now) };
        self.phase = Phase::Stopping(stop);
    }

    /// Runs the hook at `index`. Stops the container if no hook or no grace time is left.
    fn pre_stop(
        &self,
        stop: &GracefulStop,
        index: usize,
        container: &str,
        cx: &mut Context<'_>,
    ) -> Step {
        let left = self.grace_left(stop, cx.now.mono);
        let hook = self.service.container.pre_stop.get(index).filter(|_| left.0 > 0);
        let Some(hook) = hook else { return self.issue_stop(stop, container, cx) };
        let op = cx.ops.issue(Subject::Task(self.id().clone()), |op| Effect::Exec {
            op,
            container: container.to_owned(),
            hook: hook.clone(),
            timeout: left,
        });
        Step::Hook { op, index }
    }

    fn issue_stop(&self, stop: &GracefulStop, container: &str, cx: &mut Context<'_>) -> Step {
        let grace = self.grace_left(stop, cx.now.mono);
        let op = cx.ops.issue(Subject::Task(self.id().clone()), |op| Effect::Stop {
            op,
            container: container.to_owned(),
            grace,
        });
        Step::Stop { op }
    }

    /// Hooks and the wait for the process share one grace period.
    fn grace_left(&self, stop: &GracefulStop, now: Mono) -> Millis {
        let grace = self.service.container.stop_grace_period.std();
        let left = grace.saturating_sub(now.since(stop.began));
        Millis(u64::try_from(left.as_millis()).unwrap_or(u64::MAX))
    }

    /// Handles the result of a `pre_stop` hook. A failed hook does not prevent the stop.
    pub(crate) fn pre_stop_executed(&mut self, stop: GracefulStop, op: OpId, cx: &mut Context<'_>) {
        let Step::Hook { op: of, index } = stop.step else { return };
        if of != op {
            return;
        }
        let step = match &self.container {
            Some(container) if container.running => {
                let id = container.id.clone();
                self.pre_stop(&stop, index + 1, &id, cx)
            }
            _ => Step::Stopped,
        };
        self.phase = Phase::Stopping(GracefulStop { step, ..stop });
    }

    /// Handles the result of a stop or a removal.
    pub(crate) fn stop_finished(
        &mut self,
        stop: GracefulStop,
        op: OpId,
        result: Result<(), EngineFault>,
        cx: &mut Context<'_>,
    ) {
        let step = match (stop.step, result) {
            (Step::Stop { op: of }, Ok(())) if of == op => {
                self.retries.engine_backoff.reset();
                match stop.after {
                    AfterStop::Restart(_) | AfterStop::Hold => {
                        Step::AwaitExitEvent { until: cx.now.mono.plus(EXIT_EVENT_TIMEOUT) }
                    }
                    AfterStop::Recreate | AfterStop::End | AfterStop::Retire => {
                        self.container.iter_mut().for_each(|container| container.running = false);
                        Step::Stopped
                    }
                }
            }
            (Step::Remove { op: of }, Ok(())) if of == op => {
                self.forget_container();
                self.retries.engine_backoff.reset();
                Step::Stopped
            }
            (Step::Stop { op: of } | Step::Remove { op: of }, Err(_)) if of == op => {
                // A failed removal may mean that the process is still running.
                if matches!(stop.step, Step::Remove { .. }) {
                    self.container.iter_mut().for_each(|container| container.running = true);
                }
                Step::Retry { until: self.retries.retry_at(cx.now.mono, None) }
            }
            _ => return,
        };
        self.phase = Phase::Stopping(GracefulStop { step, ..stop });
    }

    /// Returns the phase that follows a completed stop.
    fn after_stop(&mut self, stop: GracefulStop, cx: &mut Context<'_>) -> Phase {
        match stop.after {
            AfterStop::Retire => Phase::Gone,
            AfterStop::End => Phase::Ended { completed: false },
            AfterStop::Hold if self.container.is_some() => Phase::Created,
            AfterStop::Hold | AfterStop::Recreate => Phase::Idle,
            AfterStop::Restart(wait) if wait.is_zero() => self.start_again(),
            AfterStop::Restart(wait) => {
                let until = stop.began.plus(wait);
                if until <= cx.now.mono { self.start_again() } else { Phase::Backoff { until } }
            }
        }
    }
}
