//! Commands that need a newer feature level than the cluster has.

use crate::World;
use jaco_model::ErrorCode;
use jaco_model::command::{ApplyDeployment, Command};
use jaco_model::spec::{
    Challenge, DeploymentSpec, RouteOptions, RouteSpec, RouteTimeouts, TlsMode,
};
use std::collections::BTreeMap;

#[test]
fn nothing_is_written_that_an_older_member_would_not_understand() {
    let options = RouteOptions {
        timeouts: RouteTimeouts { min_rate: 1, ..RouteTimeouts::default() },
        ..RouteOptions::default()
    };
    let route = RouteSpec {
        domain: "a.test".to_owned(),
        path: String::new(),
        target: None,
        tls: TlsMode::Off,
        challenge: Challenge::Http,
        shared_with: Default::default(),
        options,
    };
    let spec = DeploymentSpec {
        name: "shop".into(),
        services: BTreeMap::new(),
        networks: BTreeMap::new(),
        volumes: BTreeMap::new(),
        history: None,
        routes: vec![route],
        acme_email: None,
        acme_dns: BTreeMap::new(),
        secrets: BTreeMap::new(),
    };
    let apply = Command::Apply(Box::new(ApplyDeployment {
        spec,
        documents: Default::default(),
        images: BTreeMap::new(),
        expected_revision: None,
        origin: Default::default(),
        privileged: BTreeMap::new(),
    }));
    let mut world = World::new();
    world.run(50);
    let index = world.router.state().applied_index;
    world.submit(1, 11, apply);
    let fault = world.replies[0].1.as_ref().unwrap_err();
    assert_eq!(fault.code, ErrorCode::VersionSkew);
    assert!(fault.message.contains("timeouts.min_rate"), "{fault}");
    assert_eq!(world.router.state().applied_index, index);
}
