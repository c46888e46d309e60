//! Tests that `SetClockBack` rewrites the stored timestamps.

use crate::fixture::{Harness, START};
use crate::golden::{play, scripts};
use jaco_model::WallMs;
use jaco_model::command::{Command, Reply};
use jaco_state::State;
use serde_json::Value;
use std::collections::BTreeMap;

const HOUR: u64 = 3_600_000;
const YEAR: u64 = 365 * 24 * HOUR;

/// Fields with timestamps from outside the cluster, and the position in a schedule's calendar.
const EXTERNAL: [&str; 7] =
    ["authority", "chosen_at", "done_until", "end", "not_after", "not_before", "start"];

/// Returns every stored timestamp by its path in the snapshot.
fn times(state: &State) -> BTreeMap<String, u64> {
    let mut times = BTreeMap::new();
    for section in state.to_sections() {
        let text = String::from_utf8(section.bytes).expect("sections are text");
        for (number, line) in text.lines().enumerate() {
            let place = format!("{}/{number:05}", section.name);
            let value = serde_json::from_str(line).expect("lines are JSON");
            collect(&place, &value, &mut times);
        }
    }
    times
}

fn collect(place: &str, value: &Value, times: &mut BTreeMap<String, u64>) {
    match value {
        Value::Number(number) => {
            let ms =
                number.as_u64().filter(|ms| (START - 50 * YEAR..START + 50 * YEAR).contains(ms));
            times.extend(ms.map(|ms| (place.to_owned(), ms)));
        }
        Value::Array(values) => {
            for (at, value) in values.iter().enumerate() {
                collect(&format!("{place}/{at}"), value, times);
            }
        }
        Value::Object(fields) => {
            for (key, value) in fields.iter().filter(|(key, _)| !EXTERNAL.contains(&key.as_str())) {
                collect(&format!("{place}/{key}"), value, times);
            }
        }
        Value::Null | Value::Bool(_) | Value::String(_) => {}
    }
}

#[test]
fn all_timestamps_are_rewritten_and_keep_their_order() {
    let to = START - 10 * YEAR;
    let mut count = 0;
    for script in scripts() {
        let mut harness = Harness::default();
        play(&mut harness, &std::fs::read_to_string(&script).unwrap());
        if harness.state.cluster.is_none() {
            continue;
        }
        let mut before = times(&harness.state);
        before.retain(|place, _| !place.ends_with("/cluster_time"));
        let command = Command::SetClockBack { to: WallMs(to) };
        assert_eq!(harness.run(command), Ok(Reply::Done));
        harness.state.check().unwrap();
        assert_eq!(harness.state.cluster_time(), WallMs(to));
        let (from, after) = (START + harness.clock, times(&harness.state));
        let mut moved: Vec<_> = before.iter().map(|(place, old)| (*old, after[place])).collect();
        moved.sort_unstable();
        for (old, new) in &moved {
            let is_right = if *old > from { new - to == old - from } else { *new <= to };
            assert!(is_right, "{}: {old} becomes {new}", script.display());
        }
        for pair in moved.array_windows() {
            let [(old, new), (next_old, next_new)] = pair;
            assert_eq!(old.cmp(next_old), new.cmp(next_new), "{}: {pair:?}", script.display());
        }
        count += moved.len();
    }
    assert!(count > 250, "only {count} times");
}

#[test]
fn times_of_liveness_and_resources_are_rewritten() {
    let mut harness = crate::resources::with_one_of_each();
    crate::feature_level::raise_level(&mut harness, 5);
    // The fourth failure starts a penalty.
    for epoch in [1, 3, 5, 7] {
        play(&mut harness, &format!("down n1 epoch={epoch}\nup n1 epoch={}", epoch + 1));
    }
    let to = WallMs(START - YEAR);
    harness.run(Command::SetClockBack { to }).unwrap();
    let mut ahead = times(&harness.state);
    ahead.retain(|_, time| *time >= START);
    assert!(ahead.is_empty(), "{ahead:?}");
    assert!(harness.state.nodes.values().all(|node| node.steadiness.damped_until(to).is_some()));
}

#[test]
fn deadlines_keep_their_remaining_duration() {
    let mut harness = Harness::initialised();
    let now = harness.state.cluster_time().0;
    let secret_hash = "5".repeat(64);
    let expires_at = WallMs(now + 24 * HOUR);
    let issue = Command::IssueJoinToken { secret_hash: secret_hash.clone(), expires_at };
    harness.run(issue).unwrap();
    let left = expires_at.0 - harness.state.cluster_time().0;
    let to = now - YEAR;
    harness.run(Command::SetClockBack { to: WallMs(to) }).unwrap();
    let token = &harness.state.join_tokens[&secret_hash];
    assert!(token.issued_at <= WallMs(to));
    // The command itself took a second.
    assert_eq!(token.expires_at, WallMs(to + left - 1_000));
}

#[test]
fn a_time_that_is_ahead_sets_nothing_back() {
    let mut harness = Harness::initialised();
    let before = harness.state.cluster_time();
    let ahead = WallMs(before.0 + HOUR);
    harness.run(Command::SetClockBack { to: ahead }).unwrap();
    assert!(harness.state.cluster_time() < ahead);
    assert_eq!(harness.state.audit().last().unwrap().kind.as_str(), "cluster_init");
}
