//! Launches an instance after its pull: ensures networks and volumes, allocates addresses, then
//! creates and starts the container.

use crate::lifecycle::Context;
use crate::networks_volumes::Availability;
use crate::operations::Subject;
use crate::plan::ContainerExtras;
use crate::shared_namespaces::HostStatus;
use crate::task::phase::stopping::AfterStop;
use crate::task::{Phase, Task};
use crate::{Effect, NetworkPlan, plan, resolv_conf};
use jaco_model::entity::Instance;
use jaco_model::{ErrorCode, Fault};
use jaco_state::State;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

impl Task {
    pub(crate) fn while_preparing(&mut self, cx: &mut Context<'_>) -> Option<Phase> {
        if self.awaits_copy(cx) || cx.holds.delays_start(self, cx.state) {
            return None;
        }
        let found = self.ensure_resources(cx);
        let failed = found.iter().find_map(|availability| match availability {
            Availability::Failed(fault) => Some(fault.clone()),
            Availability::Ready | Availability::Pending => None,
        });
        if let Some(fault) = failed {
            return Some(self.create_failed(&fault, cx));
        }
        let ready = found.iter().all(|availability| *availability == Availability::Ready);
        if !ready || self.awaits_firewall(cx) || self.awaits_start_permit(cx) {
            return None;
        }
        let Ok((shared, runs)) = cx.namespaces.hosts(self) else { return Some(Phase::Idle) };
        let addresses = match self.pick_addresses(cx) {
            Ok(addresses) => addresses,
            Err(phase) => return Some(phase),
        };
        self.joined = runs;
        self.reserved_addresses = addresses.values().copied().collect();
        self.reserved_addresses.iter().for_each(|address| cx.addresses.reserve(*address));
        let spec = &self.record.spec;
        let name_server = resolv_conf::name_server(cx.state, &cx.host.node, spec, &self.service)
            .filter(|_| cx.settings.has_dns);
        let plan = plan::container(
            &cx.host.cluster,
            cx.state,
            &self.instance,
            &self.record,
            &self.service,
            ContainerExtras { shared, addresses, name_server },
        );
        let volumes = plan.volumes();
        let op = cx.ops.issue(Subject::Launch(self.id().clone()), |op| Effect::Create {
            op,
            plan: Box::new(plan),
        });
        Some(Phase::Creating { op, volumes })
    }

    /// Ensures that the instance's networks and volumes exist.
    fn ensure_resources(&self, cx: &mut Context<'_>) -> Vec<Availability> {
        let (cluster, spec) = (&cx.host.cluster, &self.record.spec);
        let mut found = Vec::new();
        for plan in self.network_plans(cx) {
            let strict = cx.bridge_config.has_firewall;
            found.push(cx.resources.ensure_network(&plan, &cx.attached, strict, cx.ops));
        }
        for plan in plan::volumes(cluster, cx.state, &self.instance, spec, &self.service) {
            found.push(cx.resources.ensure_volume(&plan, cx.ops));
        }
        found
    }

    /// Picks an address in each network that has a block, keyed by the engine's network name.
    /// Returns the phase to wait in if a block is full.
    fn pick_addresses(&mut self, cx: &Context<'_>) -> Result<BTreeMap<String, Ipv4Addr>, Phase> {
        let mut chosen = BTreeMap::new();
        for key in plan::attached(&self.service.container) {
            let scope = self.record.spec.scope_of(key);
            let name = scope.engine_name();
            let Some(block) = cx.state.block(&scope, &cx.host.node) else { continue };
            // An outdated network has another subnet, so the engine chooses the address.
            if cx.resources.subnet(&name) != Some(block.net) {
                continue;
            }
            // Reuse the address that a failed attempt reserved.
            let held = self.reserved_addresses.iter().find(|address| block.net.contains(*address));
            let free = held.copied().or_else(|| cx.addresses.lowest(block.net));
            let Some(address) = free else {
                let message = format!("all addresses of {scope} on this node are taken");
                self.fault = Some(
                    Fault::new(ErrorCode::NetworkBlockFull, message)
                        .with("network", &scope)
                        .with("block", block.net),
                );
                let retry = self.retries.retry_at(cx.now.mono, None);
                let free = cx.addresses.next_free(block.net);
                return Err(Phase::Waiting { until: free.map_or(retry, |at| at.max(retry)) });
            };
            chosen.insert(name, address);
        }
        Ok(chosen)
    }

    /// The instance's addresses within this node's blocks, by network key.
    pub(crate) fn local_addresses(&self, state: &State) -> BTreeMap<String, String> {
        let entry = |key: &String| {
            let scope = self.record.spec.scope_of(key);
            let block = state.block(&scope, &self.instance.node)?;
            let address =
                self.reserved_addresses.iter().find(|address| block.net.contains(*address))?;
            Some((key.clone(), address.to_string()))
        };
        plan::attached(&self.service.container).filter_map(entry).collect()
    }

    /// Returns true if too many creates and starts are in flight. A create lasts as long as its
    /// files are unpacked, so there is a reserve for services that hold no permit.
    fn awaits_start_permit(&self, cx: &Context<'_>) -> bool {
        let Instance { deployment, service, .. } = &*self.instance;
        let mut holders = cx.ops.launches().filter_map(|id| cx.state.instances.get(id));
        let holds_one = holders.any(|it| it.deployment == *deployment && it.service == *service);
        let reserve = if holds_one { 0 } else { cx.settings.reserved_starts };
        cx.ops.launches().count() >= cx.settings.max_concurrent_starts + reserve
    }

    /// Returns true if the instance must wait for the firewall, and updates its fault.
    fn awaits_firewall(&mut self, cx: &Context<'_>) -> bool {
        match &cx.isolation_fault {
            Some(fault) => self.fault = Some(fault.clone()),
            None => self.clear_fault(&[ErrorCode::IsolationUnavailable]),
        }
        cx.isolation_fault.is_some()
    }

    /// Returns true if this node has no usable copy of its data, and sets its fault. The next create
    /// or start clears the fault.
    fn awaits_copy(&mut self, cx: &Context<'_>) -> bool {
        self.copy_fault(cx.state).map(|fault| self.fault = Some(fault)).is_some()
    }

    /// Returns true if its start has to wait for the lease.
    fn awaits_lease(&mut self, cx: &Context<'_>) -> bool {
        self.clear_fault(&[ErrorCode::QuorumLost]);
        if self.lease_has_expired(cx) {
            let message = "stopped until its node reaches the majority again";
            self.fault = Some(Fault::new(ErrorCode::QuorumLost, message));
        }
        // Report the container id before the start: after a restart, the daemon must be able to
        // pass it to the watchdog even if the engine is down.
        let id = self.container.as_ref().map(|container| &container.id);
        let is_unreported =
            self.instance.status.leased && self.instance.status.container_id.as_ref() != id;
        is_unreported || self.lease_term.is_some_and(|term| !cx.lease.is_valid(cx.now.mono, term))
    }

    pub(crate) fn while_created(&mut self, cx: &mut Context<'_>) -> Option<Phase> {
        // A check that has just passed hands its start permit on.
        let owns_data = self.data_check.take_passed();
        if cx.namespaces.host_status(self) == HostStatus::Replaced || self.has_stale_copy(cx.state)
        {
            return Some(Phase::stop(AfterStop::Recreate, cx.now));
        }
        // Ids sort by replica, then generation, so a predecessor comes directly before this one.
        let mut older = cx.active.range(..self.id());
        self.is_staged = (self.has_anonymous_volumes
            || self.record.is_stop_first(&self.service.name))
            && older.next_back().is_some_and(|other| other.replica == self.id().replica);
        if self.is_staged
            || cx.holds.delays_start(self, cx.state)
            || self.awaits_copy(cx)
            || self.awaits_firewall(cx)
            || self.awaits_lease(cx)
            || self.awaits_record(cx)
            || self.awaits_job_start(cx)
            || !owns_data && self.awaits_start_permit(cx)
        {
            return None;
        }
        if self.loses_network(cx) {
            return Some(Phase::stop(AfterStop::Recreate, cx.now));
        }
        // A guest joins the namespaces of its host's current run.
        match cx.namespaces.hosts(self) {
            Ok((_, runs)) => self.joined = runs,
            Err(_) => return None,
        }
        if !owns_data && self.awaits_data_check(cx) {
            return None;
        }
        let container = self.container.as_mut()?;
        container.ended = None;
        let id = container.id.clone();
        // Before API 1.42, only the first start creates a new directory.
        let directories = if self.started_at.is_some() {
            crate::directories::required(cx.state, &self.instance)
        } else {
            Vec::new()
        };
        let files = self
            .service
            .container
            .files
            .iter()
            .map(|file| (self.instance.deployment.clone(), file.clone()))
            .collect();
        let op = cx.ops.issue(Subject::Launch(self.id().clone()), |op| Effect::Start {
            op,
            container: id,
            files,
            directories,
        });
        Some(Phase::Starting { op })
    }

    /// Returns true if a network of the stopped container was or is about to be replaced. The
    /// container refers to the old network's id, so it cannot start in the new network.
    fn loses_network(&self, cx: &Context<'_>) -> bool {
        let is_outdated = |plan: &NetworkPlan| cx.resources.will_be_replaced(plan, &cx.attached);
        self.has_stale_network || self.network_plans(cx).iter().any(is_outdated)
    }

    fn network_plans(&self, cx: &Context<'_>) -> Vec<NetworkPlan> {
        let (cluster, spec, container) =
            (&cx.host.cluster, &self.record.spec, &self.service.container);
        plan::networks(cluster, cx.state, &self.instance, spec, container, &cx.bridge_config)
    }

    /// Returns true if the container may be running, which prevents replacing its networks.
    pub(crate) fn is_attached(&self) -> bool {
        let may_run = matches!(
            self.phase,
            Phase::Creating { .. } | Phase::Starting { .. } | Phase::Unseen { .. }
        );
        may_run || self.running().is_some()
    }
}
