//! The problem and the explanations that follow from the proxies' reports of failing routes.

use crate::why;
use crate::world::World;
use jaco_model::command::Command;
use jaco_model::entity::{FailingRoute, FailingRoutes, RouteCause};
use jaco_model::level;
use jaco_model::view::{Problem, ProblemKind};
use std::sync::Arc;

/// Returns a cluster in which the proxies of n1 and n3 fail.
fn failing(cause: RouteCause, auth: Option<(&str, &str)>) -> World {
    let mut world = World::new();
    Arc::make_mut(world.state.cluster.as_mut().unwrap()).feature_level = level::FAILING_ROUTES;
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
    let summary = "shop.test gets 502 on n1 and n3: shop/web port 8080 refuses connections";
    assert_eq!(problem.summary, summary);
    for question in ["shop", "route shop.test"] {
        assert!(why(&world, question).contains(summary), "{question}");
    }
    world.run("down n3");
    assert!(listed(&world).unwrap().summary.contains("on n1:"));
    assert_eq!(jaco_why::ending(&world.state, &problem), None);
    world.send(Command::ReportRoutes { node: "n1".into(), failing: FailingRoutes::new() });
    assert_eq!(listed(&world), None);
    assert_eq!(jaco_why::ending(&world.state, &problem).unwrap(), "shop/web serves again");
}

#[test]
fn a_route_that_is_unwanted_or_explained_otherwise_is_not_listed() {
    for command in [
        "stop shop",
        "scale shop web 0",
        "delete shop",
        "report beta-db-0 pending image_pull_failed",
    ] {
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
