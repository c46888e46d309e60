//! An update in which the old and the new version of a worker run at the same time.

use crate::world::{World, shop};
use jaco_api_core::{Options, Scenario, plan, restart_overlap_notice};
use jaco_endpoints::view::{ReplacementOrder, RollbackRequest};
use jaco_model::command::{Command, RestartTarget};
use std::sync::Arc;

const BEAT: &str = "beat: {image: 'app:1'}";

/// Returns the notices about an overlap if `services` get the next version of their images.
fn notices(world: &World, services: &str) -> Vec<String> {
    let spec = world.compile(&services.replace("app:1", "app:2"));
    let warnings = world.decide(&spec, Options::default()).warnings;
    let messages = warnings.into_iter().map(|warning| warning.message);
    messages.filter(|message| message.contains("at the same time")).collect()
}

#[test]
fn one_notice_names_all_replaced_workers_and_stops_nothing() {
    let services = format!("{BEAT}, mail: {{image: 'app:1'}}, other: {{image: other}}");
    let world = World::running(&services);
    let spec = world.compile(&services.replace("app:1", "app:2"));
    let decision = world.decide(&spec, Options { is_unattended: true, ..Options::default() });
    decision.objections.check().unwrap();
    assert_eq!(decision.data_changes().count(), 0);

    let plan = plan(&world.state, &decision, &Scenario::default()).unwrap().plan;
    let [notice] = plan.warnings.as_slice() else { panic!("{:?}", plan.warnings) };
    assert!(notice.is_notice() && notice.message.contains("version of beat and mail may run"));
    let orders = Vec::from_iter(plan.changes.iter().filter_map(|change| change.order.clone()));
    assert_eq!(orders, [ReplacementOrder::StartFirst, ReplacementOrder::StartFirst]);
}

#[test]
fn a_service_that_is_no_worker_or_has_an_order_draws_none() {
    for keys in [
        "deploy: {update_config: {order: stop-first}}",
        "deploy: {update_config: {order: start-first}}",
        "deploy: {replicas: 2}",
        "x-jaco: {singleton: true}",
        "x-jaco: {routes: [{domain: shop.example.com, port: 80}]}",
        "ports: ['8080:80']",
        "volumes: ['data:/data']",
        "volumes: ['/data']",
        "deploy: {mode: replicated-job}",
    ] {
        let services = format!("beat: {{image: 'app:1', {keys}}}");
        assert_eq!(notices(&World::running(&services), &services), [""; 0], "{keys}");
    }
}

#[test]
fn a_first_deploy_draws_none() {
    assert_eq!(notices(&World::new(), BEAT), [""; 0]);
    assert_eq!(notices(&World::running("web: {image: web}"), BEAT), [""; 0]);
}

#[test]
fn a_port_that_only_the_node_has_seen_makes_a_server() {
    let mut world = World::running(BEAT);
    assert_eq!(notices(&world, BEAT).len(), 1);
    for (id, mut instance) in world.state.instances.clone() {
        Arc::make_mut(&mut instance).status.listening = vec![8000];
        world.state.instances.insert(id, instance);
    }
    assert_eq!(notices(&world, BEAT), [""; 0]);
}

#[test]
fn a_service_with_a_health_check_is_a_server_if_another_uses_it() {
    let checked = "api: {image: 'app:1', healthcheck: {test: [CMD, 'true']}}";
    assert_eq!(notices(&World::running(checked), checked).len(), 1);
    let used = format!("{checked}, web: {{image: web, depends_on: [api]}}");
    assert_eq!(notices(&World::running(&used), &used), [""; 0]);
}

#[test]
fn a_rollback_draws_one_unless_an_order_prevents_or_accepts_the_overlap() {
    for (deploy, expected) in [
        ("{}", 1),
        ("{rollback_config: {order: stop-first}}", 0),
        ("{update_config: {order: start-first}}", 0),
    ] {
        let services = format!("beat: {{image: 'app:1', deploy: {deploy}}}");
        let mut world = World::running(&services);
        world.apply(&world.compile(&services.replace("app:1", "app:2")));
        let mut warnings = world.decide_rollback(&RollbackRequest::default()).warnings;
        warnings.retain(|warning| warning.message.contains("at the same time in this rollback"));
        assert_eq!(warnings.len(), expected, "{deploy}");
    }
}

#[test]
fn a_restart_draws_one_for_its_target_unless_it_is_in_place() {
    let notice = |in_place| {
        let mut world = World::running(&format!("{BEAT}, mail: {{image: 'app:1'}}"));
        let before = world.state.clone();
        let target = RestartTarget::Service { deployment: shop(), service: "beat".into() };
        world.send(Command::Restart { target, in_place }).unwrap();
        restart_overlap_notice(&before, &world.state, &shop()).map(|notice| notice.message)
    };
    let message = notice(false).unwrap();
    assert!(message.contains("of beat may run at the same time in this restart"), "{message}");
    assert_eq!(notice(true), None);
}
