//! Test fixture: several cores in virtual time, with kills, pauses, late timers and message delays.

use crate::network::{Network, Rng};
use crate::raft::{Declared, Raft};
use jaco_kit_core::{Core, Mono, Now, OpId, Wall};
use jaco_liveness_core::{Effect, Heartbeat, Input, LivenessCore, Peer, Settings};
use jaco_model::command::Command;
use jaco_model::{NodeId, NodeName};
use std::collections::{BTreeMap, BTreeSet};

/// The start time. It is not zero, so that a time mistakenly measured from zero is noticed.
pub(crate) const START: u64 = 1_000;

/// Commit latency in milliseconds.
const COMMIT: u64 = 20;

/// A simulated node.
#[derive(Debug)]
pub(crate) struct Node {
    id: NodeId,
    /// `None` while the node is dead.
    pub(crate) core: Option<LivenessCore>,
    /// Increases with each start. Events for an earlier incarnation are dropped.
    incarnation: u64,
    /// Stopped as by SIGSTOP; incoming events go to `backlog`.
    pub(crate) paused: bool,
    backlog: Vec<Event>,
    deadline: Option<u64>,
    /// Delay of the node's timer in milliseconds.
    pub(crate) late: u64,
    /// The applied state version, which survives a restart.
    pub(crate) version: u64,
    pub(crate) members: Vec<Peer>,
    /// While dead, the node refuses connections instead of dropping packets.
    refuses: bool,
    /// The set from the last `Effect::Suspects`.
    pub(crate) suspects: BTreeSet<usize>,
}

#[derive(Clone, Debug)]
enum Event {
    Probe { from: usize, incarnation: u64, op: OpId, to: usize, heartbeat: Heartbeat },
    Input { to: usize, incarnation: u64, input: Input },
    Propose { by: usize, incarnation: u64, op: OpId, command: Command },
    Tick,
}

/// The cluster.
#[derive(Debug)]
pub(crate) struct World {
    pub(crate) now: u64,
    pub(crate) nodes: Vec<Node>,
    pub(crate) network: Network,
    pub(crate) raft: Raft,
    pub(crate) rng: Rng,
    /// A human-readable event log.
    pub(crate) lines: Vec<String>,
    pub(crate) declared: Vec<Declared>,
    /// Every proposal, including failed ones, as (time, proposer, node, up).
    pub(crate) proposed: Vec<(u64, usize, usize, bool)>,
    pub(crate) probes: u64,
    /// Also log probes.
    pub(crate) log_probes: bool,
    /// The witness is reachable.
    pub(crate) witness: bool,
    events: BTreeMap<(u64, u64), Event>,
    sequence: u64,
}

/// Returns the number of voters for a cluster size.
pub(crate) fn voters(nodes: usize) -> usize {
    match nodes {
        0..=2 => 1,
        3..=4 => 3,
        5..=6 => 5,
        _ => 7,
    }
}

impl World {
    /// Creates the nodes `a`, `b`, …. The first ones are voters, and `a` is the leader.
    pub(crate) fn new(count: usize, seed: u64) -> World {
        let ids: Vec<NodeId> =
            (0..count).map(|n| NodeId::new(format!("{:032x}", n + 10))).collect();
        let member = |(n, id): (usize, &NodeId)| Peer {
            node: id.clone(),
            name: NodeName::new(name(n)),
            voter: n < voters(count),
            is_down: false,
            is_held_down: false,
            epoch: 0,
        };
        let members: Vec<Peer> = ids.iter().enumerate().map(member).collect();
        let node = |id| Node {
            id,
            core: None,
            incarnation: 0,
            paused: false,
            backlog: Vec::new(),
            deadline: None,
            late: 0,
            version: 1,
            members: members.clone(),
            refuses: true,
            suspects: BTreeSet::new(),
        };
        let mut world = World {
            now: START,
            nodes: ids.iter().cloned().map(node).collect(),
            network: Network::new(),
            raft: Raft::new(members.clone()),
            rng: Rng(seed),
            lines: Vec::new(),
            declared: Vec::new(),
            proposed: Vec::new(),
            probes: 0,
            log_probes: false,
            witness: true,
            events: BTreeMap::new(),
            sequence: 0,
        };
        for n in 0..count {
            world.start(n);
        }
        world.deliver(0, Input::Leadership(true));
        world.after(100, Event::Tick);
        world
    }

    pub(crate) fn name(&self, node: usize) -> String {
        name(node)
    }

    pub(crate) fn note(&mut self, text: &str) {
        let seconds = (self.now - START) as f64 / 1_000.0;
        self.lines.push(format!("{seconds:>8.3}  {text}"));
    }

    fn after(&mut self, delay: u64, event: Event) {
        self.sequence += 1;
        self.events.insert((self.now + delay, self.sequence), event);
    }

    /// Queues an input for a node. It is dropped if the node is dead.
    pub(crate) fn deliver(&mut self, to: usize, input: Input) {
        let incarnation = self.nodes[to].incarnation;
        self.after(1, Event::Input { to, incarnation, input });
    }

    pub(crate) fn start(&mut self, node: usize) {
        let seed = self.rng.below(u64::MAX);
        let host = &mut self.nodes[node];
        assert!(host.core.is_none(), "{} runs already", name(node));
        host.incarnation += 1;
        host.paused = false;
        host.suspects.clear();
        host.core = Some(LivenessCore::new(host.id.clone(), Settings::default(), seed));
        let version = host.version;
        let members = host.members.clone();
        self.deliver(node, Input::Applied(version));
        self.deliver(node, Input::Members(members));
    }

    /// Kills a daemon. With `silently`, the host is gone too and probes time out.
    pub(crate) fn kill(&mut self, node: usize, silently: bool) {
        let host = &mut self.nodes[node];
        host.core = None;
        host.deadline = None;
        host.backlog.clear();
        host.refuses = !silently;
        self.raft_lost(node);
    }

    pub(crate) fn pause(&mut self, node: usize) {
        self.nodes[node].paused = true;
    }

    /// Resumes a node. Its timer fires before or after the backlog, at random.
    pub(crate) fn resume(&mut self, node: usize) {
        self.nodes[node].paused = false;
        let backlog = std::mem::take(&mut self.nodes[node].backlog);
        if self.rng.below(2) == 0 {
            self.wake(node);
        }
        for event in backlog {
            self.handle(event);
        }
    }

    /// Advances virtual time.
    pub(crate) fn run(&mut self, millis: u64) {
        let end = self.now + millis;
        loop {
            let event = self.events.first_key_value().map(|((at, _), _)| *at);
            let wakes = self.nodes.iter().enumerate().filter_map(|(n, node)| {
                if node.paused {
                    return None;
                }
                let deadline = node.deadline?;
                Some((deadline + node.late, n))
            });
            let wake = wakes.min();
            let at = event.into_iter().chain(wake.map(|(at, _)| at)).min();
            let Some(at) = at.filter(|at| *at <= end) else { break };
            // After a pause, a deadline may be in the past.
            self.now = self.now.max(at);
            if event == Some(at) {
                let (_, event) = self.events.pop_first().unwrap();
                self.handle(event);
            } else if let Some((_, node)) = wake {
                self.wake(node);
            }
        }
        self.now = end;
    }

    fn handle(&mut self, event: Event) {
        let (to, incarnation) = match &event {
            Event::Probe { to, .. } => (*to, None),
            Event::Input { to, incarnation, .. } => (*to, Some(*incarnation)),
            Event::Propose { by, incarnation, .. } => (*by, Some(*incarnation)),
            Event::Tick => {
                self.raft_tick();
                return self.after(100, Event::Tick);
            }
        };
        let host = &mut self.nodes[to];
        if host.paused && host.core.is_some() {
            return host.backlog.push(event);
        }
        if incarnation.is_some_and(|incarnation| incarnation != host.incarnation) {
            return;
        }
        match event {
            Event::Probe { from, incarnation, op, to, heartbeat } => {
                self.probed(from, incarnation, op, to, heartbeat)
            }
            Event::Input { to, input, .. } => self.step(to, input),
            Event::Propose { by, op, command, .. } => {
                let result = self.decide(by, &command);
                let delay = if result.is_ok() { COMMIT } else { 500 };
                let incarnation = self.nodes[by].incarnation;
                let input = Input::Proposed { op, result };
                self.after(delay, Event::Input { to: by, incarnation, input });
            }
            Event::Tick => {}
        }
    }

    fn probed(&mut self, from: usize, incarnation: u64, op: OpId, to: usize, heartbeat: Heartbeat) {
        let heartbeat = Heartbeat::decode(&heartbeat.encode()).unwrap();
        let is_alive = self.nodes[to].core.is_some();
        if is_alive {
            let id = self.nodes[from].id.clone();
            self.step(to, Input::ProbeReceived { from: id, heartbeat });
        }
        let input = match &self.nodes[to].core {
            Some(core) => {
                let from = self.nodes[to].id.clone();
                Input::ProbeSucceeded { op, from, heartbeat: core.heartbeat() }
            }
            None if self.nodes[to].refuses => Input::ProbeFailed { op },
            None => return,
        };
        if let Some(delay) = self.network.delay(&mut self.rng, to, from) {
            self.after(delay, Event::Input { to: from, incarnation, input });
        }
    }

    fn now(&self) -> Now {
        Now { mono: Mono(self.now), wall: Wall(0) }
    }

    pub(crate) fn step(&mut self, node: usize, input: Input) {
        let now = self.now();
        let Some(core) = &mut self.nodes[node].core else { return };
        let effects = core.step(now, input);
        core.check_invariants();
        self.nodes[node].deadline = core.deadline().map(|at| at.0);
        self.perform(node, effects);
    }

    fn wake(&mut self, node: usize) {
        let now = self.now();
        let Some(core) = &mut self.nodes[node].core else { return };
        let effects = core.wake(now);
        core.check_invariants();
        self.nodes[node].deadline = core.deadline().map(|at| at.0);
        self.perform(node, effects);
    }

    fn perform(&mut self, by: usize, effects: Vec<Effect>) {
        let incarnation = self.nodes[by].incarnation;
        for effect in effects {
            match effect {
                Effect::Probe { op, peer, heartbeat } => {
                    let to = self.raft.index(&peer);
                    self.probes += 1;
                    if self.log_probes {
                        self.note(&format!("{} probes {}", name(by), name(to)));
                    }
                    if let Some(delay) = self.network.delay(&mut self.rng, by, to) {
                        self.after(
                            delay,
                            Event::Probe { from: by, incarnation, op, to, heartbeat },
                        );
                    }
                }
                Effect::ProbeWitness => {
                    self.deliver(by, Input::WitnessProbed { is_reached: self.witness })
                }
                Effect::WitnessMissing(is_so) => self.note(&format!("witness missing: {is_so}")),
                Effect::Restarting(_) => {}
                Effect::Suspects(peers) => {
                    let peers: BTreeSet<usize> =
                        peers.iter().map(|peer| self.raft.index(peer)).collect();
                    let names: Vec<String> = peers.iter().map(|peer| name(*peer)).collect();
                    self.note(&format!("{} suspects [{}]", name(by), names.join(" ")));
                    self.nodes[by].suspects = peers;
                }
                Effect::Propose { op, command } => {
                    let Command::SetLiveness { node, up, epoch, evidence } = &command else {
                        panic!("{command:?}")
                    };
                    let about = self.raft.index(node);
                    let value = if *up { "up" } else { "down" };
                    let seen = evidence.iter().map(NodeName::as_str).collect::<Vec<_>>().join(" ");
                    let text = format!(
                        "{} proposes {} {value}, change {epoch}, seen by {seen}",
                        name(by),
                        name(about)
                    );
                    self.note(&text);
                    self.proposed.push((self.now, by, about, *up));
                    self.after(1, Event::Propose { by, incarnation, op, command });
                }
            }
        }
    }
}

/// `a` to `z`, then `n26` and so on.
fn name(node: usize) -> String {
    match u8::try_from(node) {
        Ok(n) if n < 26 => char::from(b'a' + n).to_string(),
        _ => format!("n{node}"),
    }
}
