//! The rule of one owner: who may start beside whom on one volume or host path.

use crate::feature_level::raise_level;
use crate::fixture::{
    Harness, START, add, apply_command, apply_request, instance, instance_report, node, place,
    schedule, service,
};
use jaco_model::command::{Command, InstanceReport};
use jaco_model::entity::{InstanceState, Node, NodeStatus, Slot};
use jaco_model::spec::{Mount, MountKind, ServiceSpec, VolumeSpec};
use jaco_model::{NodeId, WallMs, level};
use jaco_queries::Access::{Shared, Tolerated, Wait};
use jaco_queries::{Access, Claim, SHARE_LABEL, Writer};
use jaco_state::ownership::{DataMount, DataUser};
use std::sync::Arc;

/// Parses `name` or `name:path`.
fn parse(word: &str) -> ServiceSpec {
    let (name, path) = word.split_once(':').unwrap_or((word, ""));
    let mut spec = service(name, 1);
    spec.container.mounts.extend((!path.is_empty()).then(|| jaco_fixtures::bind(path)));
    spec
}

fn apply(harness: &mut Harness, deployment: &str, services: &str) {
    let services = services.split_whitespace().map(parse).collect();
    harness.run(apply_command(deployment, services)).expect("the test set it up");
}

/// Returns a cluster in which `shop` runs its service `db`.
fn running(services: &str) -> Harness {
    let mut harness = Harness::initialised();
    apply(&mut harness, "shop", services);
    harness
        .run(schedule(vec![add("shop", "db", 0), place("shop-db-0", 1, "n1", 1)]))
        .expect("the test set it up");
    harness
}

/// Judges a replica of a current service against `other`. `run` is its container's last run.
fn access(
    harness: &Harness,
    (deployment, name): (&str, &str),
    run: Option<(u64, u64)>,
    other: Writer,
) -> Option<Access> {
    let state = &harness.state;
    let spec = &*state.current(&deployment.into()).expect("the test set it up").spec;
    let service = spec
        .services
        .values()
        .find(|service| service.name.as_str() == name)
        .expect("the test set it up");
    let user = DataUser { spec, service, slot: &Slot::Index(0) };
    let (started_at, exited_at) = run.map(|(from, to)| (WallMs(from), WallMs(to))).unzip();
    let container = Writer { mounts: user.mounts(), started_at, exited_at, ..Writer::default() };
    let node = &NodeId::from("n1");
    let claim = Claim { state, node, user, current: Some(spec), container: &container };
    claim.overlaps(&[other]).first().map(|overlap| overlap.access)
}

fn old_db(harness: &Harness) -> Writer {
    Writer::of(&harness.state, &harness.state.instances[&instance("shop-db-0.g1")])
        .expect("the test set it up")
}

fn foreign(source: &str, real: &str) -> Writer {
    let mount = DataMount { source: source.into(), real: real.into(), target: "/x".into() };
    Writer { name: "other".into(), mounts: vec![mount], ..Writer::default() }
}

#[test]
fn a_service_waits_for_one_that_leaves_its_data() {
    for (before, after, expected) in [
        ("db:/srv/pg", "new:/srv/pg", Some(Wait)),
        ("db:/srv/pg", "new:/srv/x/../pg/", Some(Wait)),
        ("db:/srv/pg", "new:/srv/pg/16", Some(Wait)),
        ("db:/srv/pg/16", "new:/srv/pg", Some(Wait)),
        ("db:/srv", "new:/srv/pg", Some(Wait)),
        ("db:/srv/pg", "new:/srv/pg2", None),
        // A split, a merge, and a second service of the same revision.
        ("db:/srv/pg", "db new:/srv/pg", Some(Wait)),
        ("db:/srv/pg new:/srv/pg", "new:/srv/pg", Some(Wait)),
        ("db:/srv/pg", "db:/srv/pg new:/srv/pg", Some(Shared)),
    ] {
        let mut harness = running(before);
        apply(&mut harness, "shop", after);
        let found = access(&harness, ("shop", "new"), None, old_db(&harness));
        assert_eq!(found, expected, "{before} -> {after}");
    }
}

#[test]
fn deployments_share_a_path_until_one_of_them_is_deleted() {
    let mut harness = running("db:/srv/pg");
    apply(&mut harness, "store", "db:/srv/pg");
    assert_eq!(access(&harness, ("store", "db"), None, old_db(&harness)), Some(Shared));
    harness
        .run(Command::Delete { deployment: "shop".into(), volumes: false, purge: false })
        .unwrap();
    assert_eq!(access(&harness, ("store", "db"), None, old_db(&harness)), Some(Wait));
}

#[test]
fn a_target_with_a_template_is_still_data() {
    let (mut harness, mut db) = (Harness::initialised(), parse("db:/srv/pg"));
    db.container.mounts[0].target = "/data/{{.Task.Slot}}".to_owned();
    harness.run(apply_command("shop", vec![db])).unwrap();
    harness.run(schedule(vec![add("shop", "db", 0), place("shop-db-0", 1, "n1", 1)])).unwrap();
    let mut old = old_db(&harness);
    old.mounts[0].target = "/data/1".to_owned();
    apply(&mut harness, "shop", "new:/srv/pg");
    assert_eq!(access(&harness, ("shop", "new"), None, old), Some(Wait));
}

#[test]
fn an_orphan_blocks() {
    let harness = running("db:/srv/pg");
    let orphan = Writer { instance: Some(instance("gone-db-0.g1")), ..old_db(&harness) };
    assert_eq!(access(&harness, ("shop", "db"), None, orphan), Some(Wait));
}

#[test]
fn a_foreign_container_blocks_only_the_data_that_it_names() {
    for (ours, (source, real), expected) in [
        ("/srv/pg", ("/srv/pg", "/srv/pg"), Some(Wait)),
        ("/srv/pg", ("/opt/link", "/srv/pg"), Some(Wait)),
        ("/srv/pg", ("bound_volume", "/srv/pg"), Some(Wait)),
        ("/data", ("/data/pg", "/data/pg"), Some(Wait)),
        ("/srv/pg", ("/srv", "/srv"), None),
        ("/srv/pg", ("/", "/"), None),
        ("/srv", ("/srv/pg", "/srv/pg"), None),
        ("/", ("/", "/"), None),
        ("/var/lib/docker", ("pg", "/var/lib/docker/volumes/pg/_data"), None),
        ("/var/run/docker.sock", ("/var/run/docker.sock", "/run/docker.sock"), None),
        ("/etc/localtime", ("/etc/localtime", "/usr/share/zoneinfo/UTC"), None),
    ] {
        let harness = running(&format!("db:{ours}"));
        let found = access(&harness, ("shop", "db"), None, foreign(source, real));
        assert_eq!(found, expected, "{ours} beside {source}");
    }
}

#[test]
fn a_read_only_mount_and_the_label_block_nothing() {
    let other = foreign("/srv/pg", "/srv/pg");
    let mut harness = running("db:/srv/pg");
    let labelled = Writer { shares: true, ..other.clone() };
    assert_eq!(access(&harness, ("shop", "db"), None, labelled), Some(Shared));
    let (mut db, mut reader) = (parse("db:/srv/pg"), parse("reader:/srv/pg"));
    db.labels.insert(SHARE_LABEL.to_owned(), "true".to_owned());
    reader.container.mounts[0].read_only = true;
    harness.run(apply_command("shop", vec![db, reader])).unwrap();
    assert_eq!(access(&harness, ("shop", "db"), None, other.clone()), Some(Shared));
    assert_eq!(access(&harness, ("shop", "reader"), None, other), None);
}

#[test]
fn a_restart_tolerates_only_a_foreign_container_that_it_ran_beside() {
    let harness = running("db:/srv/pg");
    // Our container ran from 100 to 200.
    for (case, created, exited, started, expected) in [
        ("runs since before", 10, None, 20, Tolerated),
        ("started meanwhile", 140, None, 150, Tolerated),
        ("ran until the same reboot", 10, Some(200), 300, Tolerated),
        ("started after the exit", 240, None, 250, Wait),
        ("started twice after the exit", 240, Some(260), 270, Wait),
        ("was stopped for the takeover, and revived by a reboot", 10, Some(90), 300, Wait),
    ] {
        let other = Writer {
            created_at: WallMs(created),
            started_at: Some(WallMs(started)),
            exited_at: exited.map(WallMs),
            ..foreign("/srv/pg", "/srv/pg")
        };
        assert_eq!(
            access(&harness, ("shop", "db"), Some((100, 200)), other),
            Some(expected),
            "{case}"
        );
    }
}

#[test]
fn a_path_with_a_template_is_the_path_of_its_replica() {
    for (new, expected) in [("new:/srv/1", Some(Wait)), ("new:/srv/2", None)] {
        let mut db = service("db", 1);
        db.container.mounts.push(jaco_fixtures::bind("/srv/{{.Task.Slot}}"));
        db.container.expands_mounts = true;
        let mut harness = Harness::initialised();
        harness.run(apply_command("shop", vec![db])).unwrap();
        harness.run(schedule(vec![add("shop", "db", 0), place("shop-db-0", 1, "n1", 1)])).unwrap();
        apply(&mut harness, "shop", new);
        assert_eq!(access(&harness, ("shop", "new"), None, old_db(&harness)), expected, "{new}");
    }
}

/// Builds a revision of `shop` whose only service writes to a volume of this file system type.
fn on_volume(name: &str, file_system: &str) -> Command {
    let mut spec = service(name, 1);
    let kind = MountKind::Volume { volume: "pg".to_owned(), no_copy: false, subpath: None };
    spec.container.mounts.push(Mount { kind, target: "/data".to_owned(), read_only: false });
    let (name, driver) = ("jaco_shop_pg".to_owned(), "local".to_owned());
    let driver_opts = [("type".to_owned(), file_system.to_owned())].into();
    let mut request = apply_request("shop", vec![spec]);
    let volume = VolumeSpec { name, driver, driver_opts, ..VolumeSpec::default() };
    request.spec.volumes.insert("pg".to_owned(), volume);
    Command::Apply(Box::new(request))
}

#[test]
fn a_start_waits_for_a_writer_of_a_network_volume_on_another_node() {
    for (file_system, name, status, waits) in [
        ("nfs", "renamed", NodeStatus::Ready, true),
        ("nfs", "renamed", NodeStatus::Down, false),
        ("nfs", "db", NodeStatus::Ready, false),
        ("ext4", "renamed", NodeStatus::Ready, false),
    ] {
        let mut harness = Harness::initialised();
        harness.run(on_volume("db", file_system)).unwrap();
        harness.run(schedule(vec![add("shop", "db", 0), place("shop-db-0", 1, "n1", 1)])).unwrap();
        harness.run(on_volume(name, file_system)).unwrap();
        let mut state = harness.state;
        for member in [Node { status, ..node("n1", "alpha") }, node("n2", "beta")] {
            state.nodes.insert(member.id.clone(), Arc::new(member));
        }
        let spec = &*state.current(&"shop".into()).unwrap().spec;
        let service = spec.services.values().next().unwrap();
        let user = DataUser { spec, service, slot: &Slot::Index(0) };
        let container = &Writer { mounts: user.mounts(), ..Writer::default() };
        let claim =
            Claim { state: &state, node: &"n2".into(), user, current: Some(spec), container };
        assert_eq!(
            claim.blocker(&[]).map(|fault| fault.message).as_deref(),
            waits.then_some("container shop-db-0.g1 on alpha writes to volume jaco_shop_pg"),
            "{name} on {file_system}, beside a node that is {status:?}"
        );
    }
}

#[test]
fn the_first_report_of_a_container_records_its_directory() {
    let mut harness = running("db:/srv/pg");
    raise_level(&mut harness, level::NEWEST);
    let mut recorded_after = |container_id| {
        let report =
            instance_report(instance("shop-db-0.g1"), InstanceState::Pending, WallMs(START));
        let instances = vec![InstanceReport { container_id, ..report }];
        harness.run(Command::Report { node: "n1".into(), instances, volumes: Vec::new() }).unwrap();
        let directories = &harness.state.nodes[&NodeId::from("n1")].directories;
        directories.iter().map(|directory| directory.path.clone()).collect::<Vec<_>>()
    };
    assert_eq!(recorded_after(None), [""; 0]);
    assert_eq!(recorded_after(Some("c1".to_owned())), ["/srv/pg"]);
}
