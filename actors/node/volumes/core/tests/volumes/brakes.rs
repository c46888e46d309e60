//! Tests of the reason that a source gives for an old standby.

use crate::feed_terms::state_after;
use crate::samples::group;
use jaco_kit_core::Mono;
use jaco_model::{ErrorCode, Fault, Millis, WallMs};
use jaco_state::{DataGroup, State};
use jaco_volumes_core::{
    Brake, NextScan, PausePurpose, Pauses, ScanFacts, ScanScheduler, Spacing, StreamState,
    SuspendedCheck,
};
use jaco_wire::agent::{BusyFile, Finding, ScanReport};
use std::time::Duration;

/// A source whose scans take no time.
struct Source {
    state: State,
    group: DataGroup,
    scheduler: ScanScheduler,
    pauses: Pauses,
    now: Mono,
}

impl Source {
    fn new() -> Source {
        let state = state_after(|_, _| {});
        let group = state.group(&group("db")).expect("it has a volume");
        Source {
            state,
            group,
            scheduler: ScanScheduler::default(),
            pauses: Pauses::default(),
            now: Mono(0),
        }
    }

    /// Performs the scan that is due an hour after the last, and returns the brake after it.
    fn scan(&mut self, finding: Finding, delay: Millis) -> Option<Brake> {
        self.now = self.now.plus(Duration::from_hours(1));
        let facts = ScanFacts {
            state: &self.state,
            group: &self.group,
            stream: StreamState::Awaited,
            is_requested: false,
            has_observed_checks: true,
            now: self.now,
        };
        let kind = self.scheduler.next(&facts, &mut self.pauses).expect("all facts are given");
        assert!(!matches!(kind, NextScan::Wait(_)));
        self.scheduler.begin(kind, &facts, WallMs(0), false);
        let (part, _) = self.group.parts.first().expect("it has a volume");
        let busy_file = BusyFile { part: part.clone(), path: "log".to_owned() };
        let held_back_by = if finding == Finding::Quiescent { None } else { Some(busy_file) };
        let _ = self.scheduler.end(ScanReport { finding, delay, held_back_by }, self.now);
        self.brake()
    }

    fn brake(&self) -> Option<Brake> {
        self.scheduler.brake(&self.state, &self.group, &self.pauses, self.now)
    }
}

fn captures(seconds: u64, spacing: Spacing) -> Option<Brake> {
    Some(Brake::Captures {
        every: Duration::from_secs(seconds),
        spacing,
        preparation: Duration::ZERO,
    })
}

#[test]
fn each_cause_of_a_longer_interval_is_named_while_it_lasts() {
    let mut source = Source::new();
    let soon = Millis::secs(1);
    assert_eq!(source.scan(Finding::Quiescent, soon), None);
    let slow = Millis::secs(30);
    assert_eq!(source.scan(Finding::Quiescent, slow), Some(Brake::Scans(slow)));
    assert_eq!(source.scan(Finding::Busy, soon), captures(10, Spacing::Least));

    let failed = Finding::Failed(Fault::new(ErrorCode::PauseTooLong, "too long"));
    assert_eq!(source.scan(failed, soon), captures(60, Spacing::WastedCapture));
    let held = Millis::secs(2);
    let brake = source.scan(Finding::Captured { held }, soon);
    assert_eq!(brake, captures(60, Spacing::LongCapture(held.std())));
    source.pauses.held(PausePurpose::FrequentBackup, Duration::from_secs(5), source.now);
    assert_eq!(source.brake(), captures(80, Spacing::LongCapture(held.std())));

    source.scan(Finding::Busy, soon);
    let interval = Duration::from_mins(5);
    let check =
        SuspendedCheck { container: "c1".into(), service: "db".into(), interval, is_ready: false };
    source.pauses.observe_checks(vec![check.clone()], source.now);
    assert_eq!(source.scan(Finding::Busy, soon), Some(Brake::Healthcheck(check)));
    assert_eq!(source.scan(Finding::Quiescent, soon), None);
}
