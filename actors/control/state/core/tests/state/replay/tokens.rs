//! The rules for tokens that begin with feature level 7. Entries of level 6 keep their results.

use crate::access::reach::{World, apply, container, rollback, route, web};
use crate::feature_level::raise_level;
use crate::{fixture, runs};
use jaco_model::ErrorCode;

#[test]
fn a_token_regains_what_it_has_just_dropped_from_level_7_on() {
    let routed = || apply("shop", |spec| spec.routes.push(route("example.com", "")));
    let scaled = || apply("shop", |spec| *web(spec) = fixture::service("web", 3));
    let mut world = World::new();
    world.local(routed());
    world.token(apply("shop", |_| {})).unwrap();
    assert_eq!(world.additions(rollback(1)), "domain example.com");
    raise_level(&mut world.0, 7);
    assert_eq!(world.additions(routed()), "");

    world.token(apply("shop", |_| {})).unwrap();
    world.token(scaled()).unwrap();
    assert_eq!(world.additions(routed()), "domain example.com");
}

#[test]
fn the_state_machine_guards_the_schedule_of_a_privileged_service_from_level_7_on() {
    let with_schedule = |expression: &str| {
        apply("shop", |spec| {
            container(spec).security.privileged = true;
            runs::set(web(spec), "cron", "tidy");
            web(spec).schedules[0].expression = expression.to_owned();
        })
    };
    let mut world = World::with_right(false);
    world.local(with_schedule("@daily"));
    world.token(with_schedule("@hourly")).unwrap();
    raise_level(&mut world.0, 7);
    let refusal = world.token(with_schedule("* * * * *")).unwrap_err();
    assert_eq!(refusal.code, ErrorCode::PrivilegedRequired);
}
