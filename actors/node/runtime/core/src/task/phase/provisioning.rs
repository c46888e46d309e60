//! [`Provisioning`]: pulls the image, ensures networks and volumes, allocates addresses, and
//! creates the container.

use super::Phase;
use crate::context::Context;
use crate::networks_volumes::{Availability, Doubt};
use crate::operations::Subject;
use crate::plan::ContainerExtras;
use crate::task::attempts::Attempts;
use crate::task::start_gate::{
    awaits_copy, awaits_deploy_backups, awaits_firewall, awaits_start_permit,
};
use crate::task::{Assignment, TrackedContainer, faults};
use crate::{Effect, EngineFault, PullFault, PullReason, Settings, copies, plan, resolv_conf};
use jaco_kit_core::{Mono, Now, OpId};
use jaco_model::entity::InstanceState;
use jaco_model::{ErrorCode, Fault};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

/// The time in which the engine finds an image that it has. Only a longer wait is a pull.
const LOOKUP_TIME: Duration = Duration::from_secs(1);

/// The steps towards a container.
///
/// | step | reported | transitions |
/// |---|---|---|
/// | `Idle` | pending | namespace hosts run, pull permit free → `Pulling` |
/// | `Pulling` | pending, then pulling | image present → `Preparing`; error or timeout → `Waiting` |
/// | `Waiting` | pending | back-off over → `Idle` |
/// | `Preparing` | pending | networks and volumes exist, backups before new code ended, start permit free → `Creating` |
/// | `Creating` | starting | created → [`Phase::Created`]; error → `Waiting`, or [`Phase::Failed`] |
///
/// With a fault, `Pulling` and `Preparing` are reported as pulling throughout, because a rollout
/// takes a pending instance with a fault for one whose start has failed.
#[derive(Debug)]
pub(crate) enum Provisioning {
    Idle,
    Pulling {
        op: OpId,
        since: Mono,
        /// True during the first [`LOOKUP_TIME`].
        is_lookup: bool,
    },
    /// Back-off after a failed pull or create.
    Waiting {
        until: Mono,
    },
    /// Networks and volumes are being created.
    Preparing,
    Creating {
        op: OpId,
        /// The engine's names of the volumes in the plan.
        volumes: Arc<BTreeSet<String>>,
    },
}

/// A network whose block on this node has no free address.
#[derive(Debug)]
struct BlockFull {
    fault: Fault,
    /// The earliest end of a quarantine.
    next_free: Option<Mono>,
}

impl Provisioning {
    pub(in crate::task) fn advance(
        &self,
        assignment: &Assignment,
        container: &mut TrackedContainer,
        attempts: &mut Attempts,
        cx: &mut Context<'_>,
    ) -> Option<Phase> {
        let is_due = self.deadline(cx.settings).is_some_and(|at| cx.now.mono >= at);
        match self {
            Provisioning::Idle => pull(assignment, container, attempts, cx),
            Provisioning::Pulling { op, since, is_lookup: true } if is_due => {
                let pulling = Provisioning::Pulling { op: *op, since: *since, is_lookup: false };
                Some(Phase::Provisioning(pulling))
            }
            Provisioning::Pulling { op, .. } if is_due => {
                cx.ops.forget(*op);
                let timeout = PullFault::new(PullReason::Network, "the pull timed out");
                Some(attempts.pull_failed(&timeout, assignment, cx.now))
            }
            Provisioning::Waiting { .. } if is_due => Some(Phase::IDLE),
            Provisioning::Preparing => prepare(assignment, container, attempts, cx),
            Provisioning::Pulling { .. }
            | Provisioning::Waiting { .. }
            | Provisioning::Creating { .. } => None,
        }
    }

    pub(in crate::task) fn pulled(
        result: Result<(), PullFault>,
        assignment: &Assignment,
        attempts: &mut Attempts,
        now: Now,
    ) -> Phase {
        if let Err(failure) = result {
            return attempts.pull_failed(&failure, assignment, now);
        }
        attempts.clear_fault_of(&[ErrorCode::ImagePullFailed]);
        Phase::Provisioning(Provisioning::Preparing)
    }

    /// Handles the result of a create. Returns `None` if `op` is not the one in flight.
    pub(in crate::task) fn created(
        &self,
        op: OpId,
        result: Result<(String, Vec<String>), EngineFault>,
        assignment: &Assignment,
        container: &mut TrackedContainer,
        attempts: &mut Attempts,
        cx: &mut Context<'_>,
    ) -> Option<Phase> {
        let Provisioning::Creating { op: awaited, volumes } = self else { return None };
        if *awaited != op {
            return None;
        }
        Some(match result {
            Ok((id, anonymous)) => {
                container.created(id, volumes.clone(), !anonymous.is_empty());
                cx.resources.add_anonymous(&assignment.service_key(), anonymous);
                attempts.created();
                Phase::Created
            }
            Err(failure) if failure.is_address_conflict() => {
                // A foreign container has the address. Retry at once with another.
                cx.addresses.quarantine(cx.now.mono, container.give_up_addresses());
                Phase::Provisioning(Provisioning::Preparing)
            }
            Err(failure) => {
                // A network or volume may have been removed by hand.
                cx.resources.invalidate(assignment.resource_names().iter(), Doubt::FailedCreate);
                if failure.op == EngineFault::MISSING_VOLUME {
                    cx.resources.invalidate(std::iter::once(&failure.reason), Doubt::Removed);
                }
                let failure =
                    copies::with_volume_name(failure, cx.state, &assignment.instance().node);
                attempts.create_failed(&failure, assignment, cx)
            }
        })
    }

    pub(super) fn state(&self, has_fault: bool) -> InstanceState {
        match self {
            Provisioning::Pulling { is_lookup: true, .. } | Provisioning::Preparing
                if !has_fault =>
            {
                InstanceState::Pending
            }
            Provisioning::Idle | Provisioning::Waiting { .. } => InstanceState::Pending,
            Provisioning::Pulling { .. } | Provisioning::Preparing => InstanceState::Pulling,
            Provisioning::Creating { .. } => InstanceState::Starting,
        }
    }

    pub(in crate::task) fn deadline(&self, settings: &Settings) -> Option<Mono> {
        match self {
            Provisioning::Pulling { since, is_lookup: true, .. } => Some(since.plus(LOOKUP_TIME)),
            Provisioning::Pulling { since, .. } => Some(since.plus(settings.pull_timeout)),
            Provisioning::Waiting { until } => Some(*until),
            Provisioning::Idle | Provisioning::Preparing | Provisioning::Creating { .. } => None,
        }
    }
}

fn pull(
    assignment: &Assignment,
    container: &TrackedContainer,
    attempts: &mut Attempts,
    cx: &mut Context<'_>,
) -> Option<Phase> {
    if cx.orphan_names.contains(assignment.id()) {
        // An orphan has this container name, so a create would conflict.
        return None;
    }
    if let Err(host) = cx.namespaces.hosts(assignment, container) {
        attempts.set_fault(faults::host_missing(host));
        return None;
    }
    attempts.clear_fault_of(&[ErrorCode::DependsOnUnmet]);
    if awaits_pull_permit(assignment, cx) {
        return None;
    }
    let spec = &assignment.service().container;
    let op = cx.ops.issue(Subject::Pull(assignment.id().clone()), |op| Effect::Pull {
        op,
        instance: assignment.id().clone(),
        image: assignment.instance().image.clone(),
        policy: spec.pull_policy,
        platform: spec.platform.clone(),
    });
    Some(Phase::Provisioning(Provisioning::Pulling { op, since: cx.now.mono, is_lookup: true }))
}

/// Instances with the same image share one download, and so one permit.
fn awaits_pull_permit(assignment: &Assignment, cx: &Context<'_>) -> bool {
    let pulling = cx.ops.pulls().filter_map(|id| cx.state.instances.get(id));
    let mut images: BTreeSet<_> = pulling.map(|instance| instance.image.exact_name()).collect();
    images.insert(assignment.instance().image.exact_name());
    images.len() > cx.settings.max_concurrent_pulls
}

/// Creates the container once it has all that it needs.
fn prepare(
    assignment: &Assignment,
    container: &mut TrackedContainer,
    attempts: &mut Attempts,
    cx: &mut Context<'_>,
) -> Option<Phase> {
    if awaits_copy(assignment, attempts, cx) || cx.holds.delays_start(assignment, cx.state) {
        return None;
    }
    match ensure_resources(assignment, cx) {
        Availability::Ready => {}
        Availability::Pending => return None,
        Availability::Failed(failure) => {
            return Some(attempts.create_failed(&failure, assignment, cx));
        }
    }
    if awaits_deploy_backups(assignment, attempts, cx.state)
        || awaits_firewall(attempts, cx)
        || awaits_start_permit(assignment, cx)
    {
        return None;
    }
    let Ok((shared, hosts)) = cx.namespaces.hosts(assignment, container) else {
        return Some(Phase::IDLE);
    };
    let addresses = match pick_addresses(assignment, container, cx) {
        Ok(addresses) => addresses,
        Err(BlockFull { fault, next_free }) => {
            attempts.set_fault(fault);
            let retry_at = attempts.retry_at(cx.now.mono);
            let until = next_free.map_or(retry_at, |free_at| free_at.max(retry_at));
            return Some(Phase::Provisioning(Provisioning::Waiting { until }));
        }
    };
    container.join(hosts);
    container.reserve_addresses(addresses.values().copied().collect());
    for address in addresses.values() {
        cx.addresses.reserve(*address);
    }
    let extras = ContainerExtras { shared, addresses, name_server: name_server(assignment, cx) };
    Some(create(assignment, extras, cx))
}

/// Ensures that all networks and volumes exist. Returns the first failure, if there is one.
fn ensure_resources(assignment: &Assignment, cx: &mut Context<'_>) -> Availability {
    let is_strict = cx.bridge_config.has_firewall;
    let mut all = Availability::Ready;
    for plan in cx.network_plans(assignment) {
        all = all.and(cx.resources.ensure_network(&plan, &cx.attached, is_strict, cx.ops));
    }
    for plan in cx.volume_plans(assignment) {
        all = all.and(cx.resources.ensure_volume(&plan, cx.ops));
    }
    all
}

/// Picks an address in each network that has a block, keyed by the engine's network name.
fn pick_addresses(
    assignment: &Assignment,
    container: &TrackedContainer,
    cx: &Context<'_>,
) -> Result<BTreeMap<String, Ipv4Addr>, BlockFull> {
    let mut chosen = BTreeMap::new();
    for key in plan::attached(&assignment.service().container) {
        let scope = assignment.spec().scope_of(key);
        let name = scope.engine_name();
        let Some(block) = cx.state.block(&scope, &cx.host.node) else { continue };
        // An outdated network has another subnet, so the engine chooses the address.
        if cx.resources.subnet(&name) != Some(block.net) {
            continue;
        }
        // Reuse the address that a failed attempt reserved.
        let mut reserved = container.reserved_addresses().iter().copied();
        let reserved = reserved.find(|address| block.net.contains(address));
        let Some(address) = reserved.or_else(|| cx.addresses.lowest(block.net)) else {
            let fault = faults::block_full(&scope, block);
            return Err(BlockFull { fault, next_free: cx.addresses.next_free(block.net) });
        };
        chosen.insert(name, address);
    }
    Ok(chosen)
}

fn name_server(assignment: &Assignment, cx: &Context<'_>) -> Option<Ipv4Addr> {
    if !cx.settings.has_dns {
        return None;
    }
    resolv_conf::name_server(cx.state, &cx.host.node, assignment.spec(), assignment.service())
}

fn create(assignment: &Assignment, extras: ContainerExtras, cx: &mut Context<'_>) -> Phase {
    let plan = Box::new(plan::container(
        &cx.host.cluster,
        cx.state,
        assignment.instance(),
        assignment.record(),
        assignment.service(),
        extras,
    ));
    let volumes = plan.volumes();
    let subject = Subject::Launch(assignment.id().clone());
    let op = cx.ops.issue(subject, |op| Effect::Create { op, plan });
    Phase::Provisioning(Provisioning::Creating { op, volumes })
}
