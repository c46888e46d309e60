//! Tests of the time that tells a deployment from a deleted one of the same name.

use crate::feature_level::raise_level;
use crate::fixture::{self, Harness};
use jaco_model::command::{Command, Step};
use jaco_model::{WallMs, level};

/// Applies more revisions than the history keeps. Returns the first time after the first and the last.
fn apply_many(harness: &mut Harness) -> (WallMs, WallMs) {
    let mut times = Vec::new();
    for replicas in 1..=12 {
        let command = fixture::apply_command("shop", vec![fixture::service("web", replicas)]);
        harness.run(command).expect("the spec is valid");
        times.extend(harness.state.first_applied_at(&"shop".into()));
    }
    (times[0], times[11])
}

#[test]
fn the_first_apply_outlasts_the_history_but_not_a_deletion() {
    let mut harness = Harness::initialised();
    let (first, oldest_kept) = apply_many(&mut harness);
    assert!(oldest_kept > first);
    assert_eq!(harness.state.deployments["shop"].first_applied_at, None);

    raise_level(&mut harness, level::FLOOR);
    assert_eq!(apply_many(&mut harness), (oldest_kept, oldest_kept));
    let last = harness.state.current(&"shop".into()).unwrap().applied_at;

    harness
        .run(Command::Delete { deployment: "shop".into(), volumes: false, purge: false })
        .unwrap();
    harness.run(fixture::schedule(vec![Step::Purge { deployment: "shop".into() }])).unwrap();
    assert_eq!(harness.state.first_applied_at(&"shop".into()), None);
    assert!(apply_many(&mut harness).1 > last);
}
