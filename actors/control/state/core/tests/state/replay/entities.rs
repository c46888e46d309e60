//! The entities, fields and words that earlier feature levels do not store.

use crate::cluster::incidents;
use crate::data::mounts::apply_file;
use crate::feature_level::{at_level, raise_level};
use crate::fixture::{self, START, add, apply_command, place, schedule, service};
use jaco_model::command::Command;
use jaco_model::entity::{EventType, InstanceState, RevisionSummary};
use jaco_model::spec::Maintenance;
use jaco_model::{Millis, WallMs};

#[test]
fn each_kind_of_event_is_recorded_from_its_level() {
    for level in 5..=9 {
        let mut harness = at_level(level);
        harness.run(apply_command("shop", vec![service("web", 1)])).unwrap();
        incidents::change(&mut harness, &[incidents::open("alpha")]);
        let before_raise = harness.state.events.clone();
        assert_eq!(!before_raise.is_empty(), level >= 6, "level {level}");
        let has_alert = before_raise.values().any(|event| event.kind == EventType::Alert);
        assert_eq!(has_alert, level >= 9, "level {level}");

        raise_level(&mut harness, level + 1);
        let has = |to: &str| harness.state.events.values().any(|event| event.to == to);
        assert_eq!((has("level_raised"), has("upgraded")), (level >= 7, level >= 8), "{level}");
    }
}

#[test]
fn the_causes_of_an_incident_are_stored_from_level_8() {
    for level in [7, 8] {
        let opened = incidents::change(&mut at_level(level), &[incidents::open("alpha")]);
        assert_eq!(opened[0].causes.is_empty(), level == 7);
    }
}

#[test]
fn a_kill_for_memory_is_stored_and_an_event_from_level_7() {
    for level in [6, 7] {
        let mut harness = at_level(level);
        harness.run(apply_command("shop", vec![service("web", 1)])).unwrap();
        let steps = vec![add("shop", "web", 0), place("shop-web-0", 1, "n1", 1)];
        harness.run(schedule(steps)).unwrap();
        let mut report = fixture::report("n1", &[("shop-web-0.g1", InstanceState::Running)], 0);
        let Command::Report { instances, .. } = &mut report else { panic!("not a report") };
        instances[0].memory_killed_at = Some(WallMs(START));
        harness.run(report).unwrap();
        let status = &harness.state.instances.values().next().unwrap().status;
        let has_event = harness.state.events.values().any(|event| event.to == "oom_killed");
        assert_eq!([status.memory_killed_at.is_some(), has_event], [level == 7; 2]);
    }
}

#[test]
fn file_times_are_stored_from_level_6_and_do_not_change_then() {
    let mut harness = at_level(5);
    let first = apply_file(&mut harness, 1, "v1");
    assert!(harness.state.revisions.values().all(|record| record.file_times.is_empty()));
    raise_level(&mut harness, 6);
    assert_eq!(apply_file(&mut harness, 2, "v1"), first);
}

#[test]
fn the_summary_of_a_revision_keeps_the_words_of_its_level() {
    for (level, expected) in [
        (6, ["adjust web", "no service changed"]),
        (8, ["change settings of web", "no service changed"]),
        (9, ["change settings of web; begin maintenance", "end maintenance"]),
    ] {
        let mut harness = at_level(level);
        let page =
            Maintenance { status: 503, retry_after: Millis(0), body: None, allow: Vec::new() };
        let revisions = [(1, None), (2, Some(page)), (2, None)];
        let summaries = revisions.map(|(replicas, maintenance)| {
            let mut spec = jaco_fixtures::deployment("shop", &[service("web", replicas)]);
            spec.routes = jaco_fixtures::routes_to_ports("web", &[80]).into();
            spec.routes[0].options.maintenance = maintenance;
            harness.run(jaco_fixtures::apply(spec)).unwrap();
            harness.state.current(&"shop".into()).unwrap().summary.to_string()
        });
        assert_eq!(summaries[1..], expected, "level {level}");
        raise_level(&mut harness, 10);
        let kept = &harness.state.current(&"shop".into()).unwrap().summary;
        assert_eq!(*kept, RevisionSummary::Text(expected[1].to_owned()), "level {level}");
    }
}
