//! [`Context`]: the parts of the core that a task can use during a step.

use crate::address_allocator::AddressAllocator;
use crate::bridge::BridgeConfig;
use crate::hold::Holds;
use crate::job::Clients;
use crate::lease::Lease;
use crate::networks_volumes::Resources;
use crate::operations::Operations;
use crate::restart_budget::RestartBudgets;
use crate::shared_namespaces::NamespaceHosts;
use crate::task::Assignment;
use crate::{EngineFacts, Host, NetworkPlan, Settings, VolumePlan, plan};
use jaco_kit_core::Now;
use jaco_model::{Fault, InstanceId};
use jaco_state::State;
use std::collections::BTreeSet;

/// The surroundings of a task during one step.
#[derive(Debug)]
pub(crate) struct Context<'a> {
    pub(crate) now: Now,
    pub(crate) host: &'a Host,
    pub(crate) settings: &'a Settings,
    pub(crate) state: &'a State,
    /// The state may lack acknowledged writes.
    pub(crate) may_be_stale: bool,
    pub(crate) clients: &'a Clients,
    /// `None` while the engine is down.
    pub(crate) engine: Option<&'a EngineFacts>,
    pub(crate) namespaces: NamespaceHosts,
    pub(crate) ops: &'a mut Operations,
    pub(crate) resources: &'a mut Resources,
    pub(crate) addresses: &'a mut AddressAllocator,
    pub(crate) bridge_config: BridgeConfig,
    /// Set while the firewall is not ready. No container is created or started until it is.
    pub(crate) isolation_fault: Option<Fault>,
    pub(crate) lease: Lease,
    pub(crate) holds: &'a Holds,
    /// Engine names of the networks that may have running containers.
    pub(crate) attached: BTreeSet<String>,
    /// The instances of this node that run, or are meant to.
    pub(crate) active: BTreeSet<InstanceId>,
    /// Container names that orphans still have.
    pub(crate) orphan_names: BTreeSet<InstanceId>,
    pub(crate) restart_budgets: RestartBudgets,
}

impl Context<'_> {
    pub(crate) fn network_plans(&self, assignment: &Assignment) -> Vec<NetworkPlan> {
        plan::networks(
            &self.host.cluster,
            self.state,
            &assignment.instance().node,
            assignment.spec(),
            &assignment.service().container,
            &self.bridge_config,
        )
    }

    pub(crate) fn volume_plans(&self, assignment: &Assignment) -> Vec<VolumePlan> {
        plan::volumes(
            &self.host.cluster,
            self.state,
            assignment.instance(),
            assignment.spec(),
            assignment.service(),
        )
    }

    pub(crate) fn is_creating_volume_of(&self, assignment: &Assignment) -> bool {
        let plans = self.volume_plans(assignment);
        plans.iter().any(|plan| self.resources.is_creating_volume(&plan.name))
    }
}
