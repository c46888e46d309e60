//! Tests of an undo of projects' groups, standbys, moved data, anonymous volumes and omitted data.

use super::{DB, FILES, command, deploy_spec, fill, plain, refusal, revision, settle, undo};
use crate::world::{World, moves, shop, standbys};
use jaco_model::command::Command;
use jaco_model::entity::{Part, PartKind, Role};
use jaco_model::local_backup::OmissionReason;
use jaco_model::spec::{DeploymentSpec, Mount, ProjectData};
use jaco_state::{DataGroup, host_of};
use std::time::Duration;

const OUTER: &str = "/srv/shop/media";
const INNER: &str = "/srv/shop/media/photos";

/// Returns two nodes on which `second` has run after `first`, with a backup between them.
fn deployed(first: DeploymentSpec, second: DeploymentSpec, of_images: &[Part]) -> World {
    let mut world = World::new(2);
    world.apply(first).unwrap();
    rest(&mut world);
    deploy_spec(&mut world, second, of_images);
    rest(&mut world);
    world
}

/// Lets the rollouts end, and the standbys be filled.
fn rest(world: &mut World) {
    settle(world);
    world.advance(Duration::from_mins(1));
    settle(world);
}

fn project(services: &[&str]) -> DeploymentSpec {
    let keys = ProjectData { standby: Some(standbys::spec("manual")), ..ProjectData::default() };
    DeploymentSpec { project_data: Some(Box::new(keys)), ..revision(services) }
}

fn only_group(world: &World) -> DataGroup {
    let mut groups = world.state.groups_of(&shop());
    assert_eq!(groups.len(), 1);
    groups.remove(0)
}

/// Returns the one of two hosts that does not have the data.
pub(super) fn other_host(world: &World) -> &'static str {
    if only_group(world).node == Some(world.node_id("a")) { "b" } else { "a" }
}

/// Returns the keys or paths of the parts that the current revision has replaced, sorted.
fn replaced(world: &World) -> Vec<String> {
    let parts = world.state.current(&shop()).unwrap().replaced_data.iter();
    let name = |part: &Part| match &part.kind {
        PartKind::Volume(key) => key.clone(),
        PartKind::Anonymous | PartKind::Directory => part.target.clone(),
    };
    let mut names = Vec::from_iter(parts.map(|own| name(&own.part)));
    names.sort();
    names
}

fn image_of(world: &World, service: &str) -> String {
    world.state.current(&shop()).unwrap().spec.services[service].container.image.clone()
}

#[test]
fn a_project_gets_back_only_the_members_that_the_code_could_reach() {
    let first = ["db image=postgres:17.1 volume=data", "web image=1 volume=uploads"];
    let cases = [
        ([first[0], "web image=2 volume=uploads"], &["data", "uploads"][..]),
        (["db image=postgres:17.2 volume=data", first[1]], &["data"][..]),
    ];
    for (second, expected) in cases {
        let mut world = deployed(project(&first), project(&second), &[]);
        assert!(only_group(&world).key.is_project());
        for services in [first, second] {
            undo(&mut world, None);
            rest(&mut world);
            assert_eq!(replaced(&world), expected);
            assert!(services[0].contains(&image_of(&world, "db")));
            assert!(world.state.whole_standby(&only_group(&world).key).is_some());
        }
    }
}

#[test]
fn a_standby_follows_the_earlier_data_and_the_old_one_expires_with_its_primary() {
    let db = "db volume=data standby=manual";
    let mut world = deployed(revision(&[db, "web image=1"]), revision(&[db, "web image=2"]), &[]);
    undo(&mut world, None);
    rest(&mut world);
    let group = only_group(&world);
    assert!(world.state.whole_standby(&group.key).is_some());
    let retired = world.state.volume_copies.values().filter(|copy| copy.role == Role::Retired);
    let expiries = retired.map(|copy| world.state.copy_expires_at(copy));
    assert_eq!(Vec::from_iter(expiries.map(|time| time.is_some())), [true, true]);
}

#[test]
fn moved_data_returns_on_its_new_node_while_the_old_one_can_be_read() {
    let moved = || {
        let db = "db volume=data";
        let mut world =
            deployed(revision(&[db, "web image=1"]), revision(&[db, "web image=2"]), &[]);
        let new = other_host(&world);
        assert_eq!(moves::run(&mut world, &revision(&[]), &format!("db to {new}")), "");
        rest(&mut world);
        (world, new)
    };
    let (mut world, _) = moved();
    world.set_alive(other_host(&world), false);
    assert!(refusal(&world, 1).message.starts_with("the earlier data of shop/db is on"));

    let (mut world, new) = moved();
    undo(&mut world, None);
    assert_eq!(replaced(&world), ["data"]);
    assert_eq!(host_of(&world.state, &only_group(&world).node.unwrap()), new);
}

#[test]
fn the_volume_of_an_image_returns_and_is_undone_also_if_the_new_image_has_moved_it() {
    let target = "/old".to_owned();
    let of_image = [Part { kind: PartKind::Anonymous, service: "db".into(), target, replica: 0 }];
    for is_moved in [false, true] {
        let first = revision(&["db image=volume1 volume=data"]);
        let second = revision(&["db image=volume2 volume=data"]);
        let mut world = deployed(first, second, &of_image);
        world.send(command(&world, None)).unwrap();
        if is_moved {
            // Its node finds no volume at that path.
            fill(&mut world, "db");
        }
        settle(&mut world);
        assert_eq!(replaced(&world), ["/old", "data"]);

        undo(&mut world, None);
        assert_eq!(image_of(&world, "db"), "volume2");
        assert_eq!(replaced(&world).len(), if is_moved { 1 } else { 2 });
    }
}

#[test]
fn data_with_backups_turned_off_stays_and_other_omitted_data_refuses() {
    let turned_off = |web: &str| {
        let mut spec = revision(&[DB, FILES, web]);
        spec.without_local_backup.insert("files".into());
        spec
    };
    let mut world = deployed(turned_off("web image=1"), turned_off("web image=2"), &[]);
    let way = world.state.way_back(&shop(), None).unwrap();
    assert_eq!(
        Vec::from_iter(way.staying.into_iter().map(|own| own.reason)),
        [OmissionReason::TurnedOff]
    );
    undo(&mut world, None);
    assert_eq!(replaced(&world), ["data"]);

    let outside = |web: &str| revision(&[DB, "files bind=/srv/uploads hosts=b", web]);
    let world = deployed(outside("web image=1"), outside("web image=2"), &[]);
    let fault = refusal(&world, 1);
    assert!(fault.message.ends_with(&OmissionReason::OutsideProject.to_string()), "{fault}");
}

#[test]
fn a_reached_file_outside_the_groups_refuses_unless_it_is_configuration() {
    let with_file = |path: &str, after: &str| {
        let [first, second] = [1, 2].map(|image| {
            let mut spec = revision(&[DB, FILES, &format!("web image={image} after={after}")]);
            let file = Mount { target: path.to_owned(), ..jaco_fixtures::bind(path) };
            spec.services.get_mut("files").unwrap().container.mounts.push(file);
            spec
        });
        deployed(first, second, &[])
    };
    let staying = |world: World| {
        let way = world.state.way_back(&shop(), None).unwrap();
        Vec::from_iter(way.staying.into_iter().map(|own| own.reason))
    };
    let fault = refusal(&with_file("/srv/app.db", "files"), 1);
    assert!(fault.message.contains("/srv/app.db is mounted as a single file"), "{fault}");
    assert!(staying(with_file("/srv/app.db", "db")).is_empty());
    let config = OmissionReason::ConfigFile("/srv/app.conf".to_owned());
    assert_eq!(staying(with_file("/srv/app.conf", "files")), [config]);
}

fn with_directory(image: u32, path: &str) -> DeploymentSpec {
    revision(&[&format!("web image={image} volume=data bind={path} hosts=a")])
}

#[test]
fn a_directory_that_was_changed_through_a_nested_one_refuses_until_it_is_mounted_again() {
    for (earlier, later) in [(OUTER, INNER), (INNER, OUTER)] {
        let mut world = deployed(with_directory(1, earlier), with_directory(2, later), &[]);
        let fault = refusal(&world, 1);
        assert!(fault.message.contains(&format!("may have changed {earlier} through")), "{fault}");
        let hint = fault.detail("hint").unwrap();
        assert!(hint.starts_with("run `jaco rollback shop --to 1` first"), "{hint}");

        world.send(Command::Rollback(plain(1))).unwrap();
        rest(&mut world);
        let way = world.state.way_back(&shop(), None).unwrap();
        let parts = way.groups.iter().flat_map(|group| &group.parts);
        assert_eq!(Vec::from_iter(parts.filter_map(|own| own.source.directory())), [earlier]);
    }
}

#[test]
fn a_changed_directory_that_was_no_mount_at_the_backup_refuses() {
    for between in [INNER, "/srv/shop/other"] {
        let mut world = World::new(2);
        for path in [OUTER, between] {
            world.apply(with_directory(1, path)).unwrap();
            rest(&mut world);
        }
        deploy_spec(&mut world, with_directory(2, OUTER), &[]);
        let fault = refusal(&world, 1);
        assert!(fault.message.contains(&format!("{OUTER} was not saved")), "{fault}");
    }
}
