//! The data that local backups have, their records, and restores from them.

use crate::data::backups::{World, spec};
use crate::feature_level::at_level;
use jaco_fixtures::bind;
use jaco_fixtures::data::{change, group_key, mount};
use jaco_model::access::Rights;
use jaco_model::command::{Command, DataChange, DataReport, NewRestore};
use jaco_model::entity::GroupKey;
use jaco_model::local_backup::{
    Incarnation, LOCAL_MAX_PAUSE, LOCAL_TARGET, LocalBackup, LocalRepository, OmissionReason,
    RepositoryKey,
};
use jaco_model::spec::{Capture, Mount};
use jaco_model::{ErrorCode, level};
use std::sync::Arc;

fn applied(services: &[(&str, Vec<Mount>)]) -> World {
    let mut world = World(at_level(level::LOCAL_BACKUPS));
    let mut request = jaco_fixtures::apply_request(spec("shop", services));
    request.origin.directory = "/srv/shop".to_owned();
    world.local(Command::Apply(Box::new(request)));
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

    let rights = Rights {
        scopes: ["deploy:shop".parse().unwrap()].into_iter().collect(),
        privileged: false,
    };
    let view = Arc::new(world.state().clone()).visible_to(&rights);
    assert_eq!(
        Vec::from_iter(view.local_repositories.keys().map(|key| key.incarnation)),
        [present]
    );
}

#[test]
fn a_joined_group_has_the_form_of_a_projects() {
    let mut world = applied(&[("db", vec![mount("data")]), ("web", vec![mount("uploads")])]);
    world.start("shop", "db", 0);
    world.start("shop", "web", 0);
    let state = world.state();
    let data = state.local_data(&"shop".into());
    let groups = Vec::from_iter(data.iter().map(|own| &own.group));
    let joined = state.joined_group(&"shop".into(), &groups);
    assert!(joined.key.is_project());
    assert_eq!(joined.capture, Capture::Pause { max_pause: LOCAL_MAX_PAUSE });
    assert_eq!(state.group_instances(&joined).len(), 2);
    assert_eq!(state.subgroup(&joined, &"web".into()).parts, groups[1].parts);
}
