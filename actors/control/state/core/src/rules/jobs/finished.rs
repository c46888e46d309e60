//! One-shots that have ended. Only a user's command runs them again.

use crate::State;
use crate::apply::replay;
use crate::injected_bugs::{InjectedBug, is_injected};
use jaco_model::NodeId;
use jaco_model::entity::{Desired, Instance, InstanceState};
use jaco_model::spec::{HealthcheckTest, RestartCondition};
use std::sync::Arc;

impl State {
    /// Returns true if the instance has completed, or has failed in the one attempt that
    /// `restart: "no"` allows or in the last one of a job. It stays in its slot when its node is
    /// drained, lost or removed.
    pub fn is_finished(&self, instance: &Instance) -> bool {
        let status = &instance.status;
        let has_one_attempt = || {
            self.spec_of(instance)
                .is_some_and(|service| service.restart.condition == RestartCondition::None)
        };
        let has_ended = match status.state {
            InstanceState::Completed => true,
            InstanceState::Failed => {
                (status.exit_code.is_some() && has_one_attempt()) || self.job_of(instance).is_some()
            }
            _ => false,
        };
        has_ended
            && instance.desired == Desired::Run
            && status.in_place_done >= instance.in_place
            && !replay::drains_finished_instances(self)
    }

    /// Returns true if the instance accepted connections, and is no job. A passed check or a
    /// declared port also counts, because open ports are only reported for containers without a
    /// check.
    pub fn is_server(&self, instance: &Instance) -> bool {
        let Some((spec, service)) = self.specs_of(instance) else { return false };
        let healthcheck = service.container.healthcheck.as_ref();
        let is_declared = service.probe.is_some()
            || healthcheck.is_some_and(|check| check.test != HealthcheckTest::Disabled)
            || service.ports.iter().any(|port| port.published.is_some())
            || spec.routes.to_service(&service.name).next().is_some();
        let status = &instance.status;
        let has_served = !status.listening.is_empty() || (is_declared && status.was_ready());
        has_served
            && spec.job(service).or_else(|| self.job_of(instance)).is_none()
            && !is_injected(InjectedBug::CompletedServers)
    }

    /// Returns the instances that keep a node from being drained.
    pub fn unfinished_on<'a>(
        &'a self,
        node: &NodeId,
    ) -> impl Iterator<Item = &'a Arc<Instance>> + use<'a> {
        self.instances_on(node).filter(|instance| !self.is_finished(instance))
    }

    /// Returns true if the instance stays in the state when its node is removed.
    pub(crate) fn outlives_node(&self, instance: &Instance) -> bool {
        !self.predates(replay::LASTING_COMPLETION) && self.is_finished(instance)
    }
}
