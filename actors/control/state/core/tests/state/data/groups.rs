//! Tests of the data groups that follow from a spec.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use crate::data::backups::{World, back_up, spec, with};
use jaco_fixtures::data::{backup_spec, mount};
use jaco_fixtures::{self as fixtures, bind};
use jaco_model::data::{self, DataSource};
use jaco_model::entity::Slot;
use jaco_model::spec::{DeploymentSpec, Mount, ServiceMode, ServiceSpec};
use jaco_model::{ErrorCode, Fault};
use jaco_state::DataGroup;
use proptest::prelude::*;
use std::collections::BTreeSet;

/// Describes each group as `key: services: sources`.
fn groups(spec: DeploymentSpec) -> Vec<String> {
    let mut world = World::new();
    world.local(fixtures::apply(spec));
    let describe = |group: DataGroup| {
        let source = |(_, source): &(_, DataSource)| match source {
            DataSource::Volume { name, .. } | DataSource::Directory(name) => name.clone(),
            DataSource::File(name) => format!("file {name}"),
            DataSource::Anonymous(replica) => format!("anonymous of {replica}"),
        };
        let services: Vec<_> = group.services.iter().map(ToString::to_string).collect();
        let sources: Vec<_> = group.parts.iter().map(source).collect();
        format!("{}: {}: {}", group.key, services.join(" "), sources.join(" "))
    };
    world.state().groups_of(&"shop".into()).into_iter().map(describe).collect()
}

fn scaled(replicas: u32, change: fn(&mut jaco_model::spec::VolumeSpec)) -> DeploymentSpec {
    let mut spec = spec("shop", &[("db", vec![mount("data")])]);
    change(spec.volumes.get_mut("data").unwrap());
    with(spec, "db", |service| service.mode = ServiceMode::Replicated { replicas })
}

#[test]
fn data_links_services_also_through_a_third_one() {
    let reader = Mount { read_only: true, ..bind("/srv/shop/files/public") };
    let monitor = Mount { read_only: true, ..bind("/") };
    let spec = spec(
        "shop",
        &[
            ("app", vec![mount("data"), bind("/srv/shop/files"), bind("/srv/shop/files/tmp")]),
            ("cache", vec![mount("cache")]),
            ("db", vec![mount("data"), bind("/var/run/docker.sock")]),
            ("monitor", vec![monitor]),
            ("proxy", vec![reader]),
        ],
    );
    let spec = with(spec, "db", |service| service.backup = Some(backup_spec("offsite")));
    let all = [
        "shop/db: db app proxy: jaco_shop_data /srv/shop/files",
        "shop/cache: cache: jaco_shop_cache",
    ];
    assert_eq!(groups(spec), all);
}

#[test]
fn replicas_are_one_group_only_if_they_share_their_data() {
    let one = ["shop/db: db: jaco_shop_data"];
    assert_eq!(groups(scaled(0, |_| {})), one);
    assert_eq!(groups(scaled(2, |volume| volume.shared = true)), one);
    let own = ["shop/db: db: jaco_shop_data_0", "shop/db@1: db: jaco_shop_data_1"];
    assert_eq!(groups(scaled(2, |volume| volume.per_replica = true)), own);
}

#[test]
fn the_command_that_cancels_names_the_first_replica_only_beside_others() {
    let mut single = World::running(mount("data"), "read");
    single.local(back_up("shop"));
    let backup = &single.state().data_operations[&1];
    let command = single.state().cancel_command(backup).unwrap();
    assert_eq!(command, "jaco volume backup shop/db --cancel");

    let mut several = World::new();
    several.local(fixtures::apply(scaled(2, |volume| volume.per_replica = true)));
    let command = several.state().cancel_command(backup).unwrap();
    assert_eq!(command, "jaco volume backup shop/db --replica 0 --cancel");
}

#[test]
fn replicas_on_one_node_share_a_plain_volume() {
    let mut world = World::new();
    world.local(fixtures::apply(scaled(2, |_| {})));
    let find = |world: &World, slot: Option<Slot>| -> Result<String, Fault> {
        Ok(world.state().find_group(&"shop".into(), &"db".into(), slot.as_ref())?.key.to_string())
    };
    assert_eq!(find(&world, None).unwrap_err().code, ErrorCode::ValidationFailed);
    world.start("shop", "db", 0);
    world.start("shop", "db", 1);
    assert_eq!(find(&world, None).unwrap(), "shop/db");
    assert_eq!(find(&world, Some(Slot::Index(1))).unwrap(), "shop/db");
    assert_eq!(find(&world, Some(Slot::Index(2))).unwrap_err().code, ErrorCode::NotFound);
    let group = world.state().groups_of(&"shop".into()).remove(0);
    assert_eq!(world.state().group_instances(&group).len(), 2);
}

#[test]
fn only_data_on_the_nodes_disks_is_a_part() {
    fn set(volume: &mut jaco_model::spec::VolumeSpec, options: &[(&str, &str)]) {
        volume.driver_opts = options.iter().map(|(k, v)| ((*k).into(), (*v).into())).collect();
    }
    assert!(groups(scaled(1, |volume| set(volume, &[("type", "nfs")]))).is_empty());
    assert!(groups(scaled(1, |volume| set(volume, &[("type", "tmpfs")]))).is_empty());
    let bound = scaled(1, |volume| set(volume, &[("o", "bind"), ("device", "/srv/db/")]));
    assert_eq!(groups(bound), ["shop/db: db: /srv/db"]);
}

#[test]
fn a_group_has_one_backup() {
    let spec = spec("shop", &[("app", vec![mount("data")]), ("db", vec![mount("data")])]);
    let back_up = |service: &mut ServiceSpec| service.backup = Some(backup_spec("offsite"));
    let spec = with(with(spec, "app", back_up), "db", back_up);
    let fault = World::new().0.run(fixtures::apply(spec)).unwrap_err();
    assert_eq!((fault.code, fault.detail("service")), (ErrorCode::ValidationFailed, Some("db")));
}

/// Volumes, and directories that are nested, broad, of the system, or named by a template.
fn any_mount() -> impl Strategy<Value = Mount> {
    let sources = "a b c / /srv /srv/a /srv/a/b /srv/a/c /srv/a/b/c /srv/ab /run/a /run/media/a /data \
                   /data/0 /data/1 /data/{{.Task.Slot}} /data/{{.Task.ID}} /data/a.sock";
    let source = prop::sample::select(Vec::from_iter(sources.split(' ')));
    (source, any::<bool>()).prop_map(|(source, read_only)| {
        let plain = if source.starts_with('/') { bind(source) } else { mount(source) };
        Mount { read_only, ..plain }
    })
}

proptest! {
    #[test]
    fn the_groups_are_those_that_a_comparison_of_all_mounts_finds(
        mounts in prop::collection::vec(prop::collection::vec(any_mount(), 0..3), 1..9),
    ) {
        let services = Vec::from_iter("s t u v w x y z".split(' ').zip(mounts));
        let spec = spec("shop", &services);
        let names = |group: Vec<&ServiceSpec>| {
            BTreeSet::from_iter(group.into_iter().map(|service| service.name.clone()))
        };
        let searched = |service| names(data::linked_to(&spec, service, spec.services.values()));
        let expected = BTreeSet::from_iter(spec.services.values().map(searched));
        let found = Vec::from_iter(data::groups(&spec).into_iter().map(names));
        prop_assert_eq!(found, Vec::from_iter(expected));
    }

    #[test]
    fn the_mounts_that_reach_some_data_are_those_that_a_search_finds(
        mounts in prop::collection::vec(any_mount(), 0..9),
        wanted in any_mount(),
    ) {
        let other = spec("shop", &[("web", vec![wanted])]);
        let source = &data::declared_data(&other, &other.services["web"])[0].source;
        let spec = spec("shop", &[("db", mounts)]);
        let all = data::declared_data(&spec, &spec.services["db"]);
        let n_expected = all.iter().filter(|used| used.reaches(source)).count();
        prop_assert_eq!(data::MountedData::of(&spec).reaching(source).count(), n_expected);
    }
}
