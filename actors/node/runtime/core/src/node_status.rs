//! Tracks the engine's availability, and reports the node's status, facts and conditions.

use crate::operations::{Operations, Subject};
use crate::{Effect, EngineFacts, Host, Settings};
use jaco_kit_core::{Backoff, Mono, OpId};
use jaco_model::command::Command;
use jaco_model::entity::{MeshFacts, Node, NodeFacts, NodeStatus};
use jaco_state::State;
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

/// A problem of the node that is reported beside its status.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Condition {
    /// The firewall cannot be installed.
    IsolationUnavailable,
    /// The firewall table is gone and cannot be restored, so traffic is routed around the node.
    FirewallMissing,
    /// Something else on the host uses addresses of the cluster's pool.
    PoolConflict,
    /// Something else on the host has an address of the ingress or of a published port.
    PortInUse,
    /// The engine's disk is nearly full.
    DiskPressure,
    /// The node leads a cluster of two, and no witness responds.
    WitnessMissing,
    /// iptables rejects the rules that let containers and the mesh through.
    IptablesFailed,
    /// Another name server has port 53 on the bridges.
    DnsPortInUse,
    /// The daemon cannot reach its engine because it has no file descriptor left.
    OpenFilesExhausted,
    /// The proxy crashes, hangs or fails to start again and again.
    ProxyFailing,
}

impl Condition {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Condition::IsolationUnavailable => "isolation_unavailable",
            Condition::FirewallMissing => Node::FIREWALL_MISSING,
            Condition::PoolConflict => "pool_conflict",
            Condition::PortInUse => "port_in_use",
            Condition::DiskPressure => Node::DISK_PRESSURE,
            Condition::WitnessMissing => "witness_missing",
            Condition::IptablesFailed => "iptables_failed",
            Condition::DnsPortInUse => "dns_port_in_use",
            Condition::OpenFilesExhausted => Node::OPEN_FILES_EXHAUSTED,
            Condition::ProxyFailing => "proxy_failing",
        }
    }
}

/// Free space as (percent, bytes). Disk pressure begins below both values of `DISK_LOW` and ends at
/// either value of `DISK_RECOVERED`. The byte limit exists because less than a tenth of a large
/// disk is enough for any image.
const DISK_LOW: (u64, u64) = (10, 10 << 30);
const DISK_RECOVERED: (u64, u64) = (15, 15 << 30);

/// Returns the free space of a disk, in percent of that at which disk pressure begins.
pub fn disk_headroom(used: u64, available: u64) -> u64 {
    available.saturating_mul(100) / least_free(used, available, DISK_LOW).max(1)
}

fn least_free(used: u64, available: u64, (percent, bytes): (u64, u64)) -> u64 {
    (used.saturating_add(available) / 100 * percent).min(bytes)
}

/// Initial and maximum back-off after a failed observation or report.
const RETRY_BACKOFF: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(10));

/// Schedules observations of the engine and reports about the node.
#[derive(Debug)]
pub(crate) struct NodeMonitor {
    facts: Option<EngineFacts>,
    mesh: Option<MeshFacts>,
    /// The first mesh facts are not reported yet. They skip the back-off, because a new node has no
    /// tunnels until its peers have them.
    is_mesh_new: bool,
    /// The node's WireGuard endpoints and its other host addresses.
    location: Option<(Vec<SocketAddr>, Vec<Ipv4Addr>)>,
    /// An observation has succeeded since the engine came up.
    seen: bool,
    observation: Option<PendingObservation>,
    observe_at: Mono,
    /// Start of the current engine outage.
    down_since: Option<Mono>,
    retry: Backoff,
    conditions: BTreeSet<Condition>,
    report: Option<OpId>,
    report_at: Mono,
    report_retry: Backoff,
}

/// An observation in flight.
#[derive(Clone, Copy, Debug)]
struct PendingObservation {
    op: OpId,
    requested_at: Mono,
    input_count: u64,
}

impl NodeMonitor {
    pub(crate) fn new(seed: u64) -> NodeMonitor {
        NodeMonitor {
            facts: None,
            mesh: None,
            is_mesh_new: false,
            location: None,
            seen: false,
            observation: None,
            observe_at: Mono(0),
            down_since: Some(Mono(0)),
            retry: Backoff::new(RETRY_BACKOFF.0, RETRY_BACKOFF.1, seed),
            conditions: BTreeSet::new(),
            report: None,
            report_at: Mono(0),
            report_retry: Backoff::new(RETRY_BACKOFF.0, RETRY_BACKOFF.1, seed),
        }
    }

    /// Records a new engine connection and schedules an observation.
    pub(crate) fn engine_up(&mut self, now: Mono, facts: EngineFacts) {
        self.facts = Some(facts);
        self.seen = false;
        self.observation = None;
        self.observe_at = now;
        self.down_since = None;
        self.conditions.remove(&Condition::OpenFilesExhausted);
        self.retry.reset();
    }

    pub(crate) fn set_addresses(&mut self, endpoints: Vec<SocketAddr>, others: Vec<Ipv4Addr>) {
        self.location = Some((endpoints, others));
    }

    pub(crate) fn set_mesh(&mut self, mesh: MeshFacts) {
        self.is_mesh_new |= self.mesh.replace(mesh).is_none();
    }

    pub(crate) fn engine_down(&mut self, now: Mono) {
        self.facts = None;
        self.seen = false;
        self.observation = None;
        self.down_since.get_or_insert(now);
    }

    pub(crate) fn set_condition(&mut self, condition: Condition, is_set: bool) {
        if is_set {
            self.conditions.insert(condition);
        } else {
            self.conditions.remove(&condition);
        }
    }

    pub(crate) fn disk_sampled(&mut self, used: u64, available: u64) {
        let was_low = self.conditions.contains(&Condition::DiskPressure);
        let limit = if was_low { DISK_RECOVERED } else { DISK_LOW };
        self.set_condition(Condition::DiskPressure, available < least_free(used, available, limit));
    }

    /// The engine's version, or an empty string while it is down.
    pub(crate) fn engine_version(&self) -> &str {
        self.facts.as_ref().map_or("", |facts| facts.version.as_str())
    }

    /// The engine's facts, or `None` while it is down.
    pub(crate) fn engine(&self) -> Option<&EngineFacts> {
        self.facts.as_ref()
    }

    /// Start of the current engine outage.
    pub(crate) fn down_since(&self) -> Option<Mono> {
        self.down_since
    }

    /// Returns true if the engine is up and has been observed, so that operations can be issued.
    pub(crate) fn is_engine_observed(&self) -> bool {
        self.facts.is_some() && self.seen
    }

    /// Starts the outage timer on the first step, since `new` has no clock.
    pub(crate) fn start_outage_timer(&mut self, now: Mono) {
        if self.down_since == Some(Mono(0)) {
            self.down_since = Some(now);
        }
    }

    /// Starts an observation if one is due.
    pub(crate) fn observe(&mut self, now: Mono, input_count: u64, ops: &mut Operations) {
        if self.facts.is_some() && self.observation.is_none() && now >= self.observe_at {
            let op = ops.issue(Subject::Observe, |op| Effect::Observe { op });
            self.observation = Some(PendingObservation { op, requested_at: now, input_count });
        }
    }

    /// Completes an observation, and returns the input count at its start.
    pub(crate) fn observed(&mut self, now: Mono, op: OpId, settings: &Settings) -> Option<u64> {
        let observation = self.observation.take_if(|pending| pending.op == op)?;
        self.seen = true;
        self.down_since = None;
        self.retry.reset();
        self.observe_at = now.plus(settings.observe_every);
        Some(observation.input_count)
    }

    pub(crate) fn observation_failed(&mut self, now: Mono, op: OpId) {
        if self.observation.take_if(|pending| pending.op == op).is_none() {
            return;
        }
        if !self.seen {
            // An engine that connects but cannot list its containers is of no use either.
            self.down_since.get_or_insert(now);
        }
        self.observe_at = now.plus(self.retry.next_delay());
    }

    /// Reports the node's status and facts, unless the state already has them.
    pub(crate) fn report(
        &mut self,
        now: Mono,
        state: &State,
        host: &Host,
        settings: &Settings,
        ops: &mut Operations,
    ) {
        if self.report.is_some() || (now < self.report_at && !self.is_mesh_new) {
            return;
        }
        let Some(node) = state.nodes.get(&host.node) else { return };
        let Some((status, mut facts)) = self.current_status(now, node, host, settings) else {
            return;
        };
        if let Some(location) = &self.location {
            (facts.endpoints, facts.other_addresses) = location.clone();
        }
        self.is_mesh_new = false;
        if node.status == status && node.facts == facts {
            self.report_retry.reset();
            return;
        }
        let node = host.node.clone();
        self.report = Some(ops.issue(Subject::NodeReport, |op| Effect::Propose {
            op,
            command: Box::new(Command::ReportNode { node, status, facts: Box::new(facts) }),
        }));
    }

    /// Completes a report. Its result is ignored, because the state shows whether another is
    /// needed.
    pub(crate) fn reported(&mut self, now: Mono, op: OpId) {
        if self.report.take_if(|awaited| *awaited == op).is_some() {
            self.report_at = now.plus(self.report_retry.next_delay());
        }
    }

    pub(crate) fn deadlines(&self, settings: &Settings) -> Vec<Mono> {
        let mut deadlines = Vec::new();
        if self.facts.is_some() && self.observation.is_none() {
            deadlines.push(self.observe_at);
        }
        if let Some(since) = self.unresponsive_since() {
            deadlines.push(since.plus(settings.engine_timeout));
        }
        if self.report.is_none() {
            deadlines.push(self.report_at);
        }
        deadlines
    }

    /// Start of the outage, or of the observation that the engine has not answered yet.
    fn unresponsive_since(&self) -> Option<Mono> {
        self.down_since.or(self.observation.map(|pending| pending.requested_at))
    }

    /// The status and facts to report, or `None` while an engine outage is too short to report.
    fn current_status(
        &self,
        now: Mono,
        node: &Node,
        host: &Host,
        settings: &Settings,
    ) -> Option<(NodeStatus, NodeFacts)> {
        let is_unavailable = self
            .unresponsive_since()
            .is_some_and(|since| now >= since.plus(settings.engine_timeout));
        let mut facts = node.facts.clone();
        facts.address.clone_from(&host.address);
        facts.api_address.clone_from(&host.api_address);
        facts.version.clone_from(&host.version);
        facts.reserved.clone_from(&host.reserved);
        facts.labels.clone_from(&host.labels);
        if self.mesh.is_some() {
            facts.mesh.clone_from(&self.mesh);
        }
        facts.conditions =
            self.conditions.iter().map(|condition| condition.as_str().to_owned()).collect();
        match &self.facts {
            _ if is_unavailable => {
                facts.engine_version.clear();
                facts.engine_api.clear();
                facts.conditions.push(Node::ENGINE_UNAVAILABLE.to_owned());
                return Some((node.status, facts));
            }
            None => return None,
            Some(engine) => {
                facts.engine_version.clone_from(&engine.version);
                facts.engine_api.clone_from(&engine.api);
                facts.platform.clone_from(&engine.platform);
                facts.capacity.clone_from(&engine.capacity);
                facts.volume_drivers.clone_from(&engine.volume_drivers);
                facts.runtimes.clone_from(&engine.runtimes);
            }
        }
        // Only the leader can declare a node up after it was confirmed down.
        let status = if node.status == NodeStatus::Down { node.status } else { NodeStatus::Ready };
        Some((status, facts))
    }
}
