//! Tests that events survive a snapshot, stay out of the state hash and hold only plain text.

use crate::feature_level::raise_level;
use crate::fixture::{Harness, add, apply_command, node, schedule, service};
use jaco_model::command::{Command, Step};
use jaco_model::entity::{NodeFacts, NodeStatus};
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
