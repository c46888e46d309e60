//! A replica gets back to the anonymous volumes that it has left, or the changes to data say so.

use crate::world::{World, shop};
use jaco_api_core::{
    Facts, Need, Options, Pull, Requester, Scenario, Undecided, plan, restart_warnings, rollback,
    scale_warnings,
};
use jaco_endpoints::view::{RollbackRequest, Warning};
use jaco_model::command::{Command, NodeAction, RestartTarget};
use jaco_model::entity::NodeStatus;
use jaco_model::{ErrorCode, Fault, Millis};
use std::collections::{BTreeMap, BTreeSet};

const WEB: &str = "web: {image: app}";
const LEAVES_A: &str = "starts_without: shop-cache-0 moves to b without the data that it has on a";
const ON_A: &str = "placement: {constraints: ['node.hostname == a']}";
const ON_B: &str = "placement: {constraints: ['node.hostname == b']}";

fn services(deploy: &str) -> String {
    format!("{WEB}, cache: {{image: 'redis:7', deploy: {{{deploy}}}}}")
}

/// Returns a world in which everything runs on `a`, where no new replica would be placed.
fn crowded(deploy: &str) -> World {
    let mut world = World::new();
    world.manage(&["b", "c"], &NodeAction::Cordon);
    apply(&mut world, &services(deploy));
    world.manage(&["b", "c"], &NodeAction::Uncordon);
    world
}

/// Also restarts, because a placement alone moves no running replica.
fn apply(world: &mut World, services: &str) {
    world.apply(&world.compile(services));
    let target = RestartTarget::Deployment { deployment: shop() };
    world.send(Command::Restart { target, in_place: false }).unwrap();
    world.settle();
}

fn nodes_of_cache(world: &World) -> Vec<String> {
    let instances = world.state.instances.values();
    let own = instances.filter(|instance| instance.service.as_str() == "cache");
    own.map(|instance| instance.node.to_string()).collect()
}

fn changes(warnings: &[Warning]) -> Vec<String> {
    let line = |warning: &Warning| Some(format!("{}: {}", warning.data_change()?, warning.message));
    warnings.iter().filter_map(line).collect()
}

/// Rolls back, and returns the changes to data that were listed for it.
fn roll_back(world: &mut World) -> Vec<String> {
    changes(&roll_back_to(world, None))
}

fn roll_back_to(world: &mut World, to: Option<u64>) -> Vec<Warning> {
    let decision = world.decide_rollback(&RollbackRequest { to, ..RollbackRequest::default() });
    world.send(Command::Rollback(decision.command)).unwrap();
    world.settle();
    decision.warnings
}

fn scale(world: &mut World, replicas: u32) -> Vec<String> {
    let services = BTreeMap::from([("cache".into(), replicas)]);
    let warnings = scale_warnings(&world.facts(), &shop(), services.clone());
    world.send(Command::Scale { deployment: shop(), services }).unwrap();
    world.settle();
    changes(&warnings)
}

fn missed(world: &World, cause: &str) -> String {
    format!(
        "starts_without: shop-cache-0 runs on {} without the anonymous volumes that it has left on a{cause}",
        nodes_of_cache(world)[0]
    )
}

#[test]
fn dropped_slots_return_to_their_volumes() {
    for fewer in ["replicas: 0", "replicas: 1"] {
        let mut world = crowded("replicas: 2");
        apply(&mut world, &services(fewer));
        assert_eq!(roll_back(&mut world), [""; 0]);
        assert_eq!(nodes_of_cache(&world), ["a", "a"]);
        assert!(world.state.deployments["shop"].former_homes.is_empty());
    }
}

#[test]
fn the_rollback_of_a_placement_returns_to_the_volumes() {
    let mut world = crowded("");
    apply(&mut world, &services(ON_B));
    assert_eq!(
        roll_back(&mut world),
        [
            "unused: shop-cache-0 returns to its anonymous volumes on a, and leaves those on b unused"
        ]
    );
    assert_eq!(nodes_of_cache(&world), ["a"]);
}

#[test]
fn an_apply_and_a_rollback_to_it_keep_the_newer_volumes() {
    let mut world = crowded("");
    apply(&mut world, &services(ON_B));
    assert_eq!(world.data_changes(&services("")), [""; 0]);
    apply(&mut world, &services(""));
    apply(&mut world, &services(ON_B));
    world.roll_back();
    assert_eq!(nodes_of_cache(&world), ["b"]);
}

#[test]
fn a_way_back_to_a_node_that_is_down_is_listed() {
    for away in [WEB.to_owned(), services("replicas: 0"), services(ON_B)] {
        let mut world = crowded("");
        apply(&mut world, &away);
        world.set_status("a", NodeStatus::Down);
        world.settle();
        let of_apply = world.data_changes(&services(""));
        let of_rollback = roll_back(&mut world);
        assert_eq!(of_rollback, [missed(&world, ", which is unavailable")], "{away}");
        let stays = away == services(ON_B);
        assert_eq!(of_apply, if stays { Vec::new() } else { of_rollback }, "{away}");
    }
}

#[test]
fn a_rollback_lists_what_the_same_apply_would() {
    let mut world = World::running(WEB);
    apply(&mut world, &services(""));
    let of_apply = world.data_changes(WEB);
    assert!(of_apply[0].starts_with("deleted: "), "{of_apply:?}");
    assert_eq!(roll_back(&mut world), of_apply);
}

#[test]
fn a_rollback_names_the_images_that_it_could_not_read() {
    let mut world = World::running(WEB);
    apply(&mut world, &services(""));
    let request = RollbackRequest::default();
    let decide = |facts: &Facts| rollback::decide(&Requester::local(), &shop(), &request, facts);
    let mut facts = world.facts();
    let Err(Undecided::Needs(need)) = decide(&facts) else { panic!("it needs no image") };
    let Need::Layouts(queries) = *need else { panic!("it needs {need:?}") };
    for query in queries {
        assert_eq!(query.pull, Pull::Never);
        facts.layouts.insert(query, Err(Fault::new(ErrorCode::ImagePullFailed, "too slow")));
    }
    let warnings = decide(&facts).unwrap().warnings;
    assert!(warnings[0].message.starts_with("cannot tell where"), "{warnings:?}");
}

#[test]
fn scaling_lists_the_data_that_it_leaves_or_misses() {
    let mut world = crowded("");
    let left = scale(&mut world, 0);
    assert!(left.len() == 1 && left[0].starts_with("unused: "), "{left:?}");
    world.manage(&["a"], &NodeAction::Cordon);
    let listed = scale(&mut world, 1);
    assert_eq!(listed, [missed(&world, "")]);
}

#[test]
fn the_records_last_as_long_as_the_volumes() {
    for (away, n_records) in [(WEB.to_owned(), 0), (services("replicas: 0"), 1)] {
        let mut world = crowded("");
        apply(&mut world, &away);
        world.wait(Millis::secs(8 * 86_400));
        world.settle();
        assert_eq!(world.state.deployments["shop"].former_homes.len(), n_records, "{away}");
    }
}

fn with_command(deploy: &str) -> String {
    format!("{WEB}, cache: {{image: 'redis:7', command: [other], deploy: {{{deploy}}}}}")
}

fn label(world: &mut World, node: &str, value: &str) {
    let set = BTreeMap::from([("db".to_owned(), value.to_owned())]);
    world.manage(&[node], &NodeAction::Label { set, remove: BTreeSet::new() });
}

#[test]
fn the_apply_that_moves_a_replica_after_a_label_lists_it() {
    let labeled = "placement: {constraints: ['node.labels.db == yes']}";
    let mut world = World::new();
    label(&mut world, "a", "yes");
    apply(&mut world, &services(labeled));
    label(&mut world, "b", "yes");
    assert_eq!(world.data_changes(&with_command(labeled)), [""; 0]);
    label(&mut world, "a", "no");
    assert_eq!(world.data_changes(&with_command(labeled)), [LEAVES_A]);
}

#[test]
fn the_apply_that_moves_a_replica_after_a_constraint_lists_it_once() {
    let mut world = crowded("");
    let at_once = world.data_changes(&with_command(ON_B));
    world.apply(&world.compile(&services(ON_B)));
    assert_eq!(world.data_changes(&with_command(ON_B)), [LEAVES_A]);
    assert_eq!(at_once, [LEAVES_A]);
}

#[test]
fn a_rollback_that_misses_the_volumes_names_the_one_that_finds_them() {
    let mut world = crowded("");
    world.apply(&world.compile(&services(ON_B)));
    world.apply(&world.compile(&with_command(ON_B)));
    let warnings = roll_back_to(&mut world, None);
    assert_eq!(changes(&warnings), [missed(&world, "")]);
    let hint = &warnings.last().unwrap().details["hint"];
    assert_eq!(hint, "to use them, run `jaco rollback shop --to 1`");
    roll_back_to(&mut world, Some(1));
    assert_eq!(nodes_of_cache(&world), ["a"]);
}

#[test]
fn a_second_rollback_to_a_revision_works_like_the_first() {
    for deploy in [ON_A, ""] {
        let mut world = crowded(deploy);
        apply(&mut world, &services(ON_B));
        let first = changes(&roll_back_to(&mut world, Some(1)));
        apply(&mut world, &services(ON_B));
        let second = changes(&roll_back_to(&mut world, Some(1)));
        assert_eq!(nodes_of_cache(&world), ["a"], "{deploy}");
        assert_eq!(second, first);
        assert_eq!(first.len(), 1, "{first:?}");
    }
}

#[test]
fn a_replica_that_stays_with_its_data_blocks_no_commit() {
    let mut world = crowded(ON_A);
    apply(&mut world, &services(ON_B));
    world.roll_back();
    assert_eq!(world.data_changes(&services("")), [""; 0]);
    assert_eq!(world.data_changes(&with_command("")), [""; 0]);
}

#[test]
fn the_volumes_of_an_earlier_stay_are_named() {
    let mut world = World::running(&services(ON_B));
    apply(&mut world, &services(ON_A));
    apply(&mut world, &services(""));
    apply(&mut world, &services("replicas: 0"));
    world.set_status("a", NodeStatus::Down);
    world.manage(&["c"], &NodeAction::Cordon);
    let listed = roll_back(&mut world);
    let rest = ", which is unavailable; it gets the older volumes of an earlier stay on b";
    assert_eq!(listed, [missed(&world, rest)]);
}

#[test]
fn the_delay_for_a_node_names_the_new_volume() {
    let mut world = World::running(WEB);
    world.set_status("c", NodeStatus::Down);
    let mut spec = world.compile("web: {image: app, volumes: ['data:/data']}");
    let mut volume = spec.volumes["data"].clone();
    volume.name = "uploads".to_owned();
    spec.volumes.insert("data".to_owned(), volume);
    let options = Options { is_unattended: true, ..Options::default() };
    let delay = world.try_decide(&spec, options).map(drop).unwrap_err();
    assert!(delay.message.starts_with("the new volume data may "), "{delay:?}");
    assert!(delay.details["hint"].starts_with("the commit goes on when"), "{delay:?}");
}

#[test]
fn a_restart_lists_the_data_that_it_leaves() {
    let mut world = crowded("");
    world.apply(&world.compile(&services(ON_B)));
    let listed = |in_place| {
        let target = RestartTarget::Deployment { deployment: shop() };
        changes(&restart_warnings(&world.facts(), &shop(), Command::Restart { target, in_place }))
    };
    assert_eq!(listed(false), [LEAVES_A]);
    assert_eq!(listed(true), [""; 0]);
}

#[test]
fn a_plan_counts_the_volume_of_an_image_as_data_without_a_backup() {
    let world = crowded("");
    let decision = world.decide(&world.compile(&services("")), Options::default());
    let preview = plan(&world.state, &decision, &Scenario::default()).unwrap();
    assert_eq!(preview.plan.without_backup, [["cache"]]);
}
