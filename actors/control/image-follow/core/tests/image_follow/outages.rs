//! The errors of a registry that pass without a person.

use crate::script::{output, run};
use crate::world::World;

/// Runs commands, and checks that their output has this text and no alert.
pub(crate) fn expect(world: &mut World, commands: &[&str], text: &str) {
    for command in commands {
        run(world, command);
    }
    let output = output(world);
    assert!(output.contains(text) && !output.contains("follow_stuck"), "{output}");
}

pub(crate) fn following(image: &str) -> World {
    let mut world = World::new();
    run(&mut world, &format!("service shop web {image} every=1m"));
    run(&mut world, "apply shop");
    world
}

#[test]
fn a_rate_limit_lasts_as_long_as_the_registry_asks() {
    for (asked_ms, end) in [(1, "00:01:10"), (300_000, "00:06:00")] {
        let world = &mut following("r.test/app");
        world.retry_after_ms = Some(asked_ms);
        expect(world, &["fail r.test/app rate_limited", "wait 65 s"], "retrying");
        let update = format!("{end} follow:shop makes revision 2");
        expect(world, &["push r.test/app v2", "wait 40 m"], &update);
    }
}

#[test]
fn one_rate_limit_without_a_delay_costs_a_minute() {
    for (image, wait, end) in
        [("r.test/app", "wait 65 s", "00:02:00"), ("nginx", "wait 3605 s", "01:01:00")]
    {
        let world = &mut following(image);
        expect(world, &[&format!("fail {image} rate_limited"), wait], "retrying");
        let update = format!("{end} follow:shop makes revision 2");
        expect(world, &[&format!("push {image} v2"), "wait 40 m"], &update);
    }
}

#[test]
fn the_delay_of_a_lasting_rate_limit_doubles_up_to_an_hour_under_any_leader() {
    let world = &mut following("r.test/app");
    for command in ["fail r.test/app rate_limited", "wait 20 m", "elect", "wait 3 h"] {
        run(world, command);
    }
    let requests = world.lines.iter().filter(|line| line.contains("asks for"));
    let times = Vec::from_iter(requests.map(|line| &line[..5])).join(" ");
    assert_eq!(times, "00:01 00:02 00:03 00:05 00:09 00:17 00:33 01:05 02:05 03:05");
}

#[test]
fn one_slow_answer_of_docker_hub_costs_no_hour() {
    let world = &mut following("nginx");
    expect(world, &["fail nginx network", "wait 3605 s"], "retrying");
    expect(world, &["push nginx v2", "wait 40 m"], "v2 v2 current");
}

#[test]
fn an_image_whose_pull_was_limited_is_tried_again() {
    for way_on in ["wait 1 h", "resume shop"] {
        let world = &mut following("r.test/app");
        world.limited_digest = Some("v2".to_owned());
        expect(world, &["push r.test/app v2", "wait 20 m"], "v1 v2 retrying");
        world.limited_digest = None;
        expect(world, &[way_on, "wait 1 m"], "v2 v2 current");
    }
}
