//! The ingress core: derives the routing table and the listeners from the replicated state.
//!
//! Covered by the tests below and in `listeners.rs`.

use crate::effect::Effect;
use crate::endpoints::LocalView;
use crate::input::Input;
use crate::listeners::{Listeners, Settings};
use crate::readiness::PeerWatch;
use crate::route_watch::ProbeMode;
use crate::table::{Table, TableOrigin};
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use jaco_kit_core::{Core, Mono, Now, OpIds, Restart};
use jaco_model::entity::ClusterCaPem;
use jaco_model::{DeploymentName, InstanceId};
use jaco_queries::entry_address;
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Decides what this node serves, and where.
#[derive(Debug)]
pub struct IngressCore {
    settings: Settings,
    state: Arc<State>,
    local: LocalView,
    /// The table last sent to the driver.
    table: Arc<Table>,
    listeners: Listeners,
    peers: PeerWatch,
    has_state: bool,
    /// The proxy may still have the table of an earlier daemon or core.
    is_driver_stale: bool,
    ops: OpIds,
    now: Mono,
}

impl IngressCore {
    /// Creates the core. It opens no socket before the first [`Input::StateChanged`].
    pub fn new(settings: Settings) -> IngressCore {
        let me = settings.me.clone();
        IngressCore {
            settings,
            state: Arc::new(State::default()),
            local: LocalView::new(me),
            table: Arc::new(Table::default()),
            listeners: Listeners::default(),
            peers: PeerWatch::default(),
            has_state: false,
            is_driver_stale: true,
            ops: OpIds::default(),
            now: Mono::default(),
        }
    }

    /// Returns the current routing table.
    pub fn table(&self) -> &Arc<Table> {
        &self.table
    }

    /// Returns the state from which the table was built.
    pub fn state(&self) -> &State {
        &self.state
    }

    fn handle_input(&mut self, input: Input) -> Vec<Effect> {
        match input {
            Input::StateChanged(state) => {
                let before = std::mem::replace(&mut self.state, state);
                let touched = touched_deployments(&before, &self.state);
                let had_state = std::mem::replace(&mut self.has_state, true);
                let mut effects = match touched {
                    Some(touched) if had_state => self.refresh(&touched),
                    _ => self.rebuild(),
                };
                effects.extend(self.sync_listeners());
                // An apply often follows the end of the proxy that held port 80, and the CA's
                // challenge would come before the next retry.
                if !before.revisions.ptr_eq(&self.state.revisions) {
                    self.listeners.end_waits(self.now);
                }
                effects
            }
            Input::Suspects(suspects) => {
                self.local.suspects = suspects;
                self.rebuild()
            }
            Input::PeersDialed { op, peers } => {
                self.peers.dialed(self.now, op, peers);
                self.publish(Table::clone(&self.table))
            }
            Input::LocalAddresses(local_addresses) => {
                let touched = self.deployments_with_new_addresses(&local_addresses);
                self.local.local_addresses = local_addresses;
                self.refresh(&touched)
            }
            Input::DashboardPort(port) => {
                self.local.dashboard_port = port;
                self.rebuild()
            }
            Input::ProxyLost => {
                self.listeners.reopen(self.now);
                Vec::new()
            }
            Input::Listening { op, result } => {
                self.listeners.on_result(self.now, op, result, self.settings.retry);
                Vec::new()
            }
        }
    }

    /// Returns the deployments with a local container whose addresses changed.
    fn deployments_with_new_addresses(
        &self,
        local_addresses: &BTreeMap<InstanceId, BTreeMap<String, String>>,
    ) -> BTreeSet<DeploymentName> {
        let ids = local_addresses.keys().chain(self.local.local_addresses.keys());
        let moved = ids.filter(|id| local_addresses.get(id) != self.local.local_addresses.get(id));
        let owner = |id| self.state.instances.get(id).map(|instance| instance.deployment.clone());
        moved.filter_map(owner).collect()
    }

    fn rebuild(&mut self) -> Vec<Effect> {
        let table = Table::build(&self.state, &self.local, &self.table);
        self.publish(table)
    }

    fn refresh(&mut self, touched: &BTreeSet<DeploymentName>) -> Vec<Effect> {
        if touched.is_empty() {
            return Vec::new();
        }
        let table = self.table.refreshed(&self.state, &self.local, touched);
        self.publish(table)
    }

    /// Publishes `table` unless it equals the current table.
    fn publish(&mut self, table: Table) -> Vec<Effect> {
        // A table from no state would take the routes from a proxy that still serves them.
        if !self.has_state {
            return Vec::new();
        }
        let table = Table { readiness: self.peers.readiness(&self.state, &self.local), ..table };
        let must_replace = std::mem::take(&mut self.is_driver_stale);
        if table.is_same(&self.table) && !must_replace {
            return Vec::new();
        }
        let epoch = self.state.cluster.as_ref().map_or(0, |cluster| cluster.epoch);
        let origin = TableOrigin { epoch, index: self.state.applied_index };
        self.table = Arc::new(Table { origin, ..table });
        vec![Effect::Serve(Arc::clone(&self.table))]
    }

    fn sync_listeners(&mut self) -> Vec<Effect> {
        // Published ports 80 and 443 are served through the proxy's own sockets.
        let ports = self.table.ports.keys().copied().filter(|key| !key.is_fallback());
        let wanted = self.settings.fixed().chain(ports).collect();
        self.listeners.set_wanted(self.now, &wanted)
    }
}

/// Returns the deployments whose endpoints or awaited services may have changed, or `None` if the
/// table needs a full rebuild.
fn touched_deployments(before: &State, now: &State) -> Option<BTreeSet<DeploymentName>> {
    let is_same = before.deployments.ptr_eq(&now.deployments)
        && before.revisions.ptr_eq(&now.revisions)
        && before.certificates.ptr_eq(&now.certificates)
        && before.challenge_tokens.ptr_eq(&now.challenge_tokens)
        && have_same_node_status(before, now)
        && before.feature_level() == now.feature_level()
        && before.pool() == now.pool()
        && before.dashboard_domain() == now.dashboard_domain()
        && entry_address(before) == entry_address(now)
        && ProbeMode::of(before) == ProbeMode::of(now)
        && cluster_ca(before) == cluster_ca(now);
    if !is_same {
        return None;
    }
    let instances = changed(&before.instances, &now.instances);
    let replicas = changed(&before.replicas, &now.replicas);
    let rollouts = changed(&before.rollouts, &now.rollouts);
    let operations = changed(&before.data_operations, &now.data_operations);
    let standbys = changed(&before.standbys, &now.standbys);
    let mut touched = deployments_with_possible_takeover(now);
    touched.extend(instances.map(|(_, instance)| &instance.deployment));
    touched.extend(replicas.map(|(_, replica)| &replica.deployment));
    touched.extend(rollouts.map(|((deployment, _), _)| deployment));
    touched.extend(operations.map(|(_, operation)| &operation.group.deployment));
    touched.extend(standbys.map(|(group, _)| &group.deployment));
    Some(touched.into_iter().cloned().collect())
}

/// Returns the entries that were added, changed or removed. The parts that both maps share cost nothing.
fn changed<'a, K: Ord, V: PartialEq>(
    before: &'a OrdMap<K, V>,
    now: &'a OrdMap<K, V>,
) -> impl Iterator<Item = (&'a K, &'a V)> {
    before.diff(now).map(|change| match change {
        DiffItem::Add(key, value) | DiffItem::Remove(key, value) => (key, value),
        DiffItem::Update { new, .. } => new,
    })
}

/// Returns the deployments with a standby whose primary may be lost. A takeover depends on too much
/// of the state to compare, including its time, so each change touches them.
fn deployments_with_possible_takeover(state: &State) -> BTreeSet<&DeploymentName> {
    if state.standbys.is_empty() {
        return BTreeSet::new();
    }
    let failed_nodes = state.nodes.keys().filter(|node| !state.can_act(node));
    let stranded = failed_nodes.flat_map(|node| state.instances_on(node));
    let stranded = stranded.map(|instance| &instance.deployment);
    let stranded = stranded.filter(|name| state.standbys_of(name).next().is_some());
    let halted = state.standbys.values().filter(|standby| standby.halted_since.is_some());
    stranded.chain(halted.map(|standby| &standby.group.deployment)).collect()
}

fn cluster_ca(state: &State) -> Option<&ClusterCaPem> {
    state.cluster.as_ref()?.trust.as_ref()
}

/// Returns true if both states have the same nodes with the same status, defects, paths, tunnel,
/// addresses, engine and firewall. Other node fields change often and do not affect routing.
fn have_same_node_status(before: &State, now: &State) -> bool {
    let mut pairs = before.nodes.iter().zip(now.nodes.iter());
    before.nodes.ptr_eq(&now.nodes)
        || (before.nodes.len() == now.nodes.len()
            && pairs.all(|(a, b)| {
                a.0 == b.0
                    && a.1.status == b.1.status
                    && a.1.defects == b.1.defects
                    && a.1.paths == b.1.paths
                    && a.1.facts.mesh == b.1.facts.mesh
                    && a.1.facts.address == b.1.facts.address
                    && a.1.facts.endpoints == b.1.facts.endpoints
                    && a.1.lacks_engine() == b.1.lacks_engine()
                    && a.1.lacks_firewall() == b.1.lacks_firewall()
            }))
}

impl Core for IngressCore {
    type Input = Input;
    type Effect = Effect;

    fn step(&mut self, now: Now, input: Input) -> Vec<Effect> {
        self.now = now.mono;
        let mut effects = self.handle_input(input);
        effects.extend(self.peers.advance(self.now, &self.state, &self.local, &mut self.ops));
        effects.extend(self.listeners.open_due(self.now, &mut self.ops));
        effects.extend(self.listeners.report_changes());
        effects
    }

    fn wake(&mut self, now: Now) -> Vec<Effect> {
        self.now = now.mono;
        let mut effects = self.listeners.open_due(self.now, &mut self.ops);
        effects.extend(self.peers.advance(self.now, &self.state, &self.local, &mut self.ops));
        effects
    }

    fn deadline(&self) -> Option<Mono> {
        self.listeners.deadline().into_iter().chain(self.peers.deadline()).min()
    }

    fn check_invariants(&self) {
        debug_assert!(self.deadline().is_none_or(|at| at > self.now), "a timer in the past");
    }
}

impl Restart for IngressCore {
    fn resume(&mut self, _: Now, epoch: u32) {
        self.ops = OpIds::of_epoch(epoch);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::entity::{ClusterMeta, Node};
    use jaco_model::{ClusterId, NodeId, WallMs, level};
    use jaco_queries::TicketSecret;

    fn state(time: u64, key: Option<&str>) -> Input {
        let trust = key.map(|key| ClusterCaPem { certificate: String::new(), key: key.to_owned() });
        let cluster = ClusterMeta {
            cluster_id: ClusterId::new("c"),
            name: "home".to_owned(),
            epoch: 0,
            paused: false,
            backed_up_at: None,
            last_run: None,
            created_at: WallMs(0),
            feature_level: level::NEWEST,
            hash_key: String::new(),
            cluster_time: WallMs(time),
            history_limit: 10,
            trust,
            ipam: None,
            settings: BTreeMap::new(),
        };
        let mut state = State::default();
        state.cluster = Some(Arc::new(cluster));
        Input::StateChanged(Arc::new(state))
    }

    #[test]
    fn nodes_with_the_same_ca_key_share_the_ticket_secret() {
        let secrets = |inputs: Vec<Input>| -> Vec<Option<TicketSecret>> {
            let me = NodeId::new("n1");
            let retry = std::time::Duration::from_secs(5);
            let settings = Settings { me, http: Vec::new(), https: Vec::new(), retry };
            let mut core = IngressCore::new(settings);
            let effects = inputs.into_iter().flat_map(|input| core.step(Now::default(), input));
            let served = effects.filter_map(|effect| match effect {
                Effect::Serve(table) => Some(table.ticket_secret.clone()),
                _ => None,
            });
            served.collect()
        };
        let one = secrets(vec![state(2, Some("k")), state(3, Some("k"))]);
        assert_eq!(one.len(), 1, "served once: {one:?}");
        assert!(one[0].is_some());
        assert_eq!(secrets(vec![state(9, Some("k"))]), one, "at another node too");
        assert_eq!(secrets(vec![state(1, None), state(2, Some("k"))]), [None, one[0].clone()]);
        let other = secrets(vec![state(1, Some("k")), state(2, Some("other"))]);
        assert!(other.len() == 2 && other[0] == one[0] && other[1] != one[0], "{other:?}");
        assert_eq!(format!("{:?}", one[0]), "Some((ticket secret))");
    }

    #[test]
    fn the_setting_for_probes_reaches_the_proxy() {
        let me = NodeId::new("n1");
        let retry = std::time::Duration::from_secs(5);
        let mut core = IngressCore::new(Settings { me, http: vec![], https: vec![], retry });
        core.step(Now::default(), state(1, None));
        let before = core.table().clone();
        let mut changed = core.state().clone();
        let cluster = Arc::make_mut(changed.cluster.as_mut().unwrap());
        cluster.settings.insert("ingress.probes".to_owned(), "connections".to_owned());
        core.step(Now::default(), Input::StateChanged(Arc::new(changed)));
        let received = crate::TableDelta::between(Some(&before), core.table()).apply(&before);
        assert_eq!(before.probe_mode, ProbeMode::Requests);
        assert_eq!(received.probe_mode, ProbeMode::Connections);
    }

    #[test]
    fn a_new_core_replaces_the_old_table_only_once_it_has_the_state() {
        let me = NodeId::new("n1");
        let retry = std::time::Duration::from_secs(5);
        let mut core = IngressCore::new(Settings { me, http: vec![], https: vec![], retry });
        let mut serves = |input| {
            core.step(Now::default(), input).iter().any(|effect| matches!(effect, Effect::Serve(_)))
        };
        assert!(!serves(Input::Suspects([NodeId::new("n2")].into())));
        assert!(serves(state(1, None)), "even a table without routes");
        assert!(!serves(Input::Suspects(BTreeSet::new())));
    }

    #[test]
    fn an_apply_retries_a_taken_port_at_once() {
        use jaco_fixtures as fixtures;
        let me = NodeId::new("n1");
        let retry = std::time::Duration::from_secs(5);
        let http = vec!["0.0.0.0:80".parse().unwrap()];
        let mut core = IngressCore::new(Settings { me, http, https: vec![], retry });
        let mut state = State::default();
        // Returns true if the command makes the core try the port, which is still taken.
        let mut tries_after = |index: u64, command| {
            let envelope = fixtures::envelope(index.into(), fixtures::START, "local", command);
            jaco_state::apply(&mut state, index, &envelope);
            let effects = core.step(Now::default(), Input::StateChanged(Arc::new(state.clone())));
            effects.into_iter().any(|effect| {
                let Effect::Listen { op, .. } = effect else { return false };
                let taken = crate::ListenError::address_in_use();
                core.step(Now::default(), Input::Listening { op, result: Err(taken) });
                true
            })
        };
        assert!(tries_after(1, fixtures::init("c", fixtures::node("n1", "n1", 1), None)));
        assert!(!tries_after(2, fixtures::schedule(Vec::new())));
        assert!(tries_after(3, fixtures::apply(fixtures::deployment("shop", &[]))));
    }

    #[test]
    fn a_missing_firewall_rebuilds_the_table() {
        let with = |condition: &str| {
            let mut state = State::default();
            let mut node = Node::new("n1".into(), "n1".into(), 1);
            node.facts.conditions.push(condition.to_owned());
            state.nodes.insert(node.id.clone(), Arc::new(node));
            state
        };
        assert!(have_same_node_status(&with("port_in_use"), &with("disk_pressure")));
        assert!(!have_same_node_status(&with("port_in_use"), &with(Node::FIREWALL_MISSING)));
    }
}
