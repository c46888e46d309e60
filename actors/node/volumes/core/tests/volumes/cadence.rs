//! Tests of the times at which a source scans its group, and captures it.

use jaco_kit_core::Mono;
use jaco_model::{ErrorCode, Fault, Millis};
use jaco_volumes_core::{Cadence, Circumstances, NextScan, Share, Spacing};
use jaco_wire::agent::{Finding, ScanReport};
use std::time::Duration;

const WHOLE: Circumstances =
    Circumstances { every: None, is_whole: true, may_capture: true, pause_share: None };

/// A source whose scans take no time.
struct Source {
    cadence: Cadence,
    around: Circumstances,
    /// The finding of each scan that captures nothing.
    finding: Finding,
    /// The finding of each capture, or `None` if the stream breaks before it.
    captured: Option<Finding>,
    now: Mono,
}

impl Source {
    fn finding(finding: Finding) -> Source {
        let captured = Some(Finding::Captured { held: Millis(0) });
        Source { cadence: Cadence::default(), around: WHOLE, finding, captured, now: Mono(0) }
    }

    /// Runs up to a second, and returns the seconds of its captures.
    fn captures_until(&mut self, end_s: u64) -> Vec<u64> {
        let is_changing = matches!(self.finding, Finding::Busy | Finding::Filled);
        let mut seconds = Vec::new();
        while self.now.0 <= end_s * 1_000 {
            let kind = self.cadence.next(self.around, self.now);
            match kind {
                NextScan::Wait(until) => self.now = until,
                NextScan::Capture { is_forced } if is_forced || is_changing => {
                    seconds.push(self.now.0 / 1_000);
                    self.capture(kind);
                }
                NextScan::Scan | NextScan::Capture { .. } => {
                    self.end_scan(kind, self.finding.clone())
                }
            }
        }
        seconds
    }

    fn capture(&mut self, kind: NextScan) {
        self.cadence.capturing(Duration::ZERO, self.now);
        match self.captured.clone() {
            Some(finding) => self.end_scan(kind, finding),
            None => self.cadence.connected(),
        }
    }

    fn end_scan(&mut self, kind: NextScan, finding: Finding) {
        let scanned = ScanReport { finding, delay: Millis::secs(2), held_back_by: None };
        self.cadence.scanned(kind, &scanned, self.now, self.now);
    }
}

#[test]
fn an_unchanged_group_is_never_captured() {
    let mut source = Source::finding(Finding::Unchanged);
    source.cadence.demand_point(Mono(0));
    assert!(source.captures_until(3_600).is_empty());
}

#[test]
fn a_busy_group_is_captured_after_every() {
    assert_eq!(Source::finding(Finding::Busy).captures_until(180), [60, 120, 180]);
    let around = Circumstances { every: Some(Duration::from_secs(10)), ..WHOLE };
    let mut given = Source { around, ..Source::finding(Finding::Busy) };
    assert_eq!(given.captures_until(30), [10, 20, 30]);
}

#[test]
fn no_scan_begins_that_would_delay_a_capture() {
    let mut source = Source::finding(Finding::Busy);
    source.end_scan(NextScan::Scan, Finding::Busy);
    assert_eq!(source.cadence.next(WHOLE, Mono(57_000)), NextScan::Scan);
    assert_eq!(source.cadence.next(WHOLE, Mono(58_000)), NextScan::Wait(Mono(60_000)));
}

#[test]
fn a_long_pause_lengthens_the_default() {
    let captured = Some(Finding::Captured { held: Millis::secs(3) });
    let mut source = Source { captured, ..Source::finding(Finding::Busy) };
    assert_eq!(source.captures_until(660), [60, 360, 660]);
}

#[test]
fn a_long_preparation_lengthens_only_the_default() {
    let mut cadence = Cadence::default();
    cadence.prepared(Duration::from_secs(12));
    let pause = Circumstances { pause_share: Some(Share::WHOLE), ..WHOLE };
    assert_eq!(cadence.every(pause), (Duration::from_secs(24), Spacing::LongPreparation));
    let every = Duration::from_secs(10);
    assert_eq!(
        cadence.every(Circumstances { every: Some(every), ..pause }),
        (every, Spacing::Given)
    );
}

#[test]
fn a_new_standby_does_not_wait_for_a_long_pause_of_the_last_one() {
    let captured = Some(Finding::Captured { held: Millis::secs(3) });
    let mut source = Source { captured, ..Source::finding(Finding::Busy) };
    assert_eq!(source.captures_until(60), [60]);
    source.cadence.connected();
    source.around.is_whole = false;
    source.finding = Finding::Filled;
    assert_eq!(source.captures_until(70), [70]);
}

#[test]
fn a_standby_that_loses_every_point_causes_no_more_pauses() {
    let around = Circumstances { is_whole: false, ..WHOLE };
    let mut source = Source { around, captured: None, ..Source::finding(Finding::Filled) };
    assert_eq!(source.captures_until(120), [0, 60, 120]);
}

#[test]
fn wal_whose_captures_fail_waits_for_every_after_one_retry() {
    let captured = Some(Finding::Failed(Fault::new(ErrorCode::PauseTooLong, "too long")));
    let mut source = Source { captured, ..Source::finding(Finding::Busy) };
    source.cadence.force_point(Mono(0));
    assert_eq!(source.captures_until(122), [0, 2, 62, 122]);
}

#[test]
fn a_capture_that_the_agent_declines_is_not_ordered_again_at_once() {
    let mut source = Source { captured: Some(Finding::Busy), ..Source::finding(Finding::Busy) };
    source.end_scan(NextScan::Scan, Finding::Busy);
    source.now = Mono(60_000);
    source.end_scan(NextScan::Capture { is_forced: false }, Finding::Busy);
    assert_eq!(source.captures_until(120), [120]);
}

#[test]
fn a_pause_waits_for_a_health_check() {
    let around = Circumstances { may_capture: false, ..WHOLE };
    let mut source = Source { around, ..Source::finding(Finding::Busy) };
    assert!(source.captures_until(99).is_empty());
    source.around = WHOLE;
    assert_eq!(source.captures_until(110), [100]);
}

#[test]
fn shipped_wal_needs_a_capture_only_when_it_forces_one() {
    let mut source = Source::finding(Finding::CoveredByWal);
    assert!(source.captures_until(599).is_empty());
    source.cadence.force_point(source.now);
    assert_eq!(source.captures_until(601), [600]);
    source.cadence.force_point(source.now);
    assert_eq!(source.captures_until(900), [602]);
}

#[test]
fn pauses_come_as_often_as_they_cost_one_part_in_thirty() {
    let around = Circumstances { pause_share: Some(Share::WHOLE), ..WHOLE };
    let failed = Finding::Failed(Fault::new(ErrorCode::PauseTooLong, "too long"));
    let cases = [
        (Finding::Captured { held: Millis(300) }, [10, 20, 30]),
        (Finding::Captured { held: Millis(1_000) }, [10, 40, 70]),
        (failed, [10, 70, 130]),
    ];
    for (captured, expected) in cases {
        let captured = Some(captured);
        let mut source = Source { around, captured, ..Source::finding(Finding::Busy) };
        assert_eq!(source.captures_until(expected[2]), expected);
    }
}
