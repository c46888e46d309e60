//! Tests of several cores on a simulated network with virtual time and cut links.

use crate::fixture::{Kernel, endpoint, matches_desired, mesh, peer};
use crate::kernel_model;
use jaco_kit_core::{Core, Mono, Now, Wall};
use jaco_model::NodeId;
use jaco_netmesh_core::{
    Change, Effect, Input, Mesh, MeshError, MeshView, NetmeshCore, Notice, PathCondition,
    PeerChange, Probe, Settings,
};
use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// One node and its kernel.
struct Node {
    core: NetmeshCore,
    kernel: Kernel,
    view: Arc<MeshView>,
    log: Vec<String>,
    rejects: bool,
}

/// A simulated network of nodes, numbered from 1.
pub(crate) struct Net {
    nodes: BTreeMap<u8, Node>,
    now: u64,
    /// Blocked directions as (from, to).
    cut: BTreeSet<(u8, u8)>,
    /// Larger packets to and from each node are lost.
    largest: BTreeMap<u8, u16>,
    handshakes: bool,
    /// The time that a kernel takes for each change.
    millis_per_change: u64,
    /// The result of each node's slow changes, and when it is due.
    late_results: BTreeMap<u8, (u64, Input)>,
}

fn address(node: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 80, 0, node)
}

impl Net {
    pub(crate) fn new(count: u8) -> Net {
        let node = |number: u8| {
            let me = NodeId::new(format!("n{number}"));
            let settings = Settings { me, port: 51820, mtu: None, seed: u64::from(number) };
            let mut kernel = Kernel::default();
            kernel.installed.underlay_mtu = Some(1500);
            let core = NetmeshCore::new(settings);
            let view = Arc::default();
            (number, Node { core, kernel, view, log: Vec::new(), rejects: false })
        };
        let nodes = (1..=count).map(node).collect();
        let mut net = Net {
            nodes,
            now: 0,
            cut: BTreeSet::new(),
            largest: BTreeMap::new(),
            handshakes: true,
            millis_per_change: 0,
            late_results: BTreeMap::new(),
        };
        for number in 1..=count {
            let mut desired = mesh((1..=count).filter(|at| *at != number).map(|at| peer(at, &[])));
            desired.address = address(number);
            for peer in desired.peers.values_mut() {
                peer.endpoints.push(endpoint(200));
            }
            net.set_desired(number, desired);
        }
        net
    }

    pub(crate) fn set_desired(&mut self, number: u8, desired: Mesh) {
        let now = self.clock();
        let effects = self.nodes.get_mut(&number).unwrap().core.set_desired(now, Some(desired));
        self.perform(number, effects);
    }

    fn clock(&self) -> Now {
        Now { mono: Mono(self.now), wall: Wall(1_767_225_600_000 + self.now) }
    }

    pub(crate) fn deliver(&mut self, number: u8, input: Input) {
        let now = self.clock();
        let node = self.nodes.get_mut(&number).unwrap();
        let effects = node.core.step(now, input);
        node.core.check_invariants();
        self.perform(number, effects);
    }

    fn perform(&mut self, number: u8, effects: Vec<Effect>) {
        let mut queue: VecDeque<(u8, Effect)> = effects.into_iter().map(|e| (number, e)).collect();
        while let Some((number, effect)) = queue.pop_front() {
            let Some((to, input)) = self.outcome(number, effect) else { continue };
            let now = self.clock();
            let Some(node) = self.nodes.get_mut(&to) else { continue };
            let effects = node.core.step(now, input);
            node.core.check_invariants();
            queue.extend(effects.into_iter().map(|effect| (to, effect)));
        }
    }

    fn outcome(&mut self, number: u8, effect: Effect) -> Option<(u8, Input)> {
        let at = self.now / 100;
        let largest = |end: u8| self.largest.get(&end).copied().unwrap_or(1500);
        let passes = |to: u8, size: u16| {
            !self.cut.contains(&(number, to)) && size <= largest(number).min(largest(to))
        };
        let node = self.nodes.get_mut(&number)?;
        let refused = || MeshError { op: "test", reason: "refused".to_owned() };
        match effect {
            Effect::Observe { op, .. } => {
                for peer in node.kernel.installed.peers.values_mut() {
                    peer.handshake_age = self.handshakes.then_some(std::time::Duration::ZERO);
                }
                let installed = node.kernel.installed.clone();
                let result = if node.rejects { Err(refused()) } else { Ok(installed) };
                Some((number, Input::Observed { op, result }))
            }
            Effect::Apply { op, changes } => {
                for change in &changes {
                    node.log.push(format!(
                        "{:>4}.{} {}",
                        at / 10,
                        at % 10,
                        describe_change(change)
                    ));
                }
                let begins =
                    changes.iter().any(|change| matches!(change, Change::EnsureDevice { .. }));
                if node.kernel.installed.device.is_none() && !begins {
                    return Some((number, Input::Applied { op, result: Err(refused()) }));
                }
                node.kernel.apply(&changes);
                let applied = Input::Applied { op, result: Ok(()) };
                if self.millis_per_change == 0 {
                    return Some((number, applied));
                }
                let due = self.now + self.millis_per_change * changes.len() as u64;
                self.late_results.insert(number, (due, applied));
                None
            }
            Effect::Listen { op, .. } => Some((number, Input::Listening { op, result: Ok(()) })),
            Effect::SendProbe { to, probe, size } => {
                let to = to.octets()[3];
                let device = node.kernel.installed.device;
                if size.zip(device).is_some_and(|(size, device)| u32::from(size) > device.mtu) {
                    return None;
                }
                // Encode and decode the probe, so that the wire format is tested too.
                let probe = Probe::from_bytes(&probe.to_bytes(size))?;
                let input = Input::Probed { from: address(number), probe };
                passes(to, size.unwrap_or(100) + 80).then_some((to, input))
            }
            Effect::Notify(notice) => {
                node.log.push(format!("{:>4}.{} {}", at / 10, at % 10, describe_notice(&notice)));
                None
            }
            Effect::PublishStatus(view) => {
                node.view = view;
                None
            }
        }
    }

    /// Advances virtual time in steps of 50 ms.
    pub(crate) fn run(&mut self, millis: u64) {
        let end = self.now + millis;
        while self.now < end {
            self.now += 50;
            for number in self.nodes.keys().copied().collect::<Vec<u8>>() {
                if self.late_results.get(&number).is_some_and(|(due, _)| *due <= self.now) {
                    let (_, applied) = self.late_results.remove(&number).unwrap();
                    self.deliver(number, applied);
                }
                let now = self.clock();
                let node = self.nodes.get_mut(&number).unwrap();
                if node.core.deadline().is_some_and(|at| at <= now.mono) {
                    let effects = node.core.wake(now);
                    self.perform(number, effects);
                }
            }
        }
    }

    pub(crate) fn cut(&mut self, from: u8, to: u8) {
        self.cut.insert((from, to));
    }

    pub(crate) fn heal(&mut self) {
        self.cut.clear();
    }

    pub(crate) fn condition(&self, of: u8, to: u8) -> PathCondition {
        let node = NodeId::new(format!("n{to}"));
        let view = &self.nodes[&of].view;
        view.paths.iter().find(|path| path.node == node).unwrap().condition
    }

    /// Takes the changes and notices that a node has logged since the last call.
    pub(crate) fn log(&mut self, number: u8) -> Vec<String> {
        std::mem::take(&mut self.nodes.get_mut(&number).unwrap().log)
    }

    pub(crate) fn set_largest(&mut self, bytes: u16) {
        self.largest = self.nodes.keys().map(|number| (*number, bytes)).collect();
    }

    pub(crate) fn set_largest_of(&mut self, number: u8, bytes: u16) {
        self.largest.insert(number, bytes);
    }

    pub(crate) fn kernel(&mut self, number: u8) -> &mut Kernel {
        &mut self.nodes.get_mut(&number).unwrap().kernel
    }

    pub(crate) fn view(&self, number: u8) -> &MeshView {
        &self.nodes[&number].view
    }
}

/// Formats a change for the log, with keys shortened to their first byte.
fn describe_change(change: &Change) -> String {
    match change {
        Change::Peer(PeerChange::Add { key, endpoint, .. }) => {
            format!("add peer {} at {}", key.0[0], endpoint.unwrap())
        }
        Change::Peer(PeerChange::Aim { key, endpoint }) => {
            format!("aim peer {} at {endpoint}", key.0[0])
        }
        Change::Peer(PeerChange::Remove { key }) => format!("remove peer {}", key.0[0]),
        other => format!("{other:?}"),
    }
}

fn describe_notice(notice: &Notice) -> String {
    match notice {
        Notice::PathDegraded { node, condition } => {
            format!("mesh_path_degraded: {node} {condition}")
        }
        Notice::PoolConflict(other) => format!("pool_conflict: {other}"),
        Notice::MtuLowered { node, mtu } => format!("mtu_lowered: {node} {mtu}"),
        Notice::DataplaneImpaired { broken, of } => format!("dataplane_impaired: {broken} of {of}"),
    }
}

#[test]
fn both_ends_know_of_both_directions() {
    let mut net = Net::new(3);
    net.run(3_000);
    assert_eq!(net.condition(1, 2), PathCondition::Ok);
    net.cut(1, 2);
    net.run(4_500);
    // Node 2 receives nothing. Node 1 receives probes without new acknowledgements.
    assert_eq!(net.condition(1, 2), PathCondition::OneWay);
    assert_eq!(net.condition(2, 1), PathCondition::Dead);
    assert_eq!(net.condition(1, 3), PathCondition::Ok);
    net.heal();
    net.run(2_000);
    assert_eq!(net.condition(1, 2), PathCondition::Ok);
    assert_eq!(net.condition(2, 1), PathCondition::Ok);
}

#[test]
fn nothing_is_repaired_where_the_whole_node_is_down() {
    let mut net = Net::new(3);
    net.run(3_000);
    net.log(1);
    for other in [1, 2] {
        net.cut(other, 3);
        net.cut(3, other);
        net.deliver(other, Input::Suspected([NodeId::new("n3")].into()));
    }
    net.run(120_000);
    assert_eq!(net.condition(1, 3), PathCondition::Dead);
    assert_eq!(net.log(1), Vec::<String>::new());
    assert!(!net.view(1).is_impaired);
}

#[test]
fn drift_is_repaired_and_failed_observations_are_retried() {
    let mut net = Net::new(2);
    net.run(2_000);
    net.log(1);
    net.kernel(1).installed.routes.clear();
    net.deliver(1, Input::KernelChanged);
    assert_eq!(net.log(1).len(), 2);
    assert_eq!(net.kernel(1).installed.routes.len(), 2);
    net.nodes.get_mut(&1).unwrap().rejects = true;
    net.kernel(1).installed.routes.clear();
    net.deliver(1, Input::KernelChanged);
    assert_eq!(net.view(1).fault.as_deref(), Some("test: refused"));
    net.run(20_000);
    assert!(net.kernel(1).installed.routes.is_empty());
    net.nodes.get_mut(&1).unwrap().rejects = false;
    net.run(40_000);
    assert_eq!(net.kernel(1).installed.routes.len(), 2);
    assert_eq!(net.view(1).fault, None);
}

/// Path repairs become due more often than the back-off expires. They must not starve the
/// observation.
#[test]
fn an_interface_deleted_without_an_event_is_recreated() {
    let mut net = Net::new(3);
    net.run(2_000);
    kernel_model::delete_device(&mut net.kernel(1).installed);
    net.nodes.get_mut(&1).unwrap().rejects = true;
    net.cut(1, 2);
    net.cut(2, 1);
    net.run(120_000);
    net.nodes.get_mut(&1).unwrap().rejects = false;
    net.run(90_000);
    net.cut.clear();
    net.run(10_000);
    assert!(is_configured(net.kernel(1)), "{:?}", net.view(1).fault);
    assert_eq!(net.condition(1, 2), PathCondition::Ok);
}

/// Each of the ten paths is due for a repair every 5 seconds, but repairing all takes at least 10.
#[test]
fn slow_repairs_neither_pile_up_nor_keep_a_removed_peer() {
    let absent_peers = |last: u8| mesh((2..=last).map(|number| peer(number, &[])));
    let mut net = Net::new(1);
    net.set_desired(1, absent_peers(11));
    net.millis_per_change = 1_000;
    net.run(600_000);
    net.set_desired(1, absent_peers(10));
    // At worst, the round in flight removes and adds each peer, and sets the interface down and up.
    net.run(22_000);
    assert!(matches_desired(&absent_peers(10), &net.kernel(1).installed));
    net.log(1);
    net.run(60_000);
    assert!(net.log(1).iter().any(|line| line.contains("aim peer")), "the repairs go on");
}

#[test]
fn a_reverted_setting_is_reapplied_with_back_off() {
    let mut net = Net::new(2);
    net.run(2_000);
    net.log(1);
    // Another process keeps resetting the MTU.
    for _ in 0..400 {
        if let Some(device) = &mut net.kernel(1).installed.device {
            device.mtu = 1500;
        }
        net.deliver(1, Input::KernelChanged);
        net.run(50);
    }
    let log = net.log(1);
    assert!(log.len() < 60, "{}", log.len());
    assert!(net.view(1).fault.as_ref().is_some_and(|fault| fault.contains("do not persist")));
    // The error clears once the interference stops.
    net.run(60_000);
    assert_eq!(net.view(1).fault, None);
    assert!(is_configured(net.kernel(1)));
}

fn is_configured(kernel: &Kernel) -> bool {
    kernel.installed.device.is_some_and(|device| device.mtu == 1420 && device.is_up)
}

#[test]
fn a_stale_state_removes_nothing_from_an_existing_tunnel() {
    let mut net = Net::new(3);
    net.run(2_000);
    net.log(1);
    net.deliver(1, Input::StateMayBeStale(true));
    let mut old = mesh([peer(2, &["10.81.0.0/26"])]);
    old.pool = "10.80.0.0/13".parse().unwrap();
    net.set_desired(1, old);
    net.run(2_000);
    assert_eq!(net.kernel(1).installed.peers.len(), 2);
    assert_eq!(net.kernel(1).installed.routes.len(), 4);
    net.deliver(1, Input::StateMayBeStale(false));
    assert_eq!(net.kernel(1).installed.peers.len(), 1);
    assert_eq!(net.kernel(1).installed.routes.len(), 2);
}

#[test]
fn strange_probes_are_harmless() {
    let mut net = Net::new(2);
    net.run(3_000);
    let old = Probe { sequence: 7, ack: 3, mtu_sequence: 9, mtu_ack: u64::MAX };
    let future = Probe { sequence: u64::MAX, ack: u64::MAX, mtu_sequence: 0, mtu_ack: 0 };
    for probe in [old, future, Probe::default()] {
        for from in [address(2), address(77), Ipv4Addr::new(203, 0, 113, 1)] {
            net.deliver(1, Input::Probed { from, probe });
        }
    }
    net.run(3_000);
    assert_eq!(net.condition(1, 2), PathCondition::Ok);
    assert_eq!(net.view(1).paths.len(), 1);
}

#[test]
fn a_failed_listen_does_not_abandon_another_operation() {
    let installed = Net::new(1).kernel(1).installed.clone();
    let settings = Settings { me: NodeId::new("n1"), port: 51820, mtu: None, seed: 1 };
    let mut core = NetmeshCore::new(settings);
    let now = Now::default();
    let effects = core.set_desired(now, Some(mesh([])));
    let Effect::Observe { op, .. } = effects[0] else { panic!("{effects:?}") };
    let effects = core.step(now, Input::Observed { op, result: Ok(installed) });
    let Effect::Listen { op, .. } = effects[0] else { panic!("{effects:?}") };
    assert_matches!(core.step(now, Input::KernelChanged)[0], Effect::Observe { .. });
    let result = Err(MeshError { op: "listen", reason: "in use".to_owned() });
    core.step(now, Input::Listening { op, result });
    assert_eq!(core.deadline(), None, "no retry while the observation is in flight");
}
