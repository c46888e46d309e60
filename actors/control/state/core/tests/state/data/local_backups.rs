//! The data that local backups have, their records, and restores from them.

use crate::data::backups::{World, spec, with};
use crate::feature_level::at_level;
use jaco_fixtures::bind;
use jaco_fixtures::data::{backup_spec, change, group_key, mount};
use jaco_model::access::Rights;
use jaco_model::catalog::Member;
use jaco_model::command::{Command, DataChange, DataReport, NewRestore};
use jaco_model::entity::{GroupKey, Part, PartKind, Volume};
use jaco_model::local_backup::{
    Incarnation, LOCAL_MAX_PAUSE, LOCAL_TARGET, LocalBackup, LocalRepository, Omission,
    OmissionReason, RepositoryKey,
};
use jaco_model::spec::{Capture, DeploymentSpec, Mount, MountKind, ServiceMode};
use jaco_model::{ErrorCode, Millis, WallMs, level};
use std::sync::Arc;

fn applied(services: &[(&str, Vec<Mount>)]) -> World {
    with_spec(spec("shop", services))
}

fn with_spec(spec: DeploymentSpec) -> World {
    let mut world = World(at_level(level::LOCAL_BACKUPS));
    world.local(change(DataChange::StoreTarget(jaco_fixtures::data::target("offsite"))));
    let mut request = jaco_fixtures::apply_request(spec);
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
    let code = Some(OmissionReason::SourceCode("/srv/shop".to_owned()));
    assert_eq!(found, [(2, outside), (1, code), (1, None)]);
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

#[test]
fn each_setting_that_leaves_data_out_has_its_reason() {
    let plain = |mount| spec("shop", &[("db", vec![mount])]);
    let data = || plain(mount("data"));
    let with_volume = |change: fn(&mut jaco_model::spec::VolumeSpec)| {
        let mut spec = data();
        change(spec.volumes.get_mut("data").unwrap());
        spec
    };
    let mut hooked = backup_spec("offsite");
    hooked.before = Some(vec!["flush".to_owned()]);
    let stop = Capture::Stop { max_pause: Millis::secs(9) };
    let app = || plain(bind("/srv/shop/app"));
    for (spec, expected) in [
        (data(), None),
        (
            DeploymentSpec { without_local_backup: ["db".into()].into(), ..data() },
            Some(OmissionReason::TurnedOff),
        ),
        (with_volume(|own| own.external = true), Some(OmissionReason::External)),
        (with_volume(|own| own.per_replica = true), Some(OmissionReason::PerReplica)),
        (with_volume(|own| own.recreate_after = Some(Millis(1))), Some(OmissionReason::Disposable)),
        (with(data(), "db", |db| db.backup = Some(hooked)), Some(OmissionReason::Hooks)),
        (
            with(data(), "db", |db| db.capture = Some(stop)),
            Some(OmissionReason::Capture("stop".to_owned())),
        ),
        (app(), Some(OmissionReason::SourceCode("/srv/shop/app".to_owned()))),
        (with(app(), "db", |db| db.container.image = "postgres:17".to_owned()), None),
        (plain(bind("/srv/shop/app/data")), None),
    ] {
        let mut world = with_spec(spec);
        world.start("shop", "db", 0);
        let data = world.state().local_data(&"shop".into());
        assert_eq!(Vec::from_iter(data.into_iter().map(|own| own.omission)), [expected]);
    }
}

#[test]
fn writable_data_outside_the_groups_has_its_reason() {
    use OmissionReason::{ConfigFile, RemoteStorage, SingleFile, TurnedOff};
    let file = |path: &str| Mount { target: path.to_owned(), ..bind(path) };
    let mounting = |mounts| spec("shop", &[("db", mounts)]);
    let database = "/srv/shop/data/app.db";
    let config = "/srv/shop/nginx.conf";
    let mut remote = mounting(vec![mount("data")]);
    remote.volumes.get_mut("data").unwrap().driver_opts.insert("type".into(), "nfs".into());
    for (spec, expected) in [
        (mounting(vec![file(database)]), Some(SingleFile(database.into()))),
        (mounting(vec![file(database), bind("/srv/shop")]), Some(SingleFile(database.into()))),
        (mounting(vec![file(database), bind("/srv/shop/data")]), None),
        (mounting(vec![Mount { read_only: true, ..file(database) }]), None),
        (mounting(vec![file(config)]), Some(ConfigFile(config.into()))),
        (remote.clone(), Some(RemoteStorage("volume data".into()))),
        (DeploymentSpec { without_local_backup: ["db".into()].into(), ..remote }, Some(TurnedOff)),
    ] {
        let omissions = with_spec(spec).state().ungrouped_omissions(&"shop".into());
        let reasons = Vec::from_iter(omissions.into_iter().map(|omission| omission.reason));
        assert_eq!(reasons, Vec::from_iter(expected));
    }
}

#[test]
fn an_upload_is_data_once_it_is_written() {
    use OmissionReason::{SourceCode, WrittenUpload};
    let cases = [("app.db", WrittenUpload("./app.db".into())), ("src", SourceCode("./src".into()))];
    for (path, expected) in cases {
        let file = jaco_fixtures::project_file(path, "1");
        let written = Volume {
            name: file.copy_name(&"shop".into()).unwrap(),
            node: "n1".into(),
            deployment: "shop".into(),
            key: format!("./{path}"),
            driver: Volume::FILE_DRIVER.to_owned(),
            created_at: WallMs(1),
            removing: false,
            slot: None,
            adopted: false,
        };
        let plain = spec("shop", &[("db", vec![mount("data")])]);
        let world = with_spec(with(plain, "db", |db| db.container.files.push(file)));
        let mut state = jaco_state::State::clone(world.state());
        assert!(state.ungrouped_omissions(&"shop".into()).is_empty());
        state.volumes.insert((written.name.clone(), written.node.clone()), Arc::new(written));
        assert_eq!(state.ungrouped_omissions(&"shop".into())[0].reason, expected);
    }
}

#[test]
fn a_replica_gets_only_its_own_anonymous_volume() {
    let anonymous = Mount { kind: MountKind::Anonymous, ..mount("data") };
    let spec = spec("shop", &[("db", vec![anonymous])]);
    let mut world =
        with_spec(with(spec, "db", |db| db.mode = ServiceMode::Replicated { replicas: 2 }));
    world.start("shop", "db", 0);
    world.start("shop", "db", 1);
    let part = |replica| Part {
        kind: PartKind::Anonymous,
        service: "db".into(),
        target: "/data".to_owned(),
        replica,
    };
    let backup = jaco_fixtures::data::backup(WallMs(1), vec![part(0), part(1)]);
    let group = world.state().group(&group_key("shop", "db", 1)).unwrap();
    assert_eq!(world.state().local_backup_of(&group, &backup).unwrap().contents.parts, [part(1)]);
}

#[test]
fn the_loss_of_coverage_is_one_event_and_an_eviction_another() {
    let mut world = applied(&[("db", vec![mount("data")])]);
    world.start("shop", "db", 0);
    let mut backup = world.backup("shop");
    backup.contents.members.insert("db".into(), Member::default());
    let incarnation = world.state().incarnation_of(&"shop".into()).unwrap();
    let key = RepositoryKey { deployment: "shop".into(), incarnation, node: "n1".into() };
    let n_events = |world: &World| {
        world.state().events.values().filter(|event| event.to == "local_backup_lost").count()
    };
    let full = Omission { services: vec!["db".into()], reason: OmissionReason::DiskFull };
    for (minute, omissions, expected) in
        [(0, Vec::new(), 0), (1, vec![full.clone()], 1), (2, vec![full], 1)]
    {
        world.report(DataReport::LocalRepository(Box::new(LocalRepository {
            key: key.clone(),
            backups: vec![LocalBackup { backup: backup.clone(), request: None }],
            size: 1,
            attempted_at: backup.time.after(Millis::secs(minute * 60)),
            omissions,
            is_erased: false,
        })));
        assert_eq!(n_events(&world), expected);
    }
    world.report(DataReport::LocalRepositoryGone { key, is_for_space: true });
    assert_eq!(n_events(&world), 2);
}
