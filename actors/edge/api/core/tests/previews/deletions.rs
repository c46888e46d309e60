//! A deletion without volumes keeps all that the next apply needs to go on with the data.

use crate::world::{World, shop};
use jaco_api_core::deletion::kept_notices;
use jaco_model::command::{Command, ResourceChange};
use jaco_model::entity::{Credential, CredentialKey, ObjectKey};
use jaco_model::spec::ObjectKind;
use jaco_model::{ErrorCode, Millis, WallMs};
use jaco_state::UnusedAnonymous;
use std::collections::BTreeMap;
use std::sync::Arc;

const SITE: &str = "app: {image: app}, cache: {image: 'redis:7'}, db: {image: 'postgres:15'}";
const NAMED: &str = "db: {image: app, volumes: ['data:/data']}";

pub(crate) fn create_secret(world: &mut World, name: &str) {
    let key = ObjectKey { kind: ObjectKind::Secret, name: name.into(), deployment: Some(shop()) };
    let change =
        ResourceChange::CreateObject { key, content: name.into(), labels: BTreeMap::new() };
    world.send(change.into()).unwrap();
}

pub(crate) fn secrets(world: &World) -> Vec<&str> {
    world.state.objects.keys().map(|key| key.name.as_str()).collect()
}

fn keeps(world: &World, service: &str) -> bool {
    world.state.keeps_anonymous_volumes(&(shop(), service.into()))
}

/// Returns a world in which these services ran on `a`, with a secret of their own.
fn deleted(services: &str) -> World {
    let mut world = World::crowded(services);
    create_secret(&mut world, "password");
    world.delete(false);
    assert!(world.state.deployments.is_empty());
    world
}

fn remove_volume(world: &mut World, name: &str) {
    world.send(Command::RemoveVolume { name: name.into(), node: Some("a".into()) }).unwrap();
}

#[test]
fn the_next_apply_finds_the_anonymous_volumes_and_the_secret() {
    let mut world = deleted(SITE);
    world.pass_days(6);
    assert!(keeps(&world, "cache") && keeps(&world, "db"));
    world.apply(&world.compile(SITE));
    assert_eq!([world.nodes_of("cache"), world.nodes_of("db")], [["a"], ["a"]]);
    world.pass_days(2);
    assert_eq!(secrets(&world), ["password"]);
    assert!(world.state.deleted_deployments.is_empty());
    assert!(world.state.deployments["shop"].retired.is_empty());
}

#[test]
fn a_database_stays_for_good_and_any_other_volume_for_a_week() {
    let mut world = deleted(SITE);
    world.pass_days(400);
    assert!(keeps(&world, "db") && !keeps(&world, "cache"));
    assert_eq!(secrets(&world), ["password"]);
    world.apply(&world.compile(SITE));
    assert_eq!(world.nodes_of("db"), ["a"]);
}

#[test]
fn a_replica_that_was_scaled_away_is_found_too() {
    let services = "app: {image: app}, cache: {image: 'redis:7', deploy: {replicas: 1}}";
    let mut world = World::crowded(services);
    world.apply(&world.compile(&services.replace("replicas: 1", "replicas: 0")));
    world.delete(false);
    world.apply(&world.compile(services));
    assert_eq!(world.nodes_of("cache"), ["a"]);
}

#[test]
fn a_secret_stays_as_long_as_any_data() {
    assert_eq!(secrets(&deleted("app: {image: app}")), [""; 0]);
    for (services, volume) in [(NAMED, "jaco_shop_data"), (SITE, "jaco_shop-db-0_*")] {
        let mut world = deleted(services);
        world.pass_days(8);
        assert_eq!(secrets(&world), ["password"], "{services}");
        remove_volume(&mut world, volume);
        assert_eq!(secrets(&world), [""; 0], "{services}");
        assert!(!keeps(&world, "db") && world.state.deleted_deployments.is_empty());
    }
    let mut world = deleted("db: {image: app, volumes: ['/srv/db:/data']}");
    world.pass_days(8);
    assert_eq!(secrets(&world), ["password"]);
}

#[test]
fn a_secret_for_the_next_apply_outlasts_the_old_data() {
    let mut world = deleted(NAMED);
    world.wait(Millis::secs(1));
    create_secret(&mut world, "later");
    remove_volume(&mut world, "jaco_shop_data");
    assert_eq!(secrets(&world), ["later"]);
}

#[test]
fn no_registry_login_stays() {
    let mut world = World::crowded(SITE);
    let key = CredentialKey { deployment: Some(shop()), registry: "example.com".into() };
    let login =
        Credential { key, username: "ann".into(), content: "x".into(), updated_at: WallMs(0) };
    world.send(ResourceChange::StoreCredential(login).into()).unwrap();
    world.delete(false);
    assert!(world.state.credentials.is_empty());
}

#[test]
fn a_deletion_with_volumes_removes_all_also_after_one_without() {
    let services = "db: {image: 'postgres:15'}, files: {image: app, volumes: ['data:/data']}";
    for is_repeated in [false, true] {
        let mut world = World::crowded(services);
        create_secret(&mut world, "password");
        if is_repeated {
            world.delete(false);
        }
        world.delete(true);
        assert!(!keeps(&world, "db") && secrets(&world).is_empty());
        assert!(world.state.volumes.values().all(|volume| volume.removing));
        assert!(world.state.log_erasures.contains_key("shop"));
        let again = world.send(Command::Delete { deployment: shop(), volumes: true, purge: false });
        assert_eq!(again.unwrap_err().code, ErrorCode::DeploymentNotFound);
    }
}

#[test]
fn a_volume_that_a_renamed_deployment_mounts_is_spared() {
    let mut world = deleted(NAMED);
    let mut store = world.compile(NAMED);
    store.name = "store".into();
    store.volumes.retain(|key, _| key == "data");
    store.volumes.values_mut().for_each(|volume| volume.external = true);
    world.send(jaco_fixtures::apply(store)).unwrap();
    world.send(Command::Delete { deployment: shop(), volumes: true, purge: false }).unwrap();
    assert!(!world.state.volumes_named("jaco_shop_data").next().unwrap().removing);
}

#[test]
fn the_deletion_says_what_stays() {
    let notices = |services: &str| {
        let mut world = World::crowded(services);
        create_secret(&mut world, "password");
        world.send(Command::Delete { deployment: shop(), volumes: false, purge: false }).unwrap();
        Vec::from_iter(kept_notices(&world.state, &shop()).into_iter().map(|notice| notice.message))
    };
    let expected = [
        "the anonymous volumes of db stay for the next apply; `jaco delete shop --volumes` removes them",
        "the anonymous volumes of cache are deleted after 7 days, unless you apply shop again",
        "JACO keeps secret password for as long as shop has data",
    ];
    assert_eq!(notices(SITE), expected);
    let without_data = ["shop has no data, so JACO deletes secret password with it"];
    assert_eq!(notices("app: {image: app}"), without_data);
}

/// Lets `a` report that the container of the database has no anonymous volume.
fn report_container(world: &mut World) {
    let instance = world.state.instances_of(&"shop-db-0".into()).next().unwrap();
    let status = &instance.status;
    let mut report =
        jaco_fixtures::instance_report(instance.id.clone(), status.state, status.since);
    report.container_id = Some("container".into());
    let report = Command::Report { node: "a".into(), instances: vec![report], volumes: Vec::new() };
    world.send(report).unwrap();
}

#[test]
fn the_anonymous_volume_that_a_named_one_replaces_stays_listed() {
    let unused = |world: &World| {
        Vec::from_iter(world.state.unused_anonymous().iter().map(UnusedAnonymous::name))
    };
    let anonymous = "db: {image: 'postgres:15'}";
    let named = "db: {image: 'postgres:15', volumes: ['data:/var/lib/postgresql/data']}";
    for is_deleted_first in [true, false] {
        let mut world = World::crowded(anonymous);
        if is_deleted_first {
            world.delete(false);
        }
        world.apply(&world.compile(named));
        report_container(&mut world);
        assert_eq!(world.nodes_of("db"), ["a"]);
        world.pass_days(8);
        assert_eq!(unused(&world), ["jaco_shop-db-0_*"]);
        world.delete(false);
        world.pass_days(8);
        assert_eq!(unused(&world), ["jaco_shop-db-0_*"]);
        world.apply(&world.compile(anonymous));
        assert_eq!(world.nodes_of("db"), ["a"]);
        assert_eq!(unused(&world), [""; 0]);
    }
}

#[test]
fn a_replaced_volume_does_not_hold_a_database_whose_named_one_has_moved() {
    let named = "db: {image: 'postgres:15', volumes: ['data:/var/lib/postgresql/data']}";
    let mut world = World::crowded("db: {image: 'postgres:15'}");
    world.apply(&world.compile(named));
    report_container(&mut world);
    world.delete(false);
    let name = "jaco_shop_data".to_owned();
    let mut volume = world.state.volumes.remove(&(name.clone(), "a".into())).unwrap();
    Arc::make_mut(&mut volume).node = "b".into();
    world.state.volumes.insert((name, "b".into()), volume);

    world.apply(&world.compile(named));
    assert_eq!(world.nodes_of("db"), ["b"]);
    let unused = world.state.unused_anonymous();
    assert_eq!(Vec::from_iter(unused.iter().map(|unused| unused.node.as_str())), ["a"]);
}
