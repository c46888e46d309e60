//! The record of frequent backups, and the targets that cannot have them.

use crate::data::backups::{World, backed_up, with};
use crate::feature_level::raise_level;
use jaco_fixtures::data::{change, group_key, mount, target};
use jaco_model::command::{Command, DataChange, DataReport};
use jaco_model::entity::{BackupTarget, Coverage, FrequentBackups};
use jaco_model::{ErrorCode, Millis, level};

fn apply(target: &str, every: Option<Millis>) -> Command {
    jaco_fixtures::apply(with(backed_up("shop", mount("data"), target), "db", |service| {
        service.backup.iter_mut().for_each(|backup| backup.every = every);
    }))
}

fn success(world: &World, target: &str) -> DataReport {
    let newest = world.backup("shop");
    let time = newest.time;
    let progress = FrequentBackups {
        attempted_at: time,
        stretch: None,
        coverage: Some(Coverage { oldest: time, newest, until: time, full_backup_cause: None }),
        failure: None,
        maintained_at: None,
        pruned_at: time,
        maintenance_fault: None,
    };
    let group = group_key("shop", "db", 0);
    DataReport::FrequentBackup { group, target: target.to_owned(), progress }
}

fn has_backup(world: &World) -> bool {
    world.state().data_groups[&group_key("shop", "db", 0)].newest_backup().is_some()
}

#[test]
fn a_success_is_recorded_without_an_event_for_as_long_as_the_key_and_the_target_stay() {
    let mut world = World::running(mount("data"), "read");
    let each_minute = Some(Millis::secs(60));
    raise_level(&mut world.0, level::FLOOR);
    world.report(success(&world, "offsite"));
    assert!(!has_backup(&world));

    for removal in [apply("offsite", None), apply("other", each_minute)] {
        world.local(apply("offsite", each_minute));
        world.report(success(&world, "other"));
        assert!(!has_backup(&world));
        let before = world.state().clone();
        world.report(success(&world, "offsite"));
        let after = world.state();
        assert!(
            has_backup(&world) && after.backup_targets["offsite"].repositories.contains("shop/db")
        );
        assert!(after.events == before.events && after.data_operations.is_empty());
        assert_eq!(after.data_groups[&group_key("shop", "db", 0)].last_backup, None);
        world.local(removal);
        assert!(!has_backup(&world));
    }
}

#[test]
fn a_target_that_deletes_nothing_refuses_them() {
    let mut world = World::new();
    raise_level(&mut world.0, level::FLOOR);
    world.local(change(DataChange::StoreTarget(BackupTarget { prune: false, ..target("vault") })));
    let refusal = world.0.run(apply("vault", Some(Millis::secs(60)))).unwrap_err();
    assert_eq!(
        (refusal.code, refusal.detail("field")),
        (ErrorCode::Conflict, Some("x-jaco.backup.every"))
    );
    world.local(apply("vault", None));
}
