//! Properties of the retention of kept logs.

use super::*;
use crate::kept_logs::{KeptRun, Part};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

const SERVICES: u64 = 4;

/// Returns a log that was removed at the time `number`, with parts of these sizes.
fn log(number: u64, service: u64, sizes: &[u64]) -> KeptLog {
    let part = |(index, bytes): (u32, &u64)| {
        let span = Span::at(number * 100 + u64::from(index));
        Part { number: index, span, lines: 1, bytes: *bytes }
    };
    KeptLog {
        deployment: "shop".into(),
        service: format!("s{service}").as_str().into(),
        instance: format!("shop-s{service}-0.g{}", number + 1).parse().unwrap(),
        container: number.to_string(),
        run: None,
        position: Default::default(),
        placed_at: WallMs(0),
        removed_at: WallMs(number),
        life: Span::at(number * 100),
        is_packed: true,
        parts: (0..).zip(sizes).map(part).collect(),
        gaps: Vec::new(),
    }
}

fn retained(logs: &[KeptLog], settings: LogSettings, shortfall: u64, now: u64) -> Vec<KeptLog> {
    let mut after: Vec<_> = logs.iter().cloned().map(Some).collect();
    for change in retain(&Vec::from_iter(logs), settings, shortfall, WallMs(now)) {
        match change {
            Change::Replace(index, log) => after[index] = Some(*log),
            Change::Remove(index) => after[index] = None,
        }
    }
    after.into_iter().flatten().collect()
}

fn total(logs: &[KeptLog]) -> u64 {
    logs.iter().map(disk_bytes).sum()
}

fn of_service(logs: &[KeptLog], service: u64) -> Vec<KeptLog> {
    logs.iter().filter(|log| log.service.as_str() == format!("s{service}")).cloned().collect()
}

fn parts(logs: &[KeptLog]) -> Vec<Part> {
    logs.iter().flat_map(|log| log.parts.clone()).collect()
}

fn any_logs() -> impl Strategy<Value = Vec<KeptLog>> {
    vec((0..SERVICES, vec(1..100_000_u64, 0..6)), 0..30).prop_map(|shapes| {
        (0..).zip(shapes).map(|(number, (service, sizes))| log(number, service, &sizes)).collect()
    })
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

    #[test]
    fn the_limits_hold_and_each_dropped_line_is_old_and_in_a_gap(
        logs in any_logs(),
        age in 0..60_u64,
        max_bytes in 0..3_000_000_u64,
        shortfall in 0..500_000_u64,
    ) {
        let settings = LogSettings { max_age: Millis(age), max_bytes };
        let after = retained(&logs, settings, shortfall, 30);
        prop_assert!(total(&after) <= max_bytes.min(total(&logs).saturating_sub(shortfall).max(SPARED_BYTES)));
        prop_assert!(after.iter().all(|log| is_dropped(log) || log.removed_at.0 + age > 30));
        prop_assert_eq!(retain(&Vec::from_iter(&after), settings, 0, WallMs(30)), []);
        for service in 0..SERVICES {
            let all = parts(&of_service(&logs, service));
            let after = of_service(&after, service);
            let kept = parts(&after);
            prop_assert!(all.ends_with(&kept));
            for part in &all {
                let mut gaps = after.iter().flat_map(|log| &log.gaps);
                prop_assert_ne!(gaps.any(|gap| gap.span.contains(part.span)), kept.contains(part));
            }
            prop_assert!(after.iter().filter(|log| is_dropped(log)).count() <= 1);
        }
    }

    #[test]
    fn a_service_within_its_share_loses_nothing_and_no_more_goes_than_needed(
        logs in any_logs(),
        max_bytes in 0..3_000_000_u64,
    ) {
        let after = retained(&logs, LogSettings { max_bytes, ..LogSettings::default() }, 0, 30);
        prop_assert!(total(&after) + 100_000 + 3 * BLOCK_BYTES > max_bytes.min(total(&logs)));
        for service in 0..SERVICES {
            let own = of_service(&logs, service);
            if total(&own) <= max_bytes / SERVICES {
                prop_assert_eq!(of_service(&after, service), own);
            }
        }
    }
}

/// As in kubernetes/kubernetes#91765, where each container of a crash loop left files.
#[test]
fn many_small_logs_are_bounded_and_leave_other_services_alone() {
    let logs: Vec<_> = (0..LOGS_MAX + 500).map(|number| log(number, number.min(1), &[9])).collect();
    let after = retained(&logs, LogSettings::default(), 0, 0);
    assert_eq!((after.len() as u64, &after[0]), (LOGS_MAX + 1, &logs[0]));
}

/// As in kubernetes/kubernetes#89481, where disk pressure did not remove logs.
#[test]
fn logs_go_before_the_disk_is_under_pressure() {
    let shortfall = disk_shortfall(89 << 30, 11 << 30);
    let after = retained(&[log(0, 0, &[SPARED_BYTES])], LogSettings::default(), shortfall, 0);
    assert_eq!(after[0].gaps[0].cause, GapCause::DiskShort);
    assert_eq!(disk_shortfall(980 << 30, 20 << 30), 0);
}

#[test]
fn a_shortage_takes_what_it_needs_but_spares_the_newest_megabytes() {
    let logs = Vec::from_iter((0..30).map(|number| log(number, 0, &[1_000_000])));
    let kept = |shortfall| parts(&retained(&logs, LogSettings::default(), shortfall, 30));
    assert_eq!(kept(5_000_000), parts(&logs[5..]));
    assert_eq!(kept(u64::MAX), parts(&logs[21..]));
}

#[test]
fn the_records_of_dropped_logs_are_bounded_in_number_and_age() {
    let logs: Vec<_> = (0..2_000).map(|number| log(number, number, &[9])).collect();
    let settings = LogSettings { max_age: Millis(1), ..LogSettings::default() };
    assert_eq!(retained(&logs, settings, 0, 2_000).len(), DROPPED_MAX);
    assert_eq!(retained(&logs, settings, 0, 2_000 + DROPPED_FOR.0), []);
}

#[test]
fn the_gap_of_a_run_does_not_pass_to_other_readers() {
    let run = KeptLog { run: Some(KeptRun::unknown("shop-s0.run1".into())), ..log(0, 0, &[9]) };
    let settings = LogSettings { max_bytes: 0, ..LogSettings::default() };
    assert_eq!(retained(&[run, log(1, 0, &[9])], settings, 0, 1).len(), 2);
}

#[test]
fn packing_waits_for_a_pause_but_not_for_ever() {
    let at = |seconds: u64| WallMs(seconds * 1_000);
    assert!(!is_time_to_pack(at(100), at(150), at(159)));
    assert!(is_time_to_pack(at(100), at(150), at(160)));
    assert!(is_time_to_pack(at(100), at(219), at(220)));
    assert!(is_time_to_pack(at(100), at(150), at(50)));
}
