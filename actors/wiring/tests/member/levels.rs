//! Commands that need a newer feature level than the cluster has.

use crate::World;
use jaco_fixtures as fixtures;
use jaco_model::ErrorCode;
use jaco_model::spec::{DeploymentSpec, RouteOptions, RouteSpec, RouteTimeouts, TlsMode};

#[test]
fn nothing_is_written_that_an_older_member_would_not_understand() {
    let options = RouteOptions {
        timeouts: RouteTimeouts { min_rate: 1, ..RouteTimeouts::default() },
        ..RouteOptions::default()
    };
    let route = RouteSpec { options, ..fixtures::route("a.test", "", TlsMode::Off) };
    let spec = DeploymentSpec { routes: vec![route], ..fixtures::deployment("shop", &[]) };
    let mut world = World::new();
    world.run(50);
    let index = world.router.state().applied_index;
    world.submit(1, 11, fixtures::apply(spec));
    let fault = world.replies[0].1.as_ref().unwrap_err();
    assert_eq!(fault.code, ErrorCode::VersionSkew);
    assert!(fault.message.contains("timeouts.min_rate"), "{fault}");
    assert_eq!(world.router.state().applied_index, index);
}
