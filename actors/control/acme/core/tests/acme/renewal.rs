//! Tests of renewals that follow ARI (RFC 9773).

use crate::world::{DAY, HOUR, START, World};
use jaco_acme_core::{Call, CallFailure};
use jaco_model::WallMs;
use proptest::prelude::*;

const DIRECTORY: &str = "https://ca.example/dir";

/// Returns the time of the second order and the id of the certificate that it replaced.
fn renewal(world: &World) -> Option<(u64, Option<String>)> {
    let orders = world.calls.iter().filter_map(|(at, call)| match call {
        Call::NewOrder { replaces, .. } => Some((*at, replaces.clone())),
        _ => None,
    });
    orders.into_iter().nth(1)
}

fn issued_at(world: &World) -> u64 {
    world.issued().unwrap().not_before.0 - START
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// For any window, seed and number of leaders, the chosen time is stable and in the window.
    #[test]
    fn a_renewal_is_in_its_window(
        start in 7_u64..60 * 24,
        length in 1_u64..20 * 24,
        seed: u64,
        n_leaders in 1_u64..5,
    ) {
        let mut world = World::new(DIRECTORY, &["n1"]);
        world.settings.seed = seed;
let from = start * HOUR;
let to = (start + length) * HOUR;
        world.window = Some((i64::try_from(from).unwrap(), i64::try_from(to).unwrap()));
        world.run_for(60_000);
        let issued = issued_at(&world);
        let chosen = world.stored().unwrap().ari.clone().unwrap().window.unwrap().chosen_at;
        for _ in 0..n_leaders {
            world.run_for((to + HOUR) / n_leaders);
        }
        let (at, replaces) = renewal(&world).expect("renewed");
        prop_assert!(at >= issued + from && at <= issued + to + 60_000, "{} of {from} to {to}", at - issued);
        prop_assert!(START + at >= chosen.0 && START + at < chosen.0 + 60_000);
        prop_assert_eq!(replaces, Some(format!("id-{}", START + issued)));
        prop_assert!(world.orders.len() >= 2);
        prop_assert!(world.state.certificates.values().all(|stored| stored.counted.len() == 1));
    }
}

#[test]
fn implausible_windows_are_not_followed() {
    let day = i64::try_from(DAY).unwrap();
    for (window, low, high) in [
        // In the past: renew soon, but not in a loop.
        ((-9 * day, -8 * day), 6 * HOUR, 6 * HOUR + HOUR / 6),
        ((0, 1), 6 * HOUR, 6 * HOUR + HOUR / 6),
        // Reversed or empty: use the default renewal time.
        ((20 * day, 10 * day), 58 * DAY, 62 * DAY),
        ((20 * day, 20 * day), 58 * DAY, 62 * DAY),
        // After expiry: renew when 5 % of the lifetime is left.
        ((100 * day, 110 * day), 85 * DAY, 86 * DAY),
        ((100_000 * day, i64::MAX), 85 * DAY, 86 * DAY),
    ] {
        let mut world = World::new(DIRECTORY, &["n1"]);
        world.window = Some(window);
        world.run_for(60_000);
        let issued = issued_at(&world);
        let n_days = if low < DAY { 10 } else { 88 };
        world.run_for(n_days * DAY);
        assert!(world.orders.len() < 42, "hammered: {} orders", world.orders.len());
        let (at, _) = renewal(&world).expect("renewed");
        assert!(
            at - issued >= low && at - issued <= high,
            "{window:?}: {} h",
            (at - issued) / HOUR
        );
    }
}

#[test]
fn ari_polls_follow_retry_after() {
    let polls = |world: &World| {
        world.calls.iter().filter(|(_, call)| matches!(call, Call::RenewalInfo { .. })).count()
    };
    let mut world = World::new(DIRECTORY, &["n1"]);
    world.window = Some((i64::try_from(50 * DAY).unwrap(), i64::try_from(60 * DAY).unwrap()));
    world.run_for(2 * DAY + HOUR);
    assert_eq!(polls(&world), 9, "every six hours, from the first day on");

    let mut world = World::new(DIRECTORY, &["n1"]);
    world.override_response = |call, _| match call {
        Call::RenewalInfo { .. } => Some(Err(CallFailure::Transport {
            detail: "reset".to_owned(),
            retry_after: Some(std::time::Duration::from_hours(2)),
        })),
        _ => None,
    };
    world.run_for(20 * HOUR + HOUR / 2);
    assert_eq!(polls(&world), 11);
    world.run_for(62 * DAY);
    assert_eq!(world.audited("certificate_renewed"), 1, "the default renewal time applies");
}

#[test]
fn a_window_that_moves_is_followed() {
    let mut world = World::new(DIRECTORY, &["n1"]);
    let day = i64::try_from(DAY).unwrap();
    world.window = Some((50 * day, 60 * day));
    world.run_for(10 * DAY);
    assert_eq!(world.orders.len(), 1);
    world.window = Some((5 * day, 6 * day));
    world.run_for(7 * HOUR);
    assert_eq!(world.orders.len(), 2, "renewed early, as after a revocation");
}

#[test]
fn already_replaced_is_retried_without_replaces() {
    let mut world = World::new(DIRECTORY, &["n1"]);
    let day = i64::try_from(DAY).unwrap();
    world.window = Some((5 * day, 6 * day));
    world.override_response = |call, _| match call {
        Call::NewOrder { replaces: Some(_), .. } => Some(Err(CallFailure::Problem {
            kind: "alreadyReplaced".to_owned(),
            detail: "it was".to_owned(),
            status: 409,
            retry_after: None,
        })),
        _ => None,
    };
    world.run_for(7 * DAY);
    assert_eq!(world.audited("certificate_renewed"), 1);
    assert_eq!(world.audited("certificate_failed"), 0, "no attempt was lost");
    assert_eq!(world.stored().unwrap().counted.len(), 2, "it counts now");
}

#[test]
fn ari_of_an_earlier_certificate_is_discarded() {
    let mut world = World::new(DIRECTORY, &["n1"]);
    let day = i64::try_from(DAY).unwrap();
    world.window = Some((5 * day, 6 * day));
    world.run_for(12 * DAY + HOUR);
    let stored = world.stored().unwrap();
    let advice = stored.ari.as_ref().unwrap();
    let issued = stored.issued.as_ref().unwrap();
    assert_eq!(advice.of, issued.issued_at);
    assert!(advice.window.as_ref().unwrap().start > WallMs(START + 10 * DAY));
}
