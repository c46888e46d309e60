//! The data that local backups have, their records, and restores from them.

use crate::data::backups::{World, spec};
use crate::feature_level::at_level;
use jaco_fixtures::bind;
use jaco_fixtures::data::{change, group_key, mount};
use jaco_model::command::{DataChange, DataReport, NewRestore};
use jaco_model::entity::GroupKey;
use jaco_model::local_backup::{
    Incarnation, LOCAL_TARGET, LocalBackup, LocalRepository, OmissionReason, RepositoryKey,
};
use jaco_model::{ErrorCode, level};

fn applied(services: &[(&str, Vec<jaco_model::spec::Mount>)]) -> World {
    let mut world = World(at_level(level::LOCAL_BACKUPS));
    let mut request = jaco_fixtures::apply_request(spec("shop", services));
    request.origin.directory = "/srv/shop".to_owned();
    world.local(jaco_model::command::Command::Apply(Box::new(request)));
    world
}

#[test]
fn source_code_is_left_out_alone_and_an_outside_directory_with_its_group() {
    let world = applied(&[
        ("db", vec![mount("data"), bind("/var/log/db")]),
        ("web", vec![mount("uploads"), bind("/srv/shop")]),
    ]);
    let data = world.state().local_data(&"shop".into());
    let found = Vec::from_iter(data.into_iter().map(|own| (own.group.parts.len(), own.omission)));
    let outside = Some(OmissionReason::OutsideProject);
    assert_eq!(found, [(2, outside), (1, Some(OmissionReason::SourceCode)), (1, None)]);
}

#[test]
fn a_restore_takes_only_a_backup_of_the_present_incarnation() {
    let mut world = applied(&[("db", vec![mount("data")]), ("web", vec![mount("uploads")])]);
    world.start("shop", "db", 0);
    let backup = world.backup("shop");
    let web = world.state().group(&group_key("shop", "web", 0)).unwrap();
    assert_eq!(world.state().local_backup_of(&web, &backup), None);

    let from = GroupKey::of_project("shop".into());
    let new = NewRestore { from, ..world.new_restore("shop", LOCAL_TARGET) };
    let present = world.state().incarnation_of(&"shop".into()).unwrap();
    for (incarnation, refusal) in [(Incarnation(0), Some(ErrorCode::NotFound)), (present, None)] {
        world.report(DataReport::LocalRepository(Box::new(LocalRepository {
            key: RepositoryKey { deployment: "shop".into(), incarnation, node: "n1".into() },
            backups: vec![LocalBackup { backup: backup.clone(), request: None }],
            size: 1,
            attempted_at: backup.time,
            omissions: Vec::new(),
            is_erased: false,
        })));
        let result = world.0.run(change(DataChange::Restore(new.clone())));
        assert_eq!(result.err().map(|fault| fault.code), refusal);
    }
    assert!(jaco_queries::is_local_backup_read(world.state(), &backup.id));
}
