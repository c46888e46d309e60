//! The backups before new code: their request, their end, and those that stay.

use crate::data::backups::{World, spec, with};
use crate::feature_level::at_level;
use crate::fixture;
use jaco_fixtures::data::mount;
use jaco_model::command::{DataReport, DataStep, Step};
use jaco_model::entity::RevisionStatus;
use jaco_model::new_code::{DeployBackup, NewCode, NoBackup};
use jaco_model::{Revision, WallMs, level};

fn apply(world: &mut World, image: &str) {
    let plain = spec("shop", &[("db", vec![mount("data")]), ("web", Vec::new())]);
    let next = with(plain, "web", |web| web.container.image = image.to_owned());
    world.local(jaco_fixtures::apply(next));
}

fn deployed(level: u32) -> World {
    let mut world = World(at_level(level));
    apply(&mut world, "web:1");
    world.start("shop", "db", 0);
    apply(&mut world, "web:2");
    world
}

fn code(world: &World, revision: u64) -> NewCode {
    let record = world.state().revision(&"shop".into(), Revision(revision));
    record.and_then(|record| record.new_code.clone()).expect("the revision has new code")
}

fn report_stored(world: &mut World, request: u64) {
    let time = WallMs(fixture::START);
    let outcome = DeployBackup::Stored { id: "1".to_owned(), time, omissions: Vec::new() };
    world.report(DataReport::DeployBackup { deployment: "shop".into(), request, outcome });
}

#[test]
fn an_earlier_level_asks_for_none() {
    assert!(deployed(level::FLOOR).state().pending_deploy_backups(&"n1".into()).is_empty());
}

#[test]
fn code_that_has_not_run_hands_its_comparison_on_and_a_late_backup_does_not_count() {
    let mut world = deployed(level::LOCAL_BACKUPS);
    apply(&mut world, "web:3");
    assert_eq!(code(&world, 2).backups["n1"], DeployBackup::Missing(NoBackup::Superseded));
    let NewCode { previous, request, .. } = code(&world, 3);
    assert_eq!(previous, Revision(1));

    world.step(DataStep::EndBackupWait { deployment: "shop".into(), request });
    report_stored(&mut world, request);
    assert_eq!(code(&world, 3).backups["n1"], DeployBackup::Missing(NoBackup::TooSlow));
    assert!(world.state().events.values().any(|event| event.to == "deployed_without_backup"));
}

#[test]
fn retries_do_not_displace_the_backup_before_the_first_failure() {
    let mut world = deployed(level::LOCAL_BACKUPS);
    for (revision, index) in (2..=14).zip(0..) {
        let request = code(&world, revision).request;
        report_stored(&mut world, request);
        let replica = format!("shop-web-{index}");
        let id = format!("{replica}.g1");
        let failure = Step::SettleRevision {
            deployment: "shop".into(),
            revision: Revision(revision),
            status: RevisionStatus::Failed,
        };
        let place = fixture::place(&replica, 1, "n1", revision);
        world.local(fixture::schedule(vec![fixture::add("shop", "web", index), place, failure]));
        world.local(fixture::report("n1", &[(&id, jaco_model::entity::InstanceState::Running)], 0));
        apply(&mut world, &format!("web:{}", revision + 1));
    }
    let kept = world.state().kept_deploys(&"shop".into());
    let numbers = Vec::from_iter(kept.iter().map(|(record, _)| record.number.0));
    assert_eq!(numbers, [15, 14, 13, 12, 2]);
}
