//! Tests of the rollback of code and data, with two groups on two nodes.

mod discarded;
mod interruptions;
mod kinds_of_data;

use crate::world::availability::HELD_THROUGHOUT;
use crate::world::{World, data, fault, shop, specs};
use jaco_fixtures::data::{backup, change, group_key, report};
use jaco_model::command::{Command, DataChange, DataReport, Reply, Rollback};
use jaco_model::entity::{DataOperation, DataPhase, InstanceState, Part, Role};
use jaco_model::local_backup::{LocalBackup, LocalRepository, RepositoryKey};
use jaco_model::new_code::DeployBackup;
use jaco_model::spec::DeploymentSpec;
use jaco_model::{ErrorCode, Fault, NodeId, Revision, WallMs};
use std::time::Duration;

const DB: &str = "db volume=data hosts=a";
const FILES: &str = "files volume=uploads hosts=b";
const TO_FIRST: &str = "`jaco rollback shop --restore-data --to 1`";

fn revision(services: &[&str]) -> DeploymentSpec {
    let mut spec = specs::deployment("shop");
    for service in services {
        specs::add(&mut spec, service);
    }
    spec
}

/// Returns a cluster whose revision 2 has run a new `web`, which reaches all data.
fn deployed() -> World {
    let mut world = World::new(2);
    world.apply(revision(&[DB, FILES, "web image=1"])).unwrap();
    world.converge();
    deploy(&mut world, &[DB, FILES, "web image=2"]);
    world
}

fn deploy(world: &mut World, services: &[&str]) {
    deploy_spec(world, revision(services), &[]);
}

/// The backups also have the volumes `of_images`.
fn deploy_spec(world: &mut World, spec: DeploymentSpec, of_images: &[Part]) {
    let mut request = jaco_fixtures::apply_request(spec);
    request.origin.directory = "/srv/shop".to_owned();
    world.send_unchanged(Command::Apply(Box::new(request))).unwrap();
    let code = world.state.pending_code(&shop()).unwrap().clone();
    let before = world.state.at_revision(&shop(), code.previous).unwrap();
    for node in code.backups.keys() {
        world.advance(Duration::from_secs(1));
        let time = WallMs(world.clock().wall.0);
        let mut groups = before.groups_of(&shop());
        groups.retain(|group| group.node.as_ref() == Some(node));
        let parts = groups.into_iter().flat_map(|group| group.parts).map(|(part, _)| part);
        let mut backup = backup(time, parts.chain(of_images.iter().cloned()).collect());
        backup.contents.revision = code.previous.0;
        let outcome = DeployBackup::Stored { id: backup.id.clone(), time, omissions: Vec::new() };
        store(world, node, LocalBackup { backup, request: Some(code.request) });
        let stored =
            DataReport::DeployBackup { deployment: shop(), request: code.request, outcome };
        world.send(report(node, stored)).unwrap();
    }
    settle(world);
}

fn repository_key(world: &World, node: &NodeId) -> RepositoryKey {
    let incarnation = world.state.incarnation_of(&shop()).unwrap();
    RepositoryKey { deployment: shop(), incarnation, node: node.clone() }
}

fn store(world: &mut World, node: &NodeId, local: LocalBackup) {
    let key = repository_key(world, node);
    let attempted_at = local.backup.time;
    let old = world.state.local_repositories.get(&key);
    let mut backups = old.map(|old| old.backups.clone()).unwrap_or_default();
    backups.push(local);
    let repository = LocalRepository {
        key,
        backups,
        size: 1_000,
        attempted_at,
        omissions: Vec::new(),
        is_erased: false,
    };
    world.send(report(node, DataReport::LocalRepository(Box::new(repository)))).unwrap();
}

fn settle(world: &mut World) {
    world.converge();
    while data::work(world, false) {
        world.state.check().unwrap();
        world.converge();
        world.state.check().unwrap();
    }
    world.advance(Duration::from_secs(1));
}

fn plain(to: u64) -> Rollback {
    Rollback { to: Some(Revision(to)), ..jaco_fixtures::rollback_request("shop") }
}

fn automatic(to: u64) -> Command {
    Command::Rollback(Rollback { cause: Some(fault("unhealthy", None)), ..plain(to) })
}

fn command(world: &World, to: Option<u64>) -> Command {
    let way = world.state.way_back(&shop(), to.map(Revision)).unwrap();
    Command::Rollback(Rollback { undo: Some(Box::new(way.choice())), ..plain(way.to.0) })
}

fn undo(world: &mut World, to: Option<u64>) {
    let command = command(world, to);
    world.send(command).unwrap();
    settle(world);
}

fn refusal(world: &World, to: u64) -> Fault {
    world.state.way_back(&shop(), Some(Revision(to))).unwrap_err()
}

fn operation(world: &World, service: &str) -> DataOperation {
    let mut all = world.state.data_operations.values();
    DataOperation::clone(all.rfind(|own| own.group.service.as_str() == service).unwrap())
}

fn phases(world: &World) -> [DataPhase; 2] {
    ["db", "files"].map(|service| operation(world, service).phase)
}

fn fill(world: &mut World, service: &str) {
    let DataOperation { id, node, .. } = operation(world, service);
    world.send(report(&node, DataReport::Filled { operation: id, anonymous: Vec::new() })).unwrap();
}

/// Returns the image of the running `web`, and the numbers of the copies in use.
fn running(world: &World) -> (String, Vec<u32>) {
    assert_eq!(world.placed().len(), 3, "{:?}", world.placed());
    let mut instances = world.state.instances.values();
    let web = instances.find(|instance| instance.service.as_str() == "web").unwrap();
    let primaries = world.state.volume_copies.values().filter(|copy| copy.role == Role::Primary);
    (web.image.reference.clone(), primaries.map(|copy| copy.key.number).collect())
}

#[test]
fn nothing_stops_before_all_is_filled_and_nothing_starts_before_all_is_marked() {
    let mut world = deployed();
    let command = command(&world, None);
    let started = world.send(command.clone()).unwrap();
    fill(&mut world, "db");
    world.converge();
    assert_eq!(phases(&world), [DataPhase::Filled, DataPhase::Waiting]);
    assert_eq!(running(&world), ("2".to_owned(), Vec::new()));
    assert_eq!(world.send(command.clone()), Ok(started), "the same command joins the work");

    fill(&mut world, "files");
    world.converge();
    assert_eq!(phases(&world), [DataPhase::Switched; 2]);
    assert_eq!(world.state.deployments[&shop()].revision, Revision(3));
    assert!(world.placed().is_empty(), "web stops too, although it mounts nothing");

    settle(&mut world);
    assert_eq!(running(&world), ("1".to_owned(), vec![1, 1]));
    assert!(matches!(world.send(command), Ok(Reply::Revised { changed: false, .. })));
}

#[test]
fn an_end_of_one_operation_before_the_switch_fails_all() {
    let interruptions: [fn(&World) -> Command; 3] = [
        |_| change(DataChange::Cancel { group: group_key("shop", "db", 0) }),
        |world| {
            let DataOperation { id, node, .. } = operation(world, "files");
            report(&node, DataReport::Failed { operation: id, fault: fault("internal", None) })
        },
        |_| automatic(1),
    ];
    for interruption in interruptions {
        for filled in [&[][..], &["db"][..], &["db", "files"][..]] {
            let mut world = deployed();
            world.send(command(&world, None)).unwrap();
            for service in filled {
                fill(&mut world, service);
            }
            world.pass();
            world.send(interruption(&world)).unwrap();
            assert_eq!(phases(&world), [DataPhase::Failed; 2]);
            settle(&mut world);
            assert!(running(&world).1.is_empty() && world.state.volume_copies.is_empty());
        }
    }
}

#[test]
fn a_node_that_is_lost_after_its_part_stops_nothing() {
    let mut world = deployed();
    world.send(command(&world, None)).unwrap();
    fill(&mut world, "db");
    world.set_alive("a", false);
    fill(&mut world, "files");
    assert_eq!(phases(&world), [DataPhase::Failed; 2]);
    assert_eq!(refusal(&world, 1).code, ErrorCode::NodeLost);
}

#[test]
fn an_undo_is_undone_by_its_retired_copies() {
    let mut world = deployed();
    undo(&mut world, None);
    assert!(world.send(automatic(2)).is_err(), "the undone code does not return by itself");
    undo(&mut world, None);
    assert_eq!(running(&world), ("2".to_owned(), vec![0, 0]));
    undo(&mut world, None);
    assert_eq!(running(&world), ("1".to_owned(), vec![1, 1]));

    // Revision 3 has retired the same copies, but revision 4 has written to them since.
    let hint = refusal(&world, 2).detail("hint").unwrap().to_owned();
    assert!(hint.contains("`jaco rollback shop --restore-data --to "), "{hint}");
}

#[test]
fn code_that_was_rolled_back_is_undone_to_before_the_first_failure() {
    let mut world = deployed();
    world.send(automatic(1)).unwrap();
    settle(&mut world);
    deploy(&mut world, &[DB, FILES, "web image=3"]);
    world.send(automatic(3)).unwrap();
    settle(&mut world);
    assert_eq!(world.state.way_back(&shop(), None).unwrap().to, Revision(3));
    assert!(world.state.ways_after_automatic_rollback(&shop()).contains(TO_FIRST));

    undo(&mut world, Some(1));
    assert_eq!(world.state.deployments[&shop()].revision, Revision(6));
    assert_eq!(running(&world), ("1".to_owned(), vec![1, 1]));
}

#[test]
fn each_group_returns_to_before_the_first_deploy_that_has_reached_it() {
    let mut world = World::new(2);
    world.apply(revision(&[DB, FILES, "web image=1 after=db"])).unwrap();
    world.converge();
    deploy(&mut world, &[DB, FILES, "web image=2 after=db"]);
    deploy(&mut world, &[DB, FILES, "web image=3 after=db after=files"]);
    let times = |to: u64| {
        let way = world.state.way_back(&shop(), Some(Revision(to))).unwrap();
        Vec::from_iter(way.groups.iter().map(|own| own.time))
    };
    assert!(times(1)[0] < times(2)[0]);
    assert_eq!(times(1)[1], times(2)[1]);
}

#[test]
fn a_plain_rollback_names_the_undo() {
    let mut world = deployed();
    world.send(Command::Rollback(plain(1))).unwrap();
    let warnings = jaco_reports::rollback_warnings(&world.state, &shop(), &|_| true);
    assert!(warnings.last().unwrap().detail("hint").unwrap().starts_with(TO_FIRST));
}

#[test]
fn no_job_runs_again() {
    let mut world = World::new(2);
    let finish_job = |world: &mut World| {
        let mut instances = world.state.instances.values();
        let job = instances.rfind(|own| own.service.as_str() == "migrate").unwrap().id.clone();
        world.report(&job, InstanceState::Completed, None, 0);
        settle(world);
        job
    };
    world.apply(revision(&[DB, "migrate image=1 job=rollback:run"])).unwrap();
    world.converge();
    finish_job(&mut world);
    deploy(&mut world, &[DB, "migrate image=2 job=rollback:run"]);
    let last = finish_job(&mut world);
    undo(&mut world, None);
    assert!(world.state.current(&shop()).unwrap().is_undo());
    let slot = &world.state.replicas[&last.replica];
    assert_eq!(slot.generation, last.generation);
}

#[test]
fn a_missing_backup_is_never_replaced_by_another() {
    let mut world = deployed();
    let shown = command(&world, None);
    world.apply(revision(&[DB, FILES, "web image=3"])).unwrap();
    settle(&mut world);
    let skipped = refusal(&world, 2);
    assert!(skipped.message.contains("--no-backup"), "{skipped}");
    let hint = skipped.detail("hint").unwrap();
    assert!(hint.contains("restore shop/db --target @local --at") && hint.contains(TO_FIRST));
    assert_eq!(world.send(shown).unwrap_err().code, ErrorCode::RevisionConflict);

    let node = world.node_id("b");
    let key = repository_key(&world, &node);
    world.send(report(&node, DataReport::LocalRepositoryGone { key, is_for_space: true })).unwrap();
    assert!(refusal(&world, 1).message.contains("has expired"));
    assert_eq!(world.state.undo_command(&shop(), Revision(2)), None);
    assert_eq!(refusal(&world, 0).code, ErrorCode::RevisionNotFound);
    assert_eq!(refusal(&world, 3).code, ErrorCode::Conflict);
}

#[test]
fn dropped_data_must_return_only_if_new_code_has_had_it() {
    let mut world = deployed();
    deploy(&mut world, &[DB, "web image=3"]);
    assert_eq!(world.state.way_back(&shop(), Some(Revision(2))).unwrap().groups.len(), 1);
    assert!(
        refusal(&world, 1).detail("hint").unwrap().starts_with("run `jaco rollback shop --to 2`")
    );
}

#[test]
fn only_the_copies_of_an_undo_expire_without_a_target() {
    let mut world = deployed();
    undo(&mut world, None);
    let n_expiring = |world: &World| {
        let copies = world.state.volume_copies.values();
        copies.filter(|copy| world.state.copy_expires_at(copy).is_some()).count()
    };
    assert_eq!(n_expiring(&world), 2);
    assert_eq!(data::run(&mut world, &revision(&[]), "promote db 0"), "");
    settle(&mut world);
    assert_eq!(n_expiring(&world), 1);
    assert!(!world.state.has_returned_to(&shop(), Revision(1)));
}

#[test]
fn the_copies_of_an_undo_expire_also_without_their_revision() {
    for is_deleted in [false, true] {
        let mut world = deployed();
        undo(&mut world, None);
        if is_deleted {
            world
                .send(Command::Delete { deployment: shop(), volumes: false, purge: false })
                .unwrap();
        } else {
            for setting in 0..3 {
                let web = format!("web image=1 env=SETTING:{setting}");
                world
                    .apply(DeploymentSpec { history: Some(1), ..revision(&[DB, FILES, &web]) })
                    .unwrap();
                settle(&mut world);
            }
        }
        settle(&mut world);
        assert_eq!(world.state.revision(&shop(), Revision(3)).is_none(), is_deleted);
        let mut roles_after = |days: u64| {
            world.advance(Duration::from_hours(days * 24));
            settle(&mut world);
            Vec::from_iter(world.state.volume_copies.values().map(|copy| copy.role))
        };
        assert_eq!(roles_after(6), [Role::Retired, Role::Primary, Role::Retired, Role::Primary]);
        assert_eq!(roles_after(2), [Role::Primary; 2]);
    }
}

#[test]
fn code_that_has_never_run_is_no_target() {
    let mut world = deployed();
    world.send_unchanged(jaco_fixtures::apply(revision(&[DB, FILES, "web image=3"]))).unwrap();
    deploy(&mut world, &[DB, FILES, "web image=4"]);
    assert!(refusal(&world, 3).message.contains("has never run"));
    assert_eq!(world.state.way_back(&shop(), None).unwrap().to, Revision(2));
}

#[test]
fn each_service_is_away_from_its_stop_until_it_serves_the_old_revision() {
    let mut world = deployed();
    world.record_states();
    undo(&mut world, None);
    for service in ["db", "files", "web"] {
        assert_eq!(world.availability(service), HELD_THROUGHOUT, "{service}");
    }
}
