//! Requested backups, the findings of nodes about repositories, and targets that move.

use crate::data::backups::{World, back_up};
use crate::feature_level::raise_level;
use jaco_fixtures::data::{change, group_key, mount, target};
use jaco_model::command::{DataChange, DataReport, DataStep, Maintenance};
use jaco_model::entity::{BackupTarget, ForgottenBackup};
use jaco_model::{ErrorCode, Fault, WallMs, level};
use jaco_queries::is_requested;

#[test]
fn only_the_backup_of_a_user_is_requested() {
    let mut world = World::running(mount("data"), "read");
    world.local(back_up("shop"));
    assert!(is_requested(world.state(), &world.state().data_operations[&1]));
    let fault = Fault::new(ErrorCode::TargetUnavailable, "away");
    world.report(DataReport::Failed { operation: 1, fault });
    world.0.clock += 600_000;
    world.step(DataStep::BackUp { group: group_key("shop", "db", 0), time: None });
    assert!(!is_requested(world.state(), &world.state().data_operations[&2]));
}

#[test]
fn findings_reach_the_record_of_their_group() {
    let mut world = World::running(mount("data"), "read");
    let damaged = |target: &str| DataReport::Damaged {
        target: target.to_owned(),
        repository: "shop/db".to_owned(),
        fault: Fault::new(ErrorCode::BackupInvalid, "a pack is damaged"),
    };
    let forgotten = vec![ForgottenBackup { id: "ab".repeat(32), time: WallMs(0) }];
    let maintenance = Maintenance { forgotten: forgotten.clone(), ..Maintenance::default() };
    let stored = DataReport::BackedUp { operation: 1, backup: world.backup("shop"), maintenance };
    world.local(back_up("shop"));
    raise_level(&mut world.0, level::FLOOR);
    let record = |world: &World| world.state().data_groups[&group_key("shop", "db", 0)].clone();
    world.report(stored);
    world.report(damaged("another"));
    assert_eq!((&record(&world).forgotten, &record(&world).maintenance_fault), (&forgotten, &None));
    world.report(damaged("offsite"));
    assert!(record(&world).maintenance_fault.is_some());
}

#[test]
fn a_target_that_no_operation_uses_gets_another_url() {
    let mut world = World::running(mount("data"), "read");
    raise_level(&mut world.0, level::FLOOR);
    let moved = BackupTarget { url: "dir://new/backups".to_owned(), ..target("offsite") };
    let store = change(DataChange::StoreTarget(moved));
    world.local(back_up("shop"));
    world.report(DataReport::Opened { operation: 1 });
    assert_eq!(world.0.run(store.clone()).unwrap_err().code, ErrorCode::InUse);
    world.local(change(DataChange::Cancel { group: group_key("shop", "db", 0) }));
    world.local(store);
    let stored = &world.state().backup_targets["offsite"];
    assert!(stored.url == "dir://new/backups" && stored.repositories.contains("shop/db"));
}

#[test]
fn a_wait_for_the_target_ends_with_the_operation() {
    let mut world = World::running(mount("data"), "read");
    let away = Some(Fault::new(ErrorCode::TargetUnavailable, "away"));
    let wait =
        |cause: &Option<Fault>| DataReport::TargetWait { operation: 1, cause: cause.clone() };
    let stored = |world: &World| world.state().data_operations[&1].target_wait.clone();
    raise_level(&mut world.0, level::FLOOR);
    world.local(back_up("shop"));
    for cause in [&away, &None, &away] {
        world.report(wait(cause));
        assert_eq!(stored(&world), *cause);
    }
    world.local(change(DataChange::Cancel { group: group_key("shop", "db", 0) }));
    assert_eq!(stored(&world), None);
    world.report(wait(&away));
    assert_eq!(stored(&world), None);
}
