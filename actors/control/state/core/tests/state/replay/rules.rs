//! The rules that earlier feature levels lack, or have in another form.

use crate::data::backups::{World, back_up, copy, promote, with};
use crate::data::copies::shop;
use crate::feature_level::{at_level, raise_level};
use crate::fixture;
use crate::runs::{change, place_replica, set, step};
use crate::traffic::pool_growth::{exhausted, hint};
use jaco_fixtures::data::mount;
use jaco_model::command::{
    Command, DataReport, DataStep, ExecReport, Maintenance, RunChange, RunStep,
};
use jaco_model::entity::{InstanceState, Role, ScheduleKey};
use jaco_model::{ErrorCode, Fault, RunId};

#[test]
fn at_level_1_the_hint_for_an_exhausted_pool_does_not_grow_it() {
    assert!(hint(&exhausted(1)).starts_with("remove deployments"));
}

#[test]
fn a_copy_that_level_6_has_retired_is_promoted_from_level_7() {
    let mut world = World::restored(shop(mount("data")));
    raise_level(&mut world.0, 7);
    world.local(promote("shop", 0));
    world.report(DataReport::Filled { operation: 2, anonymous: Vec::new() });
    world.step(DataStep::Switch { operation: 2 });
    assert_eq!(world.roles(), [(0, Role::Primary), (1, Role::Retired)]);
}

#[test]
fn at_level_6_only_the_leader_keeps_a_copy_with_excluded_files() {
    let mut world = World::restored(with(shop(mount("data")), "db", |db| {
        db.backup.as_mut().unwrap().exclude.push("uploads".to_owned());
    }));
    world.local(back_up("shop"));
    let backup = world.backup("shop");
    world.report(DataReport::BackedUp {
        operation: 2,
        backup,
        maintenance: Maintenance::default(),
    });
    let retired = world.state().volume_copies[&copy(0)].clone();
    assert_eq!((retired.unsaved, world.state().copy_expires_at(&retired)), (None, None));

    // A leader of 0.6.0 proposes this, and all nodes must apply it alike.
    world.0.clock += 8 * 86_400_000;
    world.step(DataStep::Expire(copy(0)));
    let expired = &world.state().volume_copies[&copy(0)];
    assert_eq!((expired.role, expired.is_expired), (Role::Removing, false));
}

#[test]
fn a_command_that_answers_sigterm_with_0_has_failed_from_level_7() {
    for (feature_level, result) in [(6, "succeeded"), (7, "failed")] {
        let mut harness = at_level(feature_level);
        let mut db = fixture::service("db", 1);
        set(&mut db, "exec", "tidy");
        harness.run(fixture::apply_command("shop", vec![db])).unwrap();
        place_replica(&mut harness);
        let run = RunId::from("shop-db.run1");
        let schedule =
            ScheduleKey { deployment: "shop".into(), service: "db".into(), name: "tidy".into() };
        let fault = Fault::new(ErrorCode::Stopped, "exited with code 0 after SIGTERM");
        let report = ExecReport::Ended { exit_code: Some(0), fault: Some(fault) };
        for command in [
            fixture::report("n1", &[("shop-db-0.g1", InstanceState::Running)], 0),
            change(RunChange::RunSchedule { schedule }),
            step(RunStep::Assign { run: run.clone(), instance: fixture::instance("shop-db-0.g1") }),
            Command::ReportExec { node: "n1".into(), run: run.clone(), report },
        ] {
            harness.run(command).unwrap();
        }
        assert_eq!(harness.state.runs[&run].state.as_str(), result);
    }
}
