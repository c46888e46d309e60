//! The rule of one owner: who may start beside whom on one volume or host path.

use crate::fixture::{Harness, add, apply_command, instance, place, schedule, service};
use jaco_model::command::Command;
use jaco_model::entity::Slot;
use jaco_model::spec::ServiceSpec;
use jaco_model::{NodeId, WallMs};
use jaco_state::ownership::Access::{Shared, Tolerated, Wait};
use jaco_state::ownership::{Access, Claim, DataMount, DataUser, SHARE_LABEL, Writer};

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
    let service =
        spec.services.values().find(|it| it.name.as_str() == name).expect("the test set it up");
    let user = DataUser { spec, service, slot: &Slot::Index(0) };
    let (started_at, exited_at) = run.map(|(from, to)| (WallMs(from), WallMs(to))).unzip();
    let container = Writer { mounts: user.mounts(), started_at, exited_at, ..Writer::default() };
    let node = &NodeId::from("n1");
    let claim = Claim { state, node, user, current: Some(spec), container: &container };
    claim.overlaps(&[other]).first().map(|it| it.access)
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
    harness.run(Command::Delete { deployment: "shop".into(), volumes: false }).unwrap();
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
