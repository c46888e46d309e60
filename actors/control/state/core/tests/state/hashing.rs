//! Tests of the inputs that do and do not affect the state hash and the spec hash.

use crate::feature_level::raise_level;
use crate::fixture::{self, Harness, START};
use crate::script::{Line, command};
use jaco_model::command::Command;
use jaco_model::entity::InstanceState::{Pulling, Running};
use jaco_model::spec::{BackupSpec, Capture, NetworkSpec, PortMode, PortSpec, ServiceSpec};
use jaco_model::{DeploymentName, ErrorCode, Fault, ServiceName, level};
use jaco_state::State;

/// Returns a state with two replicas on one node.
fn placed() -> Harness {
    let mut harness = Harness::initialised();
    harness
        .run(fixture::apply_command("shop", vec![fixture::service("web", 2)]))
        .expect("the command is accepted");
    let steps = vec![
        fixture::add("shop", "web", 0),
        fixture::add("shop", "web", 1),
        fixture::place("shop-web-0", 1, "n1", 1),
        fixture::place("shop-web-1", 1, "n1", 1),
    ];
    harness.run(fixture::schedule(steps)).expect("the command is accepted");
    harness
}

/// Applies commands with the same timestamp, so that only their order can matter.
fn at_once(harness: &Harness, commands: &[Command]) -> State {
    let mut state = harness.state.clone();
    for command in commands {
        let index = state.applied_index + 1;
        let envelope = fixture::envelope(index, 60_000, command.clone());
        jaco_state::apply(&mut state, index, &envelope).result.expect("the command is accepted");
        state.check().expect("invariants hold");
    }
    state
}

#[test]
fn the_order_of_independent_changes_leaves_no_trace() {
    let harness = placed();
    let first = fixture::report("n1", &[("shop-web-0.g1", Running)], 50_000);
    let second = fixture::report("n1", &[("shop-web-1.g1", Pulling)], 50_000);
    let one_way = at_once(&harness, &[first.clone(), second.clone()]);
    let other_way = at_once(&harness, &[second, first]);
    assert_eq!(one_way, other_way);
    assert_eq!(one_way.hash(), other_way.hash());
}

#[test]
fn a_change_that_is_undone_leaves_no_trace() {
    use jaco_model::command::Step;
    let explain = |waiting| {
        let replica = jaco_model::ReplicaId::from("shop-web-0");
        fixture::schedule(vec![Step::Explain { replica, waiting }])
    };
    let why = Fault::new(ErrorCode::Unschedulable, "no room");
    let harness = placed();
    let undone = at_once(&harness, &[explain(Some(why.clone())), explain(None)]);
    let never = at_once(&harness, &[explain(None), explain(None)]);
    let waiting = at_once(&harness, &[explain(None), explain(Some(why))]);
    assert_eq!(undone.hash(), never.hash());
    assert_ne!(undone.hash(), waiting.hash());
}

#[test]
fn every_index_has_a_hash_of_its_own() {
    let harness = placed();
    let again = fixture::report("n1", &[], 50_000);
    let once = at_once(&harness, std::slice::from_ref(&again));
    let twice = at_once(&harness, &[again.clone(), again]);
    assert_ne!(once.hash(), twice.hash());
    assert_ne!(State::default().hash(), once.hash());
}

/// Returns a state at `level` in which every type that can hold an error has one. Some of them date
/// from before the raise.
pub(crate) fn with_errors(level: u32) -> State {
    harness_with_errors(level).state
}

pub(crate) fn harness_with_errors(level: u32) -> Harness {
    let mut harness = crate::snapshot::harness_after(usize::MAX, true);
    raise_level(&mut harness, level);
    let script = "report n1 blog-web-0.g1=failed
        report n1 blog-web-0.g1=stopped
        step place blog-web-0 2 n1 1
        report n1 blog-web-0.g2=failed
        step explain shop-web-0 no-room
        step rollout blog web 1 paused from=1 code=unhealthy
        scale shop nothing=1";
    for line in script.lines().map(|line| Line::new(line.trim())) {
        let mut command = command(&harness, &line);
        if let Command::Report { instances, .. } = &mut command {
            instances[0].fault = Some(Fault::new(ErrorCode::Internal, "it crashed"));
        }
        harness.apply(command);
    }
    harness
}

/// Returns the hash after `from` is replaced by `to` in one section of the state's snapshot.
pub(crate) fn hash_after(state: &State, section: &str, (from, to): (&str, &str)) -> [u8; 32] {
    let mut sections = state.to_sections();
    let section = sections
        .iter_mut()
        .find(|candidate| candidate.name == section)
        .expect("the section exists");
    let text = std::str::from_utf8(&section.bytes).expect("sections are text");
    assert!(text.contains(from), "{} has no {from}", section.name);
    section.bytes = text.replace(from, to).into_bytes();
    State::from_sections(&sections).expect("the snapshot is valid").hash()
}

#[test]
fn the_details_of_a_refusal_by_the_state_machine_are_not_hashed() {
    let state = with_errors(level::NEWEST);
    let add_user = (r#""details":{"#, r#""details":{"by":"web","#);
    assert_eq!(hash_after(&state, "requests", add_user), state.hash());
}

/// Returns the spec hash of `web` after `change`, with a key that repeats `digit`.
fn spec_hash(digit: char, change: impl Fn(&mut ServiceSpec)) -> String {
    let mut service = fixture::service("web", 1);
    change(&mut service);
    let mut init = fixture::init(10);
    if let Command::InitCluster(init) = &mut init {
        init.hash_key = digit.to_string().repeat(64);
    }
    let mut state = State::default();
    for (index, command) in [(1, init), (2, fixture::apply_command("shop", vec![service]))] {
        let envelope = fixture::envelope(index, 0, command);
        jaco_state::apply(&mut state, index, &envelope).result.expect("the command is accepted");
    }
    let (deployment, service) = (DeploymentName::from("shop"), ServiceName::from("web"));
    jaco_state::target_hash(&state, &deployment, &service)
        .expect("the service has a hash")
        .to_owned()
}

fn port(mode: PortMode) -> PortSpec {
    PortSpec { mode, ..jaco_fixtures::port(80, Some(8080)) }
}

#[test]
fn only_container_settings_change_the_spec_hash() {
    let plain = spec_hash('a', |_| {});
    assert_eq!(plain.len(), 64);
    let same: [fn(&mut ServiceSpec); 5] = [
        |web| web.mode = jaco_model::spec::ServiceMode::Replicated { replicas: 7 },
        |web| web.update.parallelism = 4,
        |web| web.placement.max_per_node = Some(1),
        |web| web.ports.push(PortSpec { published: None, ..port(PortMode::Host) }),
        |web| web.ports.push(port(PortMode::Ingress)),
    ];
    for (i, change) in same.iter().enumerate() {
        assert_eq!(spec_hash('a', change), plain, "harmless change {i}");
    }
    let other: [fn(&mut ServiceSpec); 4] = [
        |web| web.container.image = "web:2".to_owned(),
        |web| web.container.init = Some(true),
        |web| web.ports.push(port(PortMode::Host)),
        |web| web.probe = Some(jaco_model::spec::ProbeSpec { readiness: None, liveness: None }),
    ];
    for (i, change) in other.iter().enumerate() {
        assert_ne!(spec_hash('a', change), plain, "replacing change {i}");
    }
    assert_ne!(spec_hash('b', |_| {}), plain, "the key is part of it");
}

#[test]
fn the_settings_of_backups_do_not_change_the_spec_hash() {
    let request = fixture::apply_request("shop", vec![fixture::service("web", 1)]);
    let (plain, image) = (&request.spec.services["web"], &request.images["web"]);
    let backup = BackupSpec {
        to: "offsite".to_owned(),
        schedule: "@daily".to_owned(),
        timezone: "UTC".to_owned(),
        keep: Default::default(),
        dump: None,
        files: true,
        before: Some(vec!["sync".to_owned()]),
        after: None,
        exclude: Vec::new(),
        timeout: Capture::MAX_STOP,
        every: None,
    };
    let (capture, backup) = (Some(Capture::Live), Some(Box::new(backup)));
    let backed_up = ServiceSpec { capture, backup, ..plain.clone() };
    let hash = |service| jaco_state::spec_hash("aa", &request.spec, service, image);
    assert_eq!(hash(&backed_up), hash(plain));
}

#[test]
fn a_network_definition_affects_only_the_hash_of_attached_services() {
    let mut harness = Harness::initialised();
    let mut request = fixture::apply_request("shop", vec![fixture::service("web", 1)]);
    request.spec.networks.insert("other".to_owned(), NetworkSpec::default());
    let mut internal = |network: &str| {
        let mut request = request.clone();
        request.spec.networks.entry(network.to_owned()).or_default().internal = true;
        harness.run(Command::Apply(Box::new(request))).unwrap();
        let record = harness.state.current(&DeploymentName::from("shop")).unwrap();
        record.hashes[&ServiceName::from("web")].clone()
    };
    assert_ne!(internal("_default"), internal("other"));
    assert_eq!(internal("other"), internal("third"));
    assert!(harness.state.cluster.as_ref().unwrap().cluster_time.0 > START);
}
