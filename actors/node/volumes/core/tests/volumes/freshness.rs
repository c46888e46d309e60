//! Tests of the age of a standby.

use jaco_kit_core::Mono;
use jaco_model::WallMs;
use jaco_volumes_core::Freshness;
use std::time::Duration;

const MAX_AGE: Duration = Duration::from_mins(15);
const LOSS: Option<WallMs> = Some(WallMs(1_000));
const LATER_LOSS: Option<WallMs> = Some(WallMs(2_000));
const AS_OF: WallMs = WallMs(500);

fn at(seconds: u64) -> Mono {
    Mono(seconds * 1_000)
}

/// Returns a standby whose data is of the second 0, and has arrived 10 s later.
fn refreshed(is_wal_shipped: bool) -> Freshness {
    let mut freshness = Freshness::new(at(0));
    freshness.refreshed(Duration::from_secs(10), is_wal_shipped, at(10));
    freshness
}

#[test]
fn a_stream_that_stalls_in_silence_makes_the_standby_stale() {
    let verdicts = [900, 901].map(|second| refreshed(false).is_stale(MAX_AGE, at(second)));
    assert_eq!(verdicts, [Some(false), Some(true)]);
}

#[test]
fn a_new_daemon_does_not_guess_the_age() {
    let freshness = Freshness::new(at(0));
    let verdicts = [900, 901].map(|second| freshness.is_stale(MAX_AGE, at(second)));
    assert_eq!(verdicts, [None, Some(true)]);
    assert!(freshness.check_age_at_loss(MAX_AGE, at(1)).is_err());
}

#[test]
fn the_age_counts_at_the_loss() {
    for (is_wal_shipped, lost_s, is_allowed) in
        [(true, 60, true), (true, 61, false), (false, 900, true), (false, 901, false)]
    {
        let mut freshness = refreshed(is_wal_shipped);
        freshness.observe_primary(LOSS, at(lost_s));
        freshness.observe_primary(LOSS, at(5_000));
        assert_eq!(freshness.check_age_at_loss(MAX_AGE, at(5_000)).is_ok(), is_allowed);
        assert_eq!(freshness.is_stale(MAX_AGE, at(5_000)), Some(lost_s > 900));
    }
}

#[test]
fn an_earlier_loss_does_not_count_once_the_primary_is_back() {
    let mut freshness = refreshed(true);
    freshness.observe_primary(LOSS, at(20));
    freshness.observe_primary(None, at(30));
    freshness.observe_primary(LOSS, at(100));
    assert!(freshness.check_age_at_loss(MAX_AGE, at(220)).is_err());
}

#[test]
fn an_earlier_loss_does_not_count_if_the_return_was_missed() {
    let mut freshness = refreshed(true);
    freshness.observe_primary(LOSS, at(20));
    freshness.observe_primary(LATER_LOSS, at(100));
    assert!(freshness.check_age_at_loss(MAX_AGE, at(220)).is_err());
}

#[test]
fn the_next_daemon_goes_on_from_the_note() {
    for (noted_loss, start_s, present_loss, as_of, is_allowed) in [
        (None, 30, LOSS, AS_OF, true),
        // The primary may have taken writes for as long as no daemon ran.
        (None, 100, LOSS, AS_OF, false),
        (LOSS, 100, LOSS, AS_OF, true),
        (LOSS, 100, LATER_LOSS, AS_OF, false),
        (LOSS, 100, None, AS_OF, false),
        (LOSS, 100, LOSS, WallMs(AS_OF.0 - 1), false),
    ] {
        let mut earlier = refreshed(true);
        earlier.observe_primary(noted_loss, at(20));
        let mut next = Freshness::new(at(start_s));
        next.observe_primary(present_loss, at(start_s));
        next.recall(&earlier.note(AS_OF).unwrap(), as_of);
        let verdict = next.check_age_at_loss(MAX_AGE, at(220));
        assert_eq!(
            verdict.is_ok(),
            is_allowed,
            "{noted_loss:?} {start_s} {present_loss:?} {as_of}"
        );
    }
}

#[test]
fn a_note_does_not_replace_a_refresh() {
    let mut next = Freshness::new(at(50));
    next.refreshed(Duration::ZERO, true, at(60));
    next.recall(&refreshed(true).note(AS_OF).unwrap(), AS_OF);
    assert_eq!(next.age(at(61)), Some(Duration::from_secs(1)));
}
