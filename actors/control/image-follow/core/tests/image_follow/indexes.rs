//! Tags with images for several platforms.

use crate::outages::{expect, following};
use crate::script::{output, run};
use jaco_fixtures as fixtures;
use jaco_image_follow_core::TagLookup;
use std::sync::Arc;

#[test]
fn a_new_image_for_another_platform_replaces_nothing() {
    let world = &mut following("r.test/app");
    expect(world, &["push r.test/app v1,v2", "wait 5 m"], "latest v1 v1 current");
    expect(world, &["wait 5 m"], "log entries: 0");
    expect(world, &["elect", "resume shop", "wait 5 m"], "latest v1 v1 current");
    expect(world, &["push r.test/app v2,v2", "wait 5 m"], "makes revision 2: web=v2,v2");
}

#[test]
fn a_failed_image_does_not_return_in_another_index() {
    let world = &mut following("r.test/app");
    for command in ["push r.test/app bad", "wait 20 m", "push r.test/app bad,v2", "wait 20 m"] {
        run(world, command);
    }
    let output = output(world);
    assert!(output.contains("v1 bad failed") && !output.contains("bad,v2"), "{output}");
}

#[test]
fn each_architecture_with_an_instance_is_compared_and_all_if_there_is_none() {
    let world = &mut following("r.test/app");
    let mut unplaced = world.state.clone();
    run(world, "wait 1 m");
    let mut placed = world.state.clone();
    let mut arm = fixtures::node("n2", "n2", 2);
    arm.facts.platform.arch = "arm64".to_owned();
    for state in [&mut unplaced, &mut placed] {
        state.nodes.insert(arm.id.clone(), Arc::new(arm.clone()));
    }
    let lookup = TagLookup {
        deployment: "shop".into(),
        reference: "r.test/app:latest".to_owned(),
        platform: None,
        is_confined: false,
        served: vec!["shop".into()],
    };
    assert!(lookup.candidates(&placed, "v1").is_empty());
    assert_eq!(lookup.candidates(&placed, "v2")[0].platforms.len(), 1);
    assert_eq!(lookup.candidates(&unplaced, "v2")[0].platforms.len(), 2);
}
