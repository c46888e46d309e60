//! The problem and the explanations that follow from the proxies' reports of failing routes.

use crate::why;
use crate::world::World;
use jaco_model::command::Command;
use jaco_model::entity::{FailingRoute, FailingRoutes, PathTraffic, RouteCause, RoutePorts};
use jaco_model::level;
use jaco_model::view::{Problem, ProblemKind};
use std::sync::Arc;

/// Returns a cluster in which the proxies of n1 and n3 fail.
fn failing(cause: RouteCause, auth: Option<(&str, &str)>) -> World {
    let mut world = World::new();
    Arc::make_mut(world.state.cluster.as_mut().unwrap()).feature_level = level::FLOOR;
    world.run("route shop.test shop/web off");
    let route = FailingRoute {
        deployment: "shop".into(),
        service: "web".into(),
        port: 8080,
        name: "shop.test".to_owned(),
        auth: auth.map(|(deployment, service)| (deployment.into(), service.into())),
        cause,
    };
    for node in ["n1", "n3"] {
        world.send(Command::ReportRoutes { node: node.into(), failing: [route.clone()].into() });
    }
    world
}

fn listed(world: &World) -> Option<Problem> {
    let problems = jaco_why::problems(&Arc::new(world.state.clone()), world.state.cluster_time());
    problems.into_iter().find(|problem| problem.kind == ProblemKind::RouteFailing)
}

#[test]
fn a_failing_route_is_listed_with_its_cause_and_nodes_until_it_serves() {
    let mut world = failing(RouteCause::Refused, None);
    let problem = listed(&world).unwrap();
    let summary = "shop.test gets 502: shop/web port 8080 refuses connections, seen from n1 and n3";
    assert_eq!(problem.summary, summary);
    for question in ["shop", "route shop.test"] {
        assert!(why(&world, question).contains(summary), "{question}");
    }
    world.run("down n3");
    assert!(listed(&world).unwrap().summary.ends_with("seen from n1"));
    assert_eq!(jaco_why::ending(&world.state, &problem), None);
    world.send(Command::ReportRoutes { node: "n1".into(), failing: FailingRoutes::new() });
    assert_eq!(listed(&world), None);
    assert_eq!(jaco_why::ending(&world.state, &problem).unwrap(), "shop/web serves again");
}

#[test]
fn a_proxy_that_keeps_failing_is_a_problem_of_its_node() {
    let mut world = World::new();
    world.run("condition n1 proxy_failing");
    let problems = jaco_why::problems(&Arc::new(world.state.clone()), world.state.cluster_time());
    let problem = problems.iter().find(|problem| problem.kind == ProblemKind::NodeUnfit).unwrap();
    for text in [problem.summary.clone(), why(&world, "node n1")] {
        assert!(text.contains("the proxy of n1 keeps failing"), "{text}");
    }
}

#[test]
fn a_route_that_is_unwanted_or_explained_otherwise_is_not_listed() {
    for command in ["stop shop", "scale shop web 0", "report beta-db-0 pending image_pull_failed"] {
        let mut world = failing(RouteCause::Timeout, Some(("beta", "db")));
        assert!(listed(&world).unwrap().summary.contains("its auth service beta/db"));
        world.run(command);
        assert_eq!(listed(&world), None, "{command}");
    }
}

#[test]
fn a_lack_of_replicas_ends_with_the_first_that_serves() {
    assert_eq!(listed(&failing(RouteCause::NoReplica, None)), None);
}

#[test]
fn only_the_replicas_of_the_service_that_fails_are_broken() {
    for (auth, culprit) in [(None, "shop-web-0"), (Some(("beta", "db")), "beta-db-0")] {
        let world = failing(RouteCause::Timeout, auth);
        for replica in ["shop-web-0", "shop-db-0", "beta-db-0"] {
            let answer = why(&world, replica);
            assert_eq!(answer.contains("route_failing"), replica == culprit, "{answer}");
        }
    }
}

#[test]
fn broken_paths_to_all_replicas_explain_only_that_they_are_unreachable() {
    for (cause, traffic, is_explained) in [
        (RouteCause::Unreachable, PathTraffic::Mesh, true),
        (RouteCause::Unreachable, PathTraffic::Control, false),
        (RouteCause::Refused, PathTraffic::Mesh, false),
    ] {
        let mut world = failing(cause, None);
        world.send(Command::ReportRoutes { node: "n1".into(), failing: FailingRoutes::new() });
        for peer in ["n1", "n2"] {
            assert!(listed(&world).is_some(), "the path to {peer} is intact");
            world.change("n3", |node| {
                node.paths.broken.insert((peer.into(), traffic));
            });
        }
        assert_eq!(listed(&world).is_none(), is_explained, "{cause:?}, {traffic:?}");
    }
}

#[test]
fn a_route_is_not_listed_while_its_deployment_is_deleted() {
    let mut world = failing(RouteCause::Timeout, None);
    assert!(listed(&world).is_some());
    // The command would be refused, because `proxy` is in a network of `shop`.
    let mut shop = world.state.deployments["shop"].clone();
    Arc::make_mut(&mut shop).deleting = Some(false);
    world.state.deployments.insert("shop".into(), shop);
    assert_eq!(listed(&world), None);
}

fn listen_on_3000(world: &mut World, replica: &str) {
    let mut instance = Arc::clone(world.state.instances_of(&replica.into()).next().unwrap());
    let listeners = Some(vec!["0.0.0.0:3000".parse().unwrap()]);
    let found = RoutePorts { closed: [8080].into(), listeners, ..RoutePorts::default() };
    Arc::make_mut(&mut instance).status.route_ports = Some(Box::new(found));
    world.state.instances.insert(instance.id.clone(), instance);
}

#[test]
fn a_refused_route_names_the_addresses_of_the_program() {
    let mut world = failing(RouteCause::Refused, None);
    listen_on_3000(&mut world, "shop-web-0");
    listen_on_3000(&mut world, "shop-web-1");
    let summary = listed(&world).unwrap().summary;
    assert!(summary.ends_with("the program listens on 0.0.0.0:3000"), "{summary}");
}

#[test]
fn a_port_that_all_replicas_lack_is_explained_before_a_proxy_reports_it() {
    let mut world = World::new();
    world.run("route shop.test shop/web off");
    for (replica, is_broken) in [("shop-web-0", false), ("shop-web-1", true)] {
        listen_on_3000(&mut world, replica);
        for question in ["shop", "route shop.test"] {
            let answer = why(&world, question);
            let summary = "broken at port: shop/web: the proxy cannot connect to port 8080";
            assert_eq!(answer.contains(summary), is_broken, "{answer}");
        }
    }
}

#[test]
fn a_deployment_names_the_port_that_a_starting_replica_lacks() {
    let mut world = World::new();
    world.run("route shop.test shop/web off");
    world.run("report shop-web-0 starting");
    world.run("report shop-web-1 starting");
    listen_on_3000(&mut world, "shop-web-0");
    let answer = why(&world, "shop");
    assert!(answer.contains("shop-web-0.g1: the proxy cannot connect to port 8080"), "{answer}");
}
