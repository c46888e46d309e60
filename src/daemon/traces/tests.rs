//! Tests which trace an operation of the engine joins. The lab test checks the whole chain.

use super::ChangeTraces;
use jaco_fixtures::{self as fixtures, START};
use jaco_kit_core::{Mono, OpId};
use jaco_model::command::{Command, Envelope, NewRun, RestartTarget, RunChange, RunStep, Step};
use jaco_model::entity::{Rollout, RolloutState, Slot};
use jaco_model::name::instance_id;
use jaco_model::spec::RunOptions;
use jaco_model::{Generation, Millis, Revision, TraceContext, WallMs, level};
use jaco_runtime_core::{Effect, Input};
use jaco_state::State;
use jaco_traces::Tracer;
use jaco_wiring::AppliedEntry;

const MINUTE: u64 = 60_000;

/// A node on which the trace 1 has applied `shop`.
struct Member {
    traces: ChangeTraces,
    state: State,
    now: Mono,
}

impl Member {
    fn new() -> Member {
        let traces = ChangeTraces::new(&Tracer::new(1.0, 7), &"n1".into());
        let mut member = Member { traces, state: State::default(), now: Mono(0) };
        let mut node = fixtures::node("n1", "node-1", 1);
        node.facts.version = level::first_version(level::NEWEST);
        member.apply(fixtures::init("c1", node, None), None);
        member.apply(Command::raise_level(level::NEWEST), None);
        member.apply(shop(), Some(1));
        member
    }

    fn apply(&mut self, command: Command, trace: Option<u8>) {
        let index = self.state.applied_index + 1;
        let trace =
            trace.map(|id| TraceContext { trace_id: [id; 16], span_id: [1; 8], is_sampled: true });
        let envelope =
            Envelope { trace, ..fixtures::envelope(index.into(), START, "local", command) };
        let result = jaco_state::apply(&mut self.state, index, &envelope).result;
        assert!(result.is_ok(), "{result:?}");
        let entry = AppliedEntry { index, envelope, result, proposed_here: Some(Millis(1)) };
        self.traces.applied(self.now, &entry, &self.state);
    }

    fn begin_rollout(&mut self) {
        let rollout = Rollout {
            deployment: "shop".into(),
            service: "web".into(),
            from: None,
            to: Revision(1),
            state: RolloutState::InProgress,
            is_rollback: false,
            total: 2,
            done: 0,
            failures: 0,
            started_at: WallMs(START),
            reason: None,
        };
        self.apply(fixtures::schedule(vec![Step::SetRollout { rollout }]), None);
    }

    /// Places a new replica, and returns the pull of its image.
    fn place(&mut self, index: u32) -> Effect {
        let replica = format!("shop-web-{index}");
        let place = fixtures::place(&replica, 1, "n1", 1);
        let steps = vec![fixtures::add_replica("shop", "web", index), place];
        self.apply(fixtures::schedule(steps), None);
        self.pull(&replica)
    }

    fn pull(&self, replica: &str) -> Effect {
        let instance = instance_id(&replica.into(), Generation(1));
        let image = self.state.instances[&instance].image.clone();
        let policy = fixtures::service("web", &[]).container.pull_policy;
        Effect::Pull { op: OpId(1), instance, image, policy, platform: None }
    }

    fn trace_of(&self, effect: &Effect) -> Option<u8> {
        let (span, _) = self.traces.operations.start_span(self.now, effect)?;
        Some(span.context().trace_id[0])
    }

    fn trace_of_new(&mut self, index: u32) -> Option<u8> {
        let pull = self.place(index);
        self.trace_of(&pull)
    }
}

fn shop() -> Command {
    fixtures::apply(fixtures::deployment("shop", &[fixtures::service("web", &[])]))
}

fn scale(replicas: u32) -> Command {
    Command::Scale { deployment: "shop".into(), services: [("web".into(), replicas)].into() }
}

#[test]
fn a_decision_follows_the_last_change_that_had_an_effect() {
    let mut member = Member::new();
    member.apply(shop(), Some(2));
    assert_eq!(member.trace_of_new(0), Some(1));
    member.apply(scale(2), Some(3));
    assert_eq!(member.trace_of_new(1), Some(3));
    member.apply(scale(3), None);
    assert_eq!(member.trace_of_new(2), None);
}

#[test]
fn a_trace_ends_after_a_quiet_minute() {
    let mut member = Member::new();
    let pull = member.place(0);
    member.now = Mono(2 * MINUTE);
    assert_eq!((member.trace_of_new(1), member.trace_of(&pull)), (None, Some(1)));
    member.now = Mono(15 * MINUTE);
    assert_eq!(member.trace_of(&pull), None);
}

#[test]
fn a_rollout_keeps_its_trace_for_an_hour() {
    let mut member = Member::new();
    member.begin_rollout();
    member.now = Mono(59 * MINUTE);
    assert_eq!(member.trace_of_new(0), Some(1));
    member.now = Mono(60 * MINUTE);
    assert_eq!(member.trace_of_new(1), None);
}

#[test]
fn a_run_and_a_restart_in_place_leave_a_rollout_in_its_trace() {
    let mut member = Member::new();
    member.begin_rollout();
    let first = member.place(0);
    let target = RestartTarget::Replica { replica: "shop-web-0".into() };
    member.apply(Command::Restart { target, in_place: true }, Some(2));
    assert_eq!((member.trace_of_new(1), member.trace_of(&first)), (Some(1), Some(2)));

    let change = Box::new(RunChange::Start(NewRun {
        deployment: "shop".into(),
        service: "web".into(),
        revision: Revision(1),
        image: None,
        options: RunOptions::default(),
        node: None,
        active_deadline: None,
    }));
    member.apply(Command::ChangeRuns { change }, Some(3));
    let run = "shop-web.run1";
    let change = RunStep::Place { run: run.into(), node: "n1".into(), slot: Slot::Index(0) };
    member.apply(fixtures::schedule(vec![Step::Run { change }]), None);
    assert_eq!((member.trace_of_new(2), member.trace_of(&member.pull(run))), (Some(1), Some(3)));
}

#[test]
fn the_log_gets_the_trace_of_a_change_once() {
    let Member { mut traces, state, .. } = Member::new();
    let expected = (state.applied_index, u128::from_be_bytes([1; 16]));
    assert_eq!(traces.state_published(&state), [expected]);
    assert_eq!(traces.state_published(&state), []);
}

#[test]
fn a_container_is_known_from_its_creation() {
    let mut member = Member::new();
    let pull = member.place(0);
    let op = OpId(2);
    let container = "0f3a".to_owned();
    let start = Effect::Start {
        op,
        container: container.clone(),
        files: Vec::new(),
        directories: Vec::new(),
    };
    assert_eq!(member.trace_of(&start), None);
    let observer = member.traces.operations.start(member.now, &pull).unwrap();
    observer(&Input::Created { op, result: Ok((container.clone(), Vec::new())) });
    assert_eq!(member.trace_of(&start), Some(1));
    assert_eq!(member.trace_of(&Effect::Inspect { op, container }), None);
}
