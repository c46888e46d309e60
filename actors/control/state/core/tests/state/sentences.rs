//! The guard that the state hash has no sentence which the state machine composes.
//!
//! The harness runs it after every command from level 10, so it also covers the records of later tests.

use crate::feature_level::at_level;
use crate::fixture::{apply_command, rollback, service};
use crate::hashing::{hash_after, with_errors};
use jaco_fixtures::follow;
use jaco_model::command::{Command, FollowChange, FollowFinding, FollowNews, FollowReport};
use jaco_model::entity::{GroupKey, Slot};
use jaco_model::level;
use jaco_state::{Section, State};
use serde_json::Value;
use std::collections::BTreeSet;

const ADVICE: &str = "a new wording of these would fence members: store typed values or a fault, \
    and word them where they are read";

/// Rewords each stored sentence that is neither in `before` nor in `command`, and expects the same
/// hash.
pub(crate) fn check_unhashed(before: &State, command: &Command, after: &State) {
    let earlier = String::from_iter(without_events(before).iter().map(text_of));
    let earlier_lines = BTreeSet::from_iter(earlier.lines());
    let given = serde_json::to_string(command).expect("a command is JSON");
    let mut sections = without_events(after);
    let mut composed = BTreeSet::new();
    for line in sections.iter().flat_map(|section| text_of(section).lines()) {
        if !earlier_lines.contains(line) {
            let entity: Value = serde_json::from_str(line).expect("an entity is JSON");
            collect_sentences(&entity, &mut composed);
        }
    }
    composed.retain(|text| !earlier.contains(text.as_str()) && !given.contains(text.as_str()));
    if composed.is_empty() {
        return;
    }
    for section in &mut sections {
        for sentence in &composed {
            section.bytes = text_of(section).replace(sentence.as_str(), r#""alas""#).into_bytes();
        }
    }
    let reworded = State::from_sections(&sections).expect("the snapshot is valid");
    assert_eq!(reworded.hash(), after.hash(), "{ADVICE}: {composed:?}");
}

/// Returns the sections but for the events, which are many and have no part in the hash.
fn without_events(state: &State) -> Vec<Section> {
    let mut state = state.clone();
    state.events.clear();
    state.to_sections()
}

fn text_of(section: &Section) -> &str {
    str::from_utf8(&section.bytes).expect("sections are text")
}

/// Adds the JSON of each string that has two words in a row. A list of names has commas between them.
fn collect_sentences(value: &Value, sentences: &mut BTreeSet<String>) {
    match value {
        Value::String(text) => {
            let is_word = |word: &str| word.bytes().all(|byte| byte.is_ascii_alphabetic());
            let words = Vec::from_iter(text.split_whitespace());
            if words.array_windows().any(|[first, second]| is_word(first) && is_word(second)) {
                sentences.insert(value.to_string());
            }
        }
        Value::Array(items) => items.iter().for_each(|item| collect_sentences(item, sentences)),
        Value::Object(map) => map.values().for_each(|item| collect_sentences(item, sentences)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Returns a state at `level` in which the state machine has described revisions, the hold and the
/// pause of a follow, and its failure to start a backup.
pub(crate) fn with_descriptions(level: u32) -> State {
    let mut harness = at_level(level);
    for command in [
        apply_command("shop", vec![service("web", 1), service("old", 1)]),
        follow::add("shop", follow::settings("shop")),
        apply_command("shop", vec![service("web", 2), service("new", 1)]),
        rollback(None, None),
        follow::change("shop", FollowChange::Pause),
        follow::change("shop", FollowChange::Resume),
    ] {
        harness.run(command).expect("the command is accepted");
    }
    let basis = harness.state.follow_basis(&"shop".into(), harness.state.cluster_time());
    let group = GroupKey { deployment: "shop".into(), service: "web".into(), slot: Slot::Index(0) };
    let finding = FollowFinding::NeedsBackups(vec![group]);
    let report = FollowReport {
        deployment: "shop".into(),
        basis: basis.expect("the follow may act"),
        news: FollowNews::Checked { commit: "c1".to_owned(), finding },
    };
    harness.run(Command::ReportFollow { report: Box::new(report) }).expect("the check is valid");
    harness.state
}

#[test]
fn the_words_of_a_stored_fault_are_not_hashed() {
    let reword = (r#""message":""#, r#""message":"alas, "#);
    let state = with_descriptions(level::NEWEST);
    assert_eq!(hash_after(&state, "follows", reword), state.hash());
    let state = with_errors(level::NEWEST);
    for section in ["revisions", "replicas", "instances", "rollouts", "requests"] {
        assert_eq!(hash_after(&state, section, reword), state.hash(), "{section}");
    }
}

#[test]
fn the_changes_of_a_revision_are_hashed() {
    let state = with_descriptions(level::NEWEST);
    let other_change = (r#"{"added":["new"]}"#, r#"{"replaced":["new"]}"#);
    assert_ne!(hash_after(&state, "revisions", other_change), state.hash());
}
