//! An apply that adds, changes or removes the top-level `standby` and `backup`.

use crate::actions;
use crate::world::{World, shop};
use jaco_api_core::{Options, Scenario, describe_changes, plan};
use jaco_fixtures as fixtures;
use jaco_model::command::{Command, Step};
use jaco_model::entity::{NodeStatus, Rollout, RolloutState};

const BOTH: &str = "standby: manual, backup: {to: offsite}";

/// Returns `db` and `web`, each with a volume and these keys.
fn site(db: &str, web: &str) -> String {
    format!(
        "db: {{image: app, volumes: ['data:/data'], x-jaco: {{{db}}}}}, \
         web: {{image: app, volumes: ['other:/files'], x-jaco: {{{web}}}}}"
    )
}

fn on(host: &str) -> String {
    format!("constraints: ['node.hostname == {host}']")
}

/// Returns a world with the data of `db` on `a`, and that of `web` on `host`, without constraints.
fn with_web_on(host: &str) -> World {
    let mut world = World::running(&site(&on("a"), &on(host)));
    world.apply(&world.compile(&site("", "")));
    world
}

fn gathered() -> World {
    let mut world = with_web_on("a");
    world.apply(&world.compile_with(BOTH, &site("", "")));
    world
}

#[track_caller]
fn assert_refused(world: &World, services: &str, expected: &str) {
    let outcome = world.try_decide(&world.compile_with(BOTH, services), Options::default());
    let fault = outcome.map(drop).unwrap_err();
    let text = format!("{} | {}", fault.message, fault.detail("hint").unwrap());
    assert!(text.contains(expected), "{text}");
}

fn changes(world: &World, keys: &str, services: &str) -> Vec<String> {
    let decision = world.decide(&world.compile_with(keys, services), Options::default());
    decision.data_changes().map(|change| change.message.clone()).collect()
}

#[test]
fn adding_and_removing_the_keys_replaces_no_container() {
    let mut world = with_web_on("a");
    let instances = |world: &World| Vec::from_iter(world.state.instances.keys().cloned());
    let running = instances(&world);
    for (keys, verb) in [(BOTH, "add"), ("", "remove")] {
        let before = world.state.clone();
        let spec = world.compile_with(keys, &site("", ""));
        assert_eq!(actions(&world, &spec, &Scenario::default()), ["keep"; 2]);
        world.apply(&spec);
        assert_eq!(instances(&world), running);
        assert_eq!(
            describe_changes(
                before.current(&shop()).unwrap(),
                world.state.current(&shop()).unwrap()
            ),
            ["standby", "backup"].map(|key| format!("{verb} the project's {key}"))
        );
    }
}

#[test]
fn replicas_keep_their_shared_volume_without_the_keys() {
    let mut world = World::running("proxy: {image: app}");
    let services = "web: {image: app, volumes: ['./up:/files'], scale: 3}";
    world.apply(&world.compile_with(BOTH, services));
    assert_eq!(world.state.volumes.len(), 1);
    assert_eq!(actions(&world, &world.compile(services), &Scenario::default()), ["keep"; 3]);
}

#[test]
fn the_plan_names_the_services_with_included_data() {
    let world = with_web_on("b");
    let spec = world.compile_with(BOTH, &(site("", "data: separate") + ", proxy: {image: app}"));
    let decision = world.decide(&spec, Options::default());
    let preview = plan(&world.state, &decision, &Scenario::default()).unwrap();
    assert_eq!(preview.project_data.unwrap().services, ["db"]);
}

#[test]
fn data_on_two_nodes_is_refused_with_the_command_that_gathers_it() {
    let mut world = with_web_on("b");
    assert_refused(&world, &site("", ""), "db on a; web on b | run `jaco move shop/ --to a`");
    assert_refused(&world, &site("", &on("b")), "| run `jaco move shop/ --to b`");
    world.set_status("b", NodeStatus::Down);
    assert_refused(&world, &site("", ""), "b cannot send its data");
}

#[test]
fn the_advice_begins_with_a_paused_rollout_that_the_move_would_wait_for() {
    let mut world = with_web_on("b");
    let changed = site("", "").replace("web: {", "web: {command: [fail], ");
    let decision = world.decide(&world.compile(&changed), Options::default());
    world.send(Command::Apply(Box::new(decision.command))).unwrap();
    let to = world.state.deployments[&shop()].revision;
    let state = RolloutState::Paused;
    let rollout = Rollout { service: "web".into(), to, state, ..fixtures::rollout() };
    world.send(fixtures::schedule(vec![Step::SetRollout { rollout }])).unwrap();
    let expected = format!(
        "| shop/web cannot move while the rollout of shop/web is paused, so first, without this \
         change, correct the cause and apply again, or run `jaco rollback shop --to {}`; then run \
         `jaco move shop/ --to a`, and apply again",
        to.0 - 1
    );
    assert_refused(&world, &changed, &expected);
}

#[test]
fn the_command_leaves_separate_data_where_it_is() {
    let mut world = with_web_on("b");
    let keys = format!("data: separate, {}", on("c"));
    let search = format!(", search: {{image: app, volumes: ['each:/index'], x-jaco: {{{keys}}}}}");
    let services = site("", "") + &search;
    world.apply(&world.compile(&services));
    assert_refused(&world, &services, "| run `jaco move shop/web --to a`");
}

#[test]
fn replicas_with_a_directory_on_each_node_are_not_told_to_move() {
    let services = "web: {image: app, volumes: ['/srv/files:/files'], scale: 2}";
    assert_refused(&World::running(services), services, "which no move can merge");
}

#[test]
fn start_first_ends_anonymous_volumes_only_with_the_keys_and_a_warning() {
    let web = "image: app, volumes: ['common:/files', /cache]";
    let world = World::running(&format!("web: {{{web}}}"));
    let services = format!("web: {{{web}, deploy: {{update_config: {{order: start-first}}}}}}");
    assert!(!world.compile(&services).services["web"].has_explicit_start_first());
    assert!(changes(&world, BOTH, &services).concat().contains("/cache"));
}

#[test]
fn the_advice_heeds_the_deployed_placement() {
    let world = World::running(&site(&on("a"), &on("b")));
    assert_refused(&world, &site("", ""), "first apply a placement that also allows a");
}

#[test]
fn constraints_without_a_common_node_are_named() {
    let expected = "db wants node.hostname==a; web wants node.hostname==b";
    assert_refused(&World::new(), &site(&on("a"), &on("b")), expected);
}

#[test]
fn a_member_may_exclude_the_node_of_the_data_only_while_that_is_lost() {
    let mut world = gathered();
    let services = site("", &on("c"));
    assert_refused(&world, &services, "web wants node.hostname==c | run `jaco move shop/ --to c`");
    world.set_status("a", NodeStatus::Down);
    world.decide(&world.compile_with(BOTH, &services), Options::default());
}

#[test]
fn standbys_of_different_instants_draw_a_warning() {
    let world = World::new();
    let warns = |keys: &str, services: &str, text: &str| {
        let decision = world.decide(&world.compile_with(keys, services), Options::default());
        decision.warnings.iter().any(|warning| warning.message.contains(text))
    };
    let auto = "standby: auto";
    assert!(warns("", &site(auto, auto), "are of different instants"));
    assert!(!warns(auto, &site("", ""), "are of different instants"));
}

#[test]
fn keys_that_move_to_the_top_take_no_protection_away() {
    let mut world = with_web_on("a");
    world.apply(&world.compile(&site(BOTH, "")));
    assert_eq!(changes(&world, BOTH, &site("", "")), [""; 0]);
}

#[test]
fn each_loss_of_protection_is_a_change_to_data() {
    let world = gathered();
    assert_eq!(changes(&world, BOTH, &site("", "")), [""; 0]);
    for (keys, web, expected) in [
        ("standby: manual", "", "ends the backups of shop/db"),
        (BOTH, "data: separate", "gives up the standby of shop/web"),
        (BOTH, "data: separate, standby: manual", "at another instant than that of shop/web"),
        (BOTH, "backup: {exclude: thumbs}", "excludes more files from the backups of shop/web"),
        ("standby: {exclude: thumbs}", "", "excludes more files from the standby of shop/db"),
        (BOTH, "replicas: 0", "the data of shop/web on a is unused"),
    ] {
        let found = changes(&world, keys, &site("", web));
        assert!(found.iter().any(|change| change.contains(expected)), "{web}: {found:?}");
    }
}

#[test]
fn a_renamed_member_keeps_the_protection_of_the_project() {
    // The second image also has an anonymous volume.
    for (image, count) in [("app", 0), ("nested", 1)] {
        let member = |name: &str| format!("{name}: {{image: {image}, volumes: ['data:/data']}}");
        let mut world = World::running(&member("db"));
        world.apply(&world.compile_with(BOTH, &member("db")));
        let found = changes(&world, BOTH, &member("postgres"));
        assert_eq!(found.len(), count, "{found:?}");
        assert!(found.iter().all(|change| change.contains("anonymous volume")), "{found:?}");
    }
}
