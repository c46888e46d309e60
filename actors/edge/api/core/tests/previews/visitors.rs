//! The sentence that says whether visitors wait or get errors during a planned stop.

use crate::world::{World, shop};
use jaco_api_core::visitors::{self, Stop, Work};
use jaco_api_core::work::Impact;
use jaco_api_core::{Cancellation, Options, Scenario, plan};
use jaco_endpoints::view::VisitorsView;
use jaco_fixtures as fixtures;
use jaco_model::command::{Command, NodeAction, RestartTarget};
use jaco_model::entity::Drain;
use jaco_model::{Millis, WallMs};
use std::sync::Arc;

const FOUR_SECONDS: &str = "Visitors of shop.example.com wait about 4 s, going by the last start.";
const NO_FIGURE: &str =
    "Visitors of shop.example.com wait for up to 30 s, and get errors if the stop lasts longer.";

/// Returns a site with these versions of its database, its application and an unused service.
fn site(db: u32, web: u32, stats: u32) -> String {
    format!(
        "db: {{image: app, environment: [V={db}], volumes: ['data:/data']}}, \
         web: {{image: web, environment: [V={web}], depends_on: [db], \
                x-jaco: {{routes: [{{domain: shop.example.com, port: 80}}]}}}}, \
         stats: {{image: app, environment: [V={stats}], volumes: ['other:/data']}}"
    )
}

/// Returns a world in which the database has been replaced once, with a start of these seconds.
fn observed(seconds: u64) -> World {
    let mut world = World::running(&site(0, 1, 1));
    set_start(&mut world, "db", 600);
    world.wait(Millis::secs(60));
    world.apply(&world.compile(&site(1, 1, 1)));
    set_start(&mut world, "db", seconds);
    world
}

/// Lets the containers of a service have started these seconds before they were ready.
fn set_start(world: &mut World, service: &str, seconds: u64) {
    let key = (shop(), service.into());
    for mut instance in Vec::from_iter(world.state.instances_of_service(&key).cloned()) {
        let status = &mut Arc::make_mut(&mut instance).status;
        status.started_at = Some(WallMs(status.since.0 - seconds * 1_000));
        world.state.instances.insert(instance.id.clone(), instance);
    }
}

fn text(views: &[VisitorsView]) -> String {
    Vec::from_iter(views.iter().map(|view| view.message.as_str())).join("\n")
}

/// Returns the forecast of a plan, and checks that the apply would give the same.
fn planned(world: &mut World, services: &str) -> Vec<VisitorsView> {
    let decision = world.decide(&world.compile(services), Options::default());
    let views = plan(&world.state, &decision, &Scenario::default()).unwrap().visitors;
    assert_eq!(of_command(world, decision.settled_command()), views);
    views
}

/// Returns the forecast in the response to a command, and leaves the world as it was.
fn of_command(world: &mut World, command: Command) -> Vec<VisitorsView> {
    let before = world.state.clone();
    world.send(command.clone()).unwrap();
    let after = std::mem::replace(&mut world.state, before.clone());
    let commands = [command];
    let impact = Impact::of(Arc::new(before), after, &commands).unwrap();
    impact.visitors(&commands, &Cancellation::default())
}

fn of_stop(world: &World, services: &[&str], work: Work) -> String {
    let stop = Stop::of_instances(&world.state, &shop(), work, |instance| {
        services.contains(&instance.service.as_str())
    });
    text(&visitors::of_stop(&world.state, stop))
}

#[test]
fn an_update_of_the_database_takes_as_long_as_its_latest_start() {
    let expected = VisitorsView {
        deployment: "shop".into(),
        addresses: vec!["shop.example.com".into()],
        expected_seconds: Some(4),
        expects_errors: false,
        message: FOUR_SECONDS.into(),
    };
    assert_eq!(planned(&mut observed(4), &site(2, 1, 1)), [expected]);

    let slow = planned(&mut observed(150), &site(2, 1, 1));
    assert!(slow[0].expects_errors);
    assert!(text(&slow).contains("wait for 30 s, and then get errors for about 2 minutes,"));
}

#[test]
fn without_an_observation_there_is_no_figure() {
    let views = planned(&mut World::running(&site(1, 1, 1)), &site(2, 1, 1));
    assert_eq!((text(&views).as_str(), views[0].expected_seconds), (NO_FIGURE, None));
}

#[test]
fn a_change_that_no_visitor_notices_has_no_sentence() {
    assert_eq!(planned(&mut World::new(), &site(1, 1, 1)), []);
    let mut world = observed(4);
    for services in [site(1, 1, 1), site(1, 2, 1), site(1, 1, 2)] {
        assert_eq!(planned(&mut world, &services), [], "{services}");
    }
}

#[test]
fn a_restart_has_the_sentence_of_an_update() {
    for in_place in [false, true] {
        let target = RestartTarget::Service { deployment: shop(), service: "db".into() };
        let views = of_command(&mut observed(4), Command::Restart { target, in_place });
        assert_eq!(text(&views), FOUR_SECONDS, "{in_place}");
    }
}

#[test]
fn a_service_that_stops_first_for_its_written_file_has_the_sentence() {
    let file = fixtures::project_file("users.txt", "one");
    let mut world = World::new();
    let mut decision = world.decide(&world.compile(&site(1, 1, 1)), Options::default());
    decision.command.spec.services.get_mut("web").unwrap().container.files.push(file.clone());
    world.commit(&decision);
    let target = RestartTarget::Service { deployment: shop(), service: "web".into() };
    let restart = Command::Restart { target, in_place: false };
    assert_eq!(of_command(&mut world, restart.clone()), []);

    let node = world.nodes_of("web")[0].into();
    let volumes = vec![fixtures::written_file(&shop(), &file)];
    world.send(Command::Report { node, instances: Vec::new(), volumes }).unwrap();
    assert_eq!(text(&of_command(&mut world, restart)), NO_FIGURE);
}

#[test]
fn services_that_stop_together_add_their_starts_only_along_a_dependency() {
    let mut world = observed(4);
    set_start(&mut world, "web", 3);
    set_start(&mut world, "stats", 20);
    let all = ["db", "web", "stats"];
    assert!(of_stop(&world, &all, Work::UntilStart(Millis::secs(2))).contains("about 9 s."));
    assert!(of_stop(&world, &all, Work::UntilReady(Millis::secs(20))).contains("about 20 s."));
    assert!(
        of_stop(&world, &all, Work::Unknown)
            .contains("wait about 7 s or more, and get errors if the stop lasts over 30 s.")
    );
}

#[test]
fn only_work_on_data_says_that_it_cuts_requests() {
    let world = observed(4);
    let switch = of_stop(&world, &["db"], Work::Unknown);
    assert!(switch.ends_with(" Running requests can be cut after 5 s."), "{switch}");
    assert_eq!(of_stop(&world, &["db"], Work::None), FOUR_SECONDS);
}

#[test]
fn a_forced_drain_of_data_gives_errors_until_the_node_is_back() {
    let mut world = observed(4);
    let host = world.nodes_of("db")[0].to_owned();
    let action = NodeAction::Drain { drain: Drain::Stop };
    let views = of_command(&mut world, Command::ManageNode { node: host.as_str().into(), action });
    assert_eq!(
        text(&views),
        format!("Visitors of shop.example.com get errors until {host} is back in service.")
    );
}
