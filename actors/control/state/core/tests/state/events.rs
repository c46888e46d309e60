//! Tests that events survive a snapshot, stay out of the state hash and hold only plain text.

use crate::feature_level::raise_level;
use crate::fixture::{Harness, add, apply_command, node, place, report, schedule, service};
use jaco_model::command::{Command, Step};
use jaco_model::entity::{InstanceState, NodeFacts, NodeStatus};
use jaco_model::exit::unclean_stop;
use jaco_model::{ErrorCode, Fault, level};
use jaco_state::State;

fn with_shop(level: u32) -> Harness {
    let mut harness = Harness::initialised();
    raise_level(&mut harness, level);
    harness.run(apply_command("shop", vec![service("web", 1)])).expect("the spec is valid");
    harness
}

#[test]
fn older_members_get_no_events() {
    assert!(with_shop(5).state.events.is_empty());
}

#[test]
fn events_are_in_the_snapshot_but_not_in_the_hash() {
    let state = with_shop(level::EVENTS).state;
    let mut sections = state.to_sections();
    assert!(!state.events.is_empty());
    assert_eq!(State::from_sections(&sections).unwrap().events, state.events);
    sections.retain(|section| section.name != "events");
    assert_eq!(State::from_sections(&sections).unwrap().hash(), state.hash());
}

#[test]
fn a_message_is_one_short_line() {
    let mut harness = with_shop(level::EVENTS);
    let fault = Fault::new(ErrorCode::Unhealthy, format!("\u{1b}[2J\n{}", "ü".repeat(999)));
    let explain = Step::Explain { replica: "shop-web-0".into(), waiting: Some(fault) };
    harness.run(schedule(vec![add("shop", "web", 0), explain])).unwrap();
    let message = &harness.state.events.get_max().unwrap().1.message;
    assert!(message.starts_with("waiting:  [2J ü") && message.ends_with("ü…"), "{message}");
    assert!(message.len() < 310, "{message}");
}

#[test]
fn an_unclean_stop_is_an_event_and_no_failure_of_the_instance() {
    let mut harness = with_shop(level::UNCLEAN_STOPS);
    harness.run(schedule(vec![add("shop", "web", 0), place("shop-web-0", 1, "n1", 1)])).unwrap();
    let mut stopped = report("n1", &[("shop-web-0.g1", InstanceState::Stopped)], 0);
    let Command::Report { instances, .. } = &mut stopped else { panic!("not a report") };
    instances[0].fault = Some(unclean_stop(Fault::new(ErrorCode::HookFailed, "it hung")));
    harness.run(stopped).unwrap();

    let messages =
        Vec::from_iter(harness.state.events.values().map(|event| event.message.as_str()));
    assert!(messages.ends_with(&["unclean stop: it hung", "stopped"]), "{messages:?}");
    let ended = &harness.state.replicas.values().next().unwrap().past[0].status;
    assert_eq!(ended.fault, None);
    assert!(ended.history.iter().all(|step| step.fault.is_none()), "{ended:?}");
}

#[test]
fn a_condition_of_a_node_has_one_event_at_its_start_and_one_at_its_end() {
    let mut harness = with_shop(level::EVENTS);
    let known = harness.state.events.len();
    for conditions in [&["disk_pressure"][..], &["disk_pressure"], &[]] {
        let conditions = conditions.iter().map(|condition| (*condition).to_owned()).collect();
        let facts = Box::new(NodeFacts { conditions, ..node("n1", "alpha").facts });
        let status = NodeStatus::Ready;
        harness.run(Command::ReportNode { node: "n1".into(), status, facts }).unwrap();
    }
    let messages = harness.state.events.values().skip(known).map(|event| event.message.as_str());
    assert_eq!(
        Vec::from_iter(messages),
        ["reports disk_pressure", "no longer reports disk_pressure"]
    );
}
