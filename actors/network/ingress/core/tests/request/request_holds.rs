//! The beginning and the end of request holds, by calls and by tables.

use jaco_ingress_core::{RequestHolds, Service, Table};
use jaco_kit_core::Mono;
use jaco_model::Millis;
use jaco_model::request_hold::{MAX_HOLD, QUIESCE_LASTS, Quiesce};
use proptest::prelude::*;
use std::sync::Arc;

fn second(seconds: u64) -> Mono {
    Mono(seconds * 1_000)
}

/// Returns the call for a slot of `stopped`, which `web` needs.
fn call(stopped: &str, slot: u8, holds: bool) -> Quiesce {
    Quiesce {
        instance: format!("shop-{stopped}-{slot}.g1").parse().expect("an instance"),
        deployment: "shop".into(),
        service: stopped.into(),
        affected: ["web".into()].into(),
        holds,
    }
}

fn web_awaits(awaited: &[&str]) -> Table {
    let service = Service {
        deployment: "shop".into(),
        name: "web".into(),
        endpoints: Vec::new(),
        awaited: awaited.iter().map(|name| (*name).into()).collect(),
        wanted: 1,
        drain_timeout: Millis(0),
    };
    let services = [(("shop".into(), "web".into()), Arc::new(service))].into();
    Table { services, ..Table::default() }
}

fn end(holds: &RequestHolds) -> Option<Mono> {
    holds.ends().remove(&("shop".into(), "web".into()))
}

#[test]
fn a_call_lasts_from_its_last_repetition_but_not_beyond_the_limit() {
    let mut holds = RequestHolds::default();
    for now in 0..40 {
        holds.quiesce(second(now), &call("db", 0, true));
        assert_eq!(end(&holds), Some(second((now + 2).min(30))));
    }
}

#[test]
fn a_release_ends_only_the_hold_of_its_instance_and_gives_the_next_one_the_whole_time() {
    let mut holds = RequestHolds::default();
    holds.quiesce(second(0), &call("db", 0, true));
    holds.quiesce(second(0), &call("db", 1, true));
    holds.quiesce(second(1), &call("db", 0, false));
    assert_eq!(end(&holds), Some(second(2)));
    holds.quiesce(second(1), &call("db", 1, false));
    assert_eq!(end(&holds), None);
    holds.quiesce(second(25), &call("db", 0, true));
    holds.serve(second(26), &web_awaits(&["db"]));
    assert_eq!(end(&holds), Some(second(55)));
}

#[test]
fn a_table_without_the_stop_releases_only_after_one_that_had_it() {
    let mut holds = RequestHolds::default();
    holds.quiesce(Mono(0), &call("db", 0, true));
    holds.serve(Mono(100), &web_awaits(&[]));
    assert_eq!(end(&holds), Some(second(2)), "the old replica still looks ready");
    holds.serve(Mono(200), &web_awaits(&["db"]));
    holds.quiesce(Mono(300), &call("db", 0, true));
    holds.serve(Mono(400), &web_awaits(&[]));
    assert_eq!(end(&holds), None);
}

#[test]
fn an_expired_hold_begins_again_only_after_the_service_was_back() {
    let mut holds = RequestHolds::default();
    holds.serve(second(0), &web_awaits(&["db"]));
    holds.serve(second(40), &web_awaits(&["db"]));
    holds.quiesce(second(41), &call("db", 0, true));
    assert_eq!(end(&holds), Some(second(30)));
    holds.serve(second(50), &web_awaits(&[]));
    holds.serve(second(60), &web_awaits(&["db"]));
    assert_eq!(end(&holds), Some(second(90)));
}

#[test]
fn a_call_that_has_lapsed_does_not_shorten_a_later_hold() {
    let mut holds = RequestHolds::default();
    holds.quiesce(second(0), &call("db", 0, true));
    holds.serve(second(100), &web_awaits(&["db"]));
    assert_eq!(end(&holds), Some(second(130)));
}

#[test]
fn each_of_two_stops_ends_by_itself() {
    let mut holds = RequestHolds::default();
    holds.serve(second(0), &web_awaits(&["db"]));
    holds.serve(second(10), &web_awaits(&["db", "cache"]));
    assert_eq!(end(&holds), Some(second(40)));
    holds.serve(second(11), &web_awaits(&["db"]));
    assert_eq!(end(&holds), Some(second(30)));
}

#[derive(Clone, Debug)]
enum Event {
    Call { holds: bool },
    Table { is_away: bool },
}

fn events() -> impl Strategy<Value = Vec<(u64, Event)>> {
    let event = prop_oneof![
        prop::bool::weighted(0.9).prop_map(|holds| Event::Call { holds }),
        prop::bool::weighted(0.9).prop_map(|is_away| Event::Table { is_away }),
    ];
    prop::collection::vec((0..3_000_u64, event), 0..100)
}

proptest! {
    #[test]
    fn a_hold_lasts_as_long_as_its_cause_and_never_beyond_the_limit(events in events()) {
        let mut holds = RequestHolds::default();
        let mut now = Mono(0);
        let mut is_in_table = false;
        let mut call_end = Mono(0);
        let mut since = now;
        for (pause_ms, event) in events {
            now = Mono(now.0 + pause_ms);
            if !is_in_table && call_end <= now {
                since = now;
            }
            match event {
                Event::Call { holds: is_holding } => {
                    holds.quiesce(now, &call("db", 0, is_holding));
                    call_end = if is_holding { now.plus(QUIESCE_LASTS) } else { now };
                }
                Event::Table { is_away } => {
                    holds.serve(now, &web_awaits(if is_away { &["db"] } else { &[] }));
                    is_in_table = is_away;
                }
            }
            let limit = since.plus(MAX_HOLD);
            let expected = if is_in_table {
                call_end = now;
                Some(limit)
            } else {
                (now < call_end).then_some(call_end.min(limit))
            };
            prop_assert_eq!(end(&holds), expected);
        }
    }
}
