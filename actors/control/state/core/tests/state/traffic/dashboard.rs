//! Tests of the dashboard's domain.

use crate::fixture::{self, Harness};
use jaco_fixtures as fixtures;
use jaco_model::access::Rights;
use jaco_model::command::Command;
use jaco_model::entity::{NodeFacts, NodeStatus};
use jaco_model::spec::TlsMode;
use jaco_model::{ErrorCode, level};
use jaco_state::{State, acme_domains};
use std::sync::Arc;

const DOMAIN: &str = "jaco.example.com";

fn cluster() -> Harness {
    let level = level::FLOOR;
    let mut harness = Harness::initialised();
    let facts = Box::new(NodeFacts { version: level::first_version(level), ..Default::default() });
    let report = Command::ReportNode { node: "n1".into(), status: NodeStatus::Ready, facts };
    for command in [report, Command::raise_level(level)] {
        harness.run(command).expect("the command is accepted");
    }
    harness
}

fn set(key: &str, value: &str) -> Command {
    let set = [(format!("dashboard.{key}"), value.to_owned())].into();
    Command::ChangeSettings { set, remove: [].into() }
}

fn route(domain: &str) -> Command {
    let mut request = fixture::apply_request("shop", vec![fixture::service("web", 1)]);
    request.spec.routes = [fixtures::route(domain, "/shop", TlsMode::Off)].into();
    Command::Apply(Box::new(request))
}

#[test]
fn the_domain_wants_a_certificate_while_it_is_set() {
    let mut harness = cluster();
    let unset =
        Command::ChangeSettings { set: [].into(), remove: ["dashboard.domain".into()].into() };
    for (command, wanted) in [
        (set("domain", DOMAIN), DOMAIN),
        (set("enabled", "false"), DOMAIN),
        (set("domain", ""), ""),
        (set("domain", "ops.example.com"), "ops.example.com"),
        (unset, ""),
    ] {
        harness.run(command).unwrap();
        assert_eq!(acme_domains(&harness.state).into_keys().collect::<String>(), wanted);
        let restored = State::from_sections(&harness.state.to_sections()).unwrap();
        assert_eq!(restored.dashboard(), harness.state.dashboard());
    }
}

#[test]
fn the_domain_has_one_owner() {
    let mut harness = cluster();
    harness.run(route(DOMAIN)).unwrap();
    let fault = harness.run(set("domain", DOMAIN)).unwrap_err();
    assert_eq!((fault.code, fault.detail("owner")), (ErrorCode::HostClaimed, Some("shop")));

    harness.run(route("*.example.com")).unwrap();
    harness.run(set("domain", DOMAIN)).unwrap();
    let fault = harness.run(route(DOMAIN)).unwrap_err();
    assert_eq!(fault.message, "jaco.example.com belongs to the dashboard");

    harness.run(set("enabled", "false")).unwrap();
    assert_eq!(harness.run(route(DOMAIN)).unwrap_err().code, ErrorCode::HostClaimed);
}

#[test]
fn the_domain_needs_a_hostname() {
    let mut harness = cluster();
    let long = format!("{}.com", "a".repeat(64));
    let urls = ["https://a.test", "a.test:443", "a.test/", "*.a.test", "192.0.2.1"];
    for name in urls.into_iter().chain(["jaco", "A.test", "a.test.", "-a.test", "ä.test", &long]) {
        let fault = harness.run(set("domain", name)).unwrap_err();
        assert_eq!(fault.detail("reason"), Some("format"), "{name}");
    }
}

#[test]
fn only_a_token_that_reads_everything_sees_the_route() {
    let mut harness = cluster();
    harness.run(set("domain", DOMAIN)).unwrap();
    let state = Arc::new(harness.state);
    let sees = |scope: &str| {
        let rights = Rights { scopes: [scope.parse().unwrap()].into(), privileged: false };
        state.visible_to(&rights).dashboard().is_some()
    };
    assert_eq!(["read", "deploy:shop"].map(sees), [true, false]);
}
