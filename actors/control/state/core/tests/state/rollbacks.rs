//! Rollbacks after failures: the target that is advised, and containers with their `start_limit`.

use crate::feature_level::at_level;
use crate::fixture::{self, Harness, START};
use jaco_model::command::{Command, InstanceReport, Step};
use jaco_model::entity::{InstanceState, Rollout, RolloutState};
use jaco_model::{ErrorCode, Fault, Millis, Revision, WallMs, level};

fn timeout() -> Fault {
    Fault::new(ErrorCode::StartTimeout, "timeout")
}

/// Applies `web` with a start limit, which is no part of its spec hash.
fn apply(harness: &mut Harness, limit_seconds: u64) {
    let mut web = fixture::service("web", 1);
    web.start_limit = Millis::secs(limit_seconds);
    harness.run(fixture::apply_command("shop", vec![web])).expect("the spec is valid");
}

/// Returns a deployment whose revision 1 has worked, and whose revisions 2 and 3 have failed.
fn after_two_failures() -> Harness {
    let mut harness = at_level(level::NEWEST);
    apply(&mut harness, 300);
    for revision in [2, 3] {
        apply(&mut harness, revision);
        let rollout = Rollout {
            to: Revision(revision),
            state: RolloutState::Paused,
            reason: Some(timeout()),
            ..jaco_fixtures::rollout()
        };
        let pause = fixture::schedule(vec![Step::SetRollout { rollout }]);
        harness.run(pause).expect("a pass is never rejected");
    }
    harness
}

#[test]
fn the_advice_names_the_last_revision_that_worked() {
    assert_eq!(
        after_two_failures().state.ways_after_paused_rollout(&"shop".into()),
        "correct the cause and apply again, or run `jaco rollback shop --to 1`"
    );
}

#[test]
fn a_rollback_replaces_a_container_that_has_missed_the_limit_that_it_undoes() {
    assert!(is_replaced_by_rollback(level::RESTORED_START_LIMITS, Some(timeout())));
    assert!(!is_replaced_by_rollback(level::RESTORED_START_LIMITS, None));
    assert!(!is_replaced_by_rollback(level::FLOOR, Some(timeout())));
}

/// Rolls back a revision that has only lowered the limit, while its container is starting.
fn is_replaced_by_rollback(feature_level: u32, fault: Option<Fault>) -> bool {
    let mut harness = at_level(feature_level);
    apply(&mut harness, 300);
    apply(&mut harness, 5);
    let steps = vec![fixture::add("shop", "web", 0), fixture::place("shop-web-0", 1, "n1", 2)];
    harness.run(fixture::schedule(steps)).expect("a pass is never rejected");
    let id = fixture::instance("shop-web-0.g1");
    let starting = fixture::instance_report(id, InstanceState::Starting, WallMs(START));
    let instances = vec![InstanceReport { fault, ..starting }];
    let report = Command::Report { node: "n1".into(), instances, volumes: Vec::new() };
    harness.run(report).expect("the node exists");
    harness.run(fixture::rollback(None, None)).expect("revision 1 is kept");
    harness.state.replicas["shop-web-0"].restart_nonce > 0
}
