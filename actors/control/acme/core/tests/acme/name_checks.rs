//! Tests of domains whose DNS record is created after their route.

use crate::world::{DAY, HOUR, START, World};
use jaco_acme_core::{Call, CallResponse, NameCheck};
use jaco_model::WallMs;
use jaco_model::spec::Challenge;

const DIRECTORY: &str = "https://ca.example/dir";
const MINUTE: u64 = 60_000;

fn n_checks(world: &World) -> usize {
    world.calls.iter().filter(|(_, call)| matches!(call, Call::CheckName { .. })).count()
}

fn without_address(call: &Call, _: usize) -> Option<crate::world::Outcome> {
    let detail = || "it does not resolve".to_owned();
    match call {
        Call::Preflight { .. } => {
            Some(Ok(CallResponse::Invalid { kind: "dns".to_owned(), detail: detail() }))
        }
        Call::CheckName { .. } => {
            Some(Ok(CallResponse::NameChecked(NameCheck::Blocked { detail: detail() })))
        }
        _ => None,
    }
}

#[test]
fn names_without_an_address_are_checked_each_minute_without_writes() {
    let names: Vec<String> = (0..50).map(|n| format!("n{n}.example")).collect();
    let routes: Vec<_> = names.iter().map(|name| (name.as_str(), Challenge::Http)).collect();
    let mut world = World::with(DIRECTORY, &["n1"], &routes);
    world.override_response = without_address;
    world.run_for(10 * MINUTE);
    let index = world.state.applied_index;
    let checks = n_checks(&world);
    world.run_for(30 * MINUTE);
    assert_eq!(world.state.applied_index, index, "it writes while it waits");
    let each = (n_checks(&world) - checks) / names.len();
    assert!((29..=31).contains(&each), "{each} looks at each name in half an hour");
    assert_eq!(world.audited("certificate_failed"), 50);
    assert!(world.orders.is_empty());
}

#[test]
fn a_record_that_comes_after_days_is_found_within_a_minute() {
    let mut world = World::new(DIRECTORY, &["n1"]);
    world.override_response = without_address;
    world.run_for(40 * DAY);
    let row = jaco_reports::certificates(&world.state).remove(0);
    let now = START + world.now;
    let next = row.next_attempt_at(WallMs(now)).unwrap().0;
    assert!(next > now && next <= now + MINUTE, "{} ms from now", next as i64 - now as i64);
    world.override_response = |_, _| None;
    world.run_for(MINUTE + 5_000);
    assert!(world.issued().is_some());
}

/// Validation fails while the domain still points to the old server.
#[test]
fn a_name_that_is_moved_here_gets_its_certificate_within_two_minutes() {
    for is_reached in [true, false] {
        let mut world = World::new(DIRECTORY, &["n1"]);
        world.is_reached = is_reached;
        world.moved_at = 20 * DAY + 7 * MINUTE;
        world.run_for(20 * DAY + 9 * MINUTE);
        let issued = world.issued().expect("a certificate");
        let late = issued.issued_at.0 - START - world.moved_at;
        assert!(late <= MINUTE + 5_000, "{late} ms after the move");
        // 27 on the first day, then one every six hours, the same as without name checks.
        assert!(world.orders.len() <= 110, "{} orders", world.orders.len());
    }
}

/// This happens with split-horizon DNS or a firewall.
#[test]
fn a_name_that_points_here_only_for_the_leader_is_not_ordered_more_often() {
    let mut world = World::new(DIRECTORY, &["n1"]);
    world.override_response = |call, _| match call {
        Call::Poll { .. } => Some(Ok(CallResponse::Invalid {
            kind: "connection".to_owned(),
            detail: "timeout".to_owned(),
        })),
        _ => None,
    };
    world.run_for(3 * HOUR);
    assert_eq!(world.orders.len(), 5, "at 0, 15, 45, 105 and 165 minutes");
    assert!(n_checks(&world) > 170);
}

/// This happens with a CDN that rotates addresses, or a second record for the old server.
#[test]
fn names_that_change_all_the_time_do_not_use_up_the_limits() {
    let mut world = World::new(DIRECTORY, &["n1"]);
    world.override_response = |call, _| match call {
        Call::Poll { .. } => Some(Ok(CallResponse::Invalid {
            kind: "connection".to_owned(),
            detail: "timeout".to_owned(),
        })),
        Call::CheckName { probe: Some(probe), .. } => {
            let odd = probe.path.bytes().last().is_some_and(|byte| byte % 2 == 1);
            let address = std::net::Ipv4Addr::new(192, 0, 2, u8::from(odd)).into();
            let addresses = [address].into();
            Some(Ok(CallResponse::NameChecked(NameCheck::Clear { addresses, points_here: odd })))
        }
        _ => None,
    };
    world.run_for(HOUR);
    assert!(world.orders.len() <= 5, "{} orders in an hour", world.orders.len());
}

#[test]
fn an_unchanged_apply_triggers_a_name_check() {
    let mut world = World::new(DIRECTORY, &["n1"]);
    world.override_response = without_address;
    let at = 10 * MINUTE + 30_000;
    world.applies_at = Some(at);
    world.run_for(20 * MINUTE);
    let checks = world.calls.iter().filter(|(_, call)| matches!(call, Call::CheckName { .. }));
    let (times, calls): (Vec<u64>, Vec<_>) = checks.cloned().unzip();
    assert!(times.contains(&at), "{times:?}");
    assert_eq!(calls.len(), 21, "one at the start, one each minute, and this one");
}
