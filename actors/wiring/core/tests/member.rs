//! Tests of the router on one node, with real cores and a fake disk and engine.

#[path = "member/clocks.rs"]
mod clocks;
#[path = "member/floor.rs"]
mod floor;
#[path = "member/health.rs"]
mod health;
#[path = "member/joiner.rs"]
mod joiner;
#[path = "member/levels.rs"]
mod levels;
#[path = "member/states.rs"]
mod states;

use jaco_fixtures as fixtures;
use jaco_kit_core::{Core, Mono, Now, Wall};
use jaco_liveness_core::{Checkpoint, Heartbeat};
use jaco_model::command::{Command, Envelope, InitCluster, JoinNode};
use jaco_model::entity::{Node, NodeStatus};
use jaco_model::level::{self, FloorWait};
use jaco_model::{ClusterId, ErrorCode, NodeId, NodeName, RequestId, WallMs};
use jaco_raft_core::eraftpb::HardState;
use jaco_raft_core::{
    Committed, Config, DurableLog, Members, Payload, Position, RaftCore, SnapshotMeta,
};
use jaco_runtime_core::{Host, RuntimeCore, Settings};
use jaco_scheduler::Scheduler;
use jaco_state::State;
use jaco_wiring::{
    CallId, ClockSettings, Delivery, EffectRouter, Io, LocalMember, ProposalResult, RouterInit,
    Step, decode_state, encode_state,
};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

const FIRST: Position = Position { index: 1, term: 1 };
const RAFT_ID: u64 = 7;
const MINUTE: u64 = 60_000;
const YEAR: u64 = 365 * 24 * 60 * MINUTE;

/// An in-memory daemon.
struct World {
    now: u64,
    /// Offset of the wall clock in milliseconds.
    wall_offset: u64,
    router: EffectRouter,
    raft: RaftCore,
    scheduler: Scheduler,
    runtime: RuntimeCore,
    steps: VecDeque<Step>,
    /// While off, batches stay in `unwritten`.
    disk_on: bool,
    unwritten: Vec<u64>,
    published: Arc<State>,
    floor_wait: Option<FloorWait>,
    replies: Vec<(CallId, ProposalResult, u64)>,
    /// Nodes that were notified of their removal.
    notified: Vec<NodeId>,
    /// Check invariants after each step. Long tests turn this off for speed.
    checks: bool,
}

impl World {
    fn new() -> World {
        World::of(states::state_at(level::NEWEST))
    }

    /// A daemon that starts from a snapshot of `state`.
    fn of(state: State) -> World {
        let members = Members { voters: vec![RAFT_ID], learners: Vec::new() };
        let image = encode_state(&state, FIRST, &members).expect("it encodes");
        let state = decode_state(FIRST.index, &image).expect("it decodes");
        let durable = DurableLog {
            hard_state: HardState { term: 1, vote: 0, commit: 1 },
            snapshot: SnapshotMeta { at: FIRST, members: members.clone() },
            members: (1, members),
            truncated: FIRST,
            entries: Vec::new(),
        };
        let me = LocalMember { node: node_id(), raft_id: RAFT_ID };
        World {
            now: 0,
            wall_offset: 0,
            published: Arc::new(state.clone()),
            router: EffectRouter::new(Now::default(), me, start(state, FIRST.index)),
            raft: RaftCore::new(Config::new(RAFT_ID, 1), durable).expect("the log is valid"),
            scheduler: Scheduler::new(jaco_scheduler::Settings::default(), 1),
            runtime: RuntimeCore::new(host(), Settings::default(), 1),
            steps: VecDeque::new(),
            disk_on: true,
            unwritten: Vec::new(),
            floor_wait: None,
            replies: Vec::new(),
            notified: Vec::new(),
            checks: true,
        }
    }

    fn now(&self) -> Now {
        Now { mono: Mono(self.now), wall: Wall(1_000_000 + self.now + self.wall_offset) }
    }

    /// Advances time by `ms`, waking each core at its deadline.
    fn run(&mut self, ms: u64) {
        let end = self.now + ms;
        loop {
            let effects = self.raft.wake(self.now());
            self.raft_effects(effects);
            let effects = self.scheduler.wake(self.now());
            self.scheduler_effects(effects);
            let effects = self.runtime.wake(self.now());
            self.runtime_effects(effects);
            if self.router.deadline().is_some_and(|at| at <= self.now().mono) {
                let steps = self.router.wake(self.now());
                self.steps.extend(steps);
            }
            self.drain();
            let deadlines = [
                self.raft.deadline(),
                self.scheduler.deadline(),
                self.runtime.deadline(),
                self.router.deadline(),
            ];
            match deadlines.into_iter().flatten().min() {
                Some(Mono(at)) if at <= end => self.now = at.max(self.now + 1),
                Some(_) | None => break,
            }
        }
        self.now = end;
    }

    /// Completes all pending removal notifications.
    fn confirm_removals(&mut self) {
        for node in std::mem::take(&mut self.notified) {
            let steps = self.router.removal_notified(self.now(), node);
            self.steps.extend(steps);
        }
        self.run(100);
    }

    fn drain(&mut self) {
        while let Some(step) = self.steps.pop_front() {
            match step {
                Step::Deliver(delivery) => self.deliver(*delivery),
                Step::Io(io) => self.io(io),
            }
            if self.checks {
                self.router.check_invariants();
            }
        }
    }

    fn deliver(&mut self, delivery: Delivery) {
        let now = self.now();
        match delivery {
            Delivery::Raft(input) => {
                let effects = self.raft.step(now, input);
                self.raft_effects(effects);
            }
            Delivery::Scheduler(input) => {
                let effects = self.scheduler.step(now, input);
                self.scheduler_effects(effects);
            }
            Delivery::Runtime(input) => {
                let effects = self.runtime.step(now, input);
                self.runtime_effects(effects);
            }
            // These cores are not part of the test.
            Delivery::Liveness(_)
            | Delivery::Membership(_)
            | Delivery::Netmesh(_)
            | Delivery::Firewall(_)
            | Delivery::Dns(_)
            | Delivery::Ingress(_)
            | Delivery::Entry(_)
            | Delivery::Follow(_)
            | Delivery::ImageFollow(_)
            | Delivery::Notify(_)
            | Delivery::Acme(_) => {}
        }
    }

    fn raft_effects(&mut self, effects: Vec<jaco_raft_core::Effect>) {
        for effect in effects {
            let steps = self.router.from_raft(self.now(), effect);
            self.steps.extend(steps);
        }
    }

    fn scheduler_effects(&mut self, effects: Vec<jaco_scheduler::Effect>) {
        for effect in effects {
            let steps = self.router.from_scheduler(self.now(), effect);
            self.steps.extend(steps);
        }
    }

    fn runtime_effects(&mut self, effects: Vec<jaco_runtime_core::Effect>) {
        for effect in effects {
            let steps = self.router.from_runtime(self.now(), effect);
            self.steps.extend(steps);
        }
    }

    fn io(&mut self, io: Io) {
        match io {
            Io::Persist(batch) if self.disk_on => self.written(batch.seq),
            Io::Persist(batch) => self.unwritten.push(batch.seq),
            Io::Publish { state, .. } => self.published = state,
            Io::PublishHealth(status) => self.floor_wait = status.floor_wait,
            Io::Reply { call_id, result: answer, .. } => {
                self.replies.push((call_id, answer, self.published.applied_index));
            }
            // The fake engine never replies, and no test reads the leader or roster.
            Io::Runtime(_) | Io::PublishLeader(_) | Io::Membership(_) => {}
            // There are no peers.
            Io::Send(_) | Io::EncodeSnapshot { .. } => {}
            Io::NotifyRemoved(node) => self.notified.push(node),
            Io::SetKillList(list) if list.is_empty() => {}
            other => panic!("a single member asks for {other:?}"),
        }
    }

    fn written(&mut self, seq: u64) {
        let input = jaco_raft_core::Input::Persisted { seq, result: Ok(()) };
        let effects = self.raft.step(self.now(), input);
        self.raft_effects(effects);
    }

    fn submit(&mut self, call_id: u64, request: u128, command: Command) {
        let envelope = fixtures::envelope(request, 2_000_000, "local", command);
        let steps = self.router.submit(self.now(), CallId(call_id), &envelope);
        self.steps.extend(steps);
        self.drain();
    }
}

/// Returns the initial state of a sole voter.
fn start(state: State, last_index: u64) -> RouterInit {
    let members = Members { voters: vec![RAFT_ID], learners: Vec::new() };
    let clock = ClockSettings::default();
    RouterInit { state, term: 1, members, last_index, is_only_voter: true, session: 99, clock }
}

fn node_id() -> NodeId {
    NodeId::from("n1")
}

fn host() -> Host {
    Host {
        node: node_id(),
        cluster: ClusterId::from("00112233-4455-4677-8899-aabbccddeeff"),
        address: String::new(),
        api_address: String::new(),
        version: level::first_version(level::NEWEST),
        reserved: Default::default(),
        labels: BTreeMap::new(),
    }
}

fn init() -> Envelope {
    let command = Command::InitCluster(Box::new(InitCluster {
        cluster_id: host().cluster,
        name: "test".to_owned(),
        hash_key: "00".repeat(32),
        history_limit: 10,
        trust: None,
        ipam: Some(jaco_model::entity::Ipam::default()),
        node: Node {
            voter: true,
            joined_at: WallMs(1),
            ..Node::new(node_id(), NodeName::from("node-1"), RAFT_ID)
        },
    }));
    fixtures::envelope(1, 1, "bootstrap", command)
}

/// A command that is written to the log but rejected by the state machine.
fn unknown_delete() -> Command {
    Command::Delete { deployment: "nobody".into(), volumes: false, purge: false }
}

#[test]
fn a_sole_member_leads_at_once_and_answers_after_it_shows_the_state() {
    let mut world = World::new();
    world.run(50);
    world.submit(1, 11, unknown_delete());
    let [(call_id, answer, published)] = &world.replies[..] else { panic!("{:?}", world.replies) };
    assert_eq!(*call_id, CallId(1));
    let fault = answer.as_ref().unwrap_err();
    assert_eq!(fault.code, ErrorCode::DeploymentNotFound);
    assert_eq!(*published, world.router.state().applied_index, "shown before it was answered");
}

#[test]
fn nothing_is_answered_before_it_is_durable() {
    let mut world = World::new();
    world.run(50);
    world.disk_on = false;
    world.submit(1, 11, unknown_delete());
    world.submit(2, 12, unknown_delete());
    assert!(world.replies.is_empty());
    world.disk_on = true;
    for seq in std::mem::take(&mut world.unwritten) {
        world.written(seq);
        world.drain();
    }
    let tickets: Vec<u64> = world.replies.iter().map(|(call_id, ..)| call_id.0).collect();
    assert_eq!(tickets, [1, 2]);
}

#[test]
fn a_retry_with_the_same_id_gets_the_same_answer() {
    let mut world = World::new();
    world.run(50);
    world.submit(1, 11, unknown_delete());
    world.submit(2, 11, unknown_delete());
    world.submit(
        3,
        11,
        Command::Delete { deployment: "other".into(), volumes: true, purge: false },
    );
    let codes: Vec<_> =
        world.replies.iter().map(|(_, a, _)| a.as_ref().unwrap_err().code).collect();
    assert_eq!(
        codes,
        [
            ErrorCode::DeploymentNotFound,
            ErrorCode::DeploymentNotFound,
            ErrorCode::RequestIdConflict
        ]
    );
}

#[test]
fn a_member_with_nothing_to_do_writes_nothing() {
    let mut world = World::new();
    world.run(1_000);
    let before = world.router.state().applied_index;
    world.run(120_000);
    assert_eq!(world.router.state().applied_index, before);
}

/// Counts the steps that publish the state.
fn published(steps: &[Step]) -> usize {
    let shows = |step: &&Step| {
        matches!(step, Step::Io(Io::Publish { .. }))
            || matches!(step, Step::Deliver(to) if matches!(**to,
                Delivery::Scheduler(jaco_scheduler::Input::StateChanged { .. })
                | Delivery::Runtime(_)))
    };
    steps.iter().filter(shows).count()
}

#[test]
fn a_restarted_member_shows_nothing_older_than_what_it_had_acknowledged() {
    let state = states::state_at(level::NEWEST);
    let me = LocalMember { node: node_id(), raft_id: RAFT_ID };
    let mut router = EffectRouter::new(Now::default(), me, start(state, 5));
    assert_eq!(published(&router.publish_all()), 0);
    let mut entry = |index| {
        let envelope = Envelope { request_id: RequestId(u128::from(index)), ..init() };
        let committed = Committed {
            index,
            term: 2,
            op: None,
            payload: Payload::Command(jaco_wiring::encode(&envelope, 1).unwrap()),
        };
        published(&router.from_raft(Now::default(), jaco_raft_core::Effect::Apply(vec![committed])))
    };
    assert_eq!(entry(3), 0, "replayed");
    assert_eq!(entry(5), 3, "to watchers, the scheduler and the runtime");
}

#[test]
fn a_node_that_joined_and_never_came_is_removed() {
    let mut world = World::new();
    world.run(50);
    let hash = "5".repeat(64);
    let expires_at = WallMs(3_000_000);
    world.submit(1, 11, Command::IssueJoinToken { secret_hash: hash.clone(), expires_at });
    let Command::InitCluster(first) = init().command else { panic!("a cluster") };
    let id = NodeId::from("n2");
    let name = NodeName::from("node-2");
    let node = Node { id: id.clone(), name, raft_id: 8, ..first.node };
    let join = JoinNode { secret_hash: hash, key_digest: "6".repeat(64), node };
    world.submit(2, 12, Command::JoinNode(Box::new(join)));
    let has = |world: &World| world.router.state().nodes.contains_key(&id);
    assert!(has(&world));
    world.run(14 * MINUTE);
    world.submit(3, 13, unknown_delete());
    world.run(100);
    assert!(has(&world), "a joiner may still come");
    world.run(2 * MINUTE);
    world.submit(4, 14, unknown_delete());
    world.run(10_000);
    assert_eq!(world.notified, std::slice::from_ref(&id), "it is notified once");
    assert!(has(&world), "it was removed before it was notified");
    world.confirm_removals();
    assert!(!has(&world), "the abandoned node was not removed");
    assert!(world.router.state().tombstones.contains_key(&8));
}

#[test]
fn a_voter_among_others_shows_nothing_by_its_own_log_alone() {
    let mut state = State::default();
    jaco_state::apply(&mut state, FIRST.index, &init()).result.unwrap();
    let me = LocalMember { node: node_id(), raft_id: RAFT_ID };
    // The snapshot predates the other voters.
    let among_others = RouterInit { is_only_voter: false, ..start(state, 3) };
    let mut router = EffectRouter::new(Now::default(), me, among_others);
    let committed = Committed {
        index: 3,
        term: 2,
        op: None,
        payload: Payload::Command(jaco_wiring::encode(&init(), 1).unwrap()),
    };
    let steps = router.from_raft(Now::default(), jaco_raft_core::Effect::Apply(vec![committed]));
    assert_eq!(published(&steps), 0, "others may have acknowledged more");
    assert!(!router.has_caught_up());
}

#[test]
fn a_state_that_most_members_do_not_have_stops_serving() {
    let mut world = World::new();
    world.run(50);
    let hash = "5".repeat(64);
    for n in 2..=3_u64 {
        let secret_hash = format!("{n}{}", &hash[1..]);
        let expires_at = WallMs(3_000_000);
        let token = Command::IssueJoinToken { secret_hash: secret_hash.clone(), expires_at };
        world.submit(n * 10, u128::from(n) * 10, token);
        let Command::InitCluster(first) = init().command else { panic!("a cluster") };
        let id = format!("n{n}");
        let name = format!("node-{n}");
        let node = Node {
            id: NodeId::new(id),
            name: NodeName::new(name),
            raft_id: 100 + n,
            voter: false,
            ..first.node
        };
        let join = JoinNode { secret_hash, key_digest: "6".repeat(64), node };
        world.submit(n * 10 + 1, u128::from(n) * 10 + 1, Command::JoinNode(Box::new(join)));
    }
    let checkpoint = |world: &World| {
        world.router.complete_heartbeat(world.now(), Heartbeat::default()).checkpoint
    };
    assert_eq!(checkpoint(&world), None, "nothing to compare yet");
    let before = world.router.state().applied_index;
    world.checks = false;
    for n in 0..=1_024 - before {
        world.submit(1_000 + n, u128::from(1_000 + n), unknown_delete());
    }
    let mine = checkpoint(&world).expect("the log is long enough");
    assert_eq!(mine.index, 1_024);
    // Returns whether this member is in the minority, if a divergence is reported.
    let mut receive = |from: &str, hash: &str, index| {
        let checkpoint = Some(Checkpoint { index, hash: hash.to_owned() });
        let heartbeat = Heartbeat { checkpoint, ..Heartbeat::default() };
        match &world.router.heartbeat_received(world.now(), &NodeId::from(from), &heartbeat)[..] {
            [] => None,
            [Step::Io(Io::Diverged { index: 1_024, is_minority, .. })] => Some(*is_minority),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(receive("n2", &mine.hash, 1_024), None);
    assert_eq!(receive("n2", "other", 2_048), None, "another index");
    assert_eq!(receive("n2", "other", 1_024), Some(false), "one against one");
    assert_eq!(receive("n2", "other", 1_024), None, "reported once");
    assert_eq!(receive("n3", "a third one", 1_024), None);
    assert_eq!(receive("n3", "other", 1_024), Some(true), "two of three");
}

#[test]
fn the_runtime_of_a_removed_node_gets_no_instance_from_later_entries() {
    let mut world = World::new();
    world.run(50);
    let node = node_id();
    let facts = Box::new(fixtures::node("n1", "node-1", RAFT_ID).facts);
    let status = NodeStatus::Ready;
    world.submit(1, 11, Command::ReportNode { node, status, facts });
    let spec = fixtures::deployment("shop", &[fixtures::service("web", &[])]);
    world.submit(2, 12, fixtures::apply(spec));
    world.run(200);
    let instances = |steps: Vec<Step>| {
        steps.into_iter().find_map(|step| match step {
            Step::Deliver(delivery) => match *delivery {
                Delivery::Runtime(jaco_runtime_core::Input::StateChanged(state)) => {
                    Some(state.instances.len())
                }
                _ => None,
            },
            Step::Io(_) => None,
        })
    };
    assert_eq!(instances(world.router.publish_all()), Some(1));
    assert_eq!(instances(vec![world.router.stop_all_instances()]), Some(0));
    assert_eq!(instances(world.router.publish_all()), Some(0));
}
