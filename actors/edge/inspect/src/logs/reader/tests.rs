//! Drives a reader against a log that grows, rotates and breaks its connections.

use super::*;
use crate::LogQuery;
use futures_util::{StreamExt, stream};
use jaco_runtime::LogError;
use proptest::prelude::*;
use std::assert_matches;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

/// A container's log, in which each line has its number as text.
#[derive(Default)]
struct Log {
    lines: Vec<LogLine>,
    /// The number of lines that were rotated away.
    rotated: usize,
    /// The next read that reaches this many lines breaks.
    breaks_after: Option<usize>,
    /// The next followed read repeats that many lines at its end.
    repeats: usize,
    /// The number of the line before which the log is damaged.
    damaged: Option<usize>,
    /// The node cannot read past the damage.
    ends_early: bool,
}

impl Log {
    fn write(&mut self, count: usize, ns: u64) {
        for _ in 0..count {
            let line = self.lines.len().to_string();
            self.lines.push(LogLine { ts: rfc3339(ns), line, ..LogLine::default() });
        }
    }

    fn read(&mut self, LogQuery { tail, follow, .. }: LogQuery) -> LogEntries {
        let skipped = tail.map_or(0, |tail| self.lines.len().saturating_sub(tail as usize));
        let mut is_cut = tail.is_none() && self.rotated > 0;
        let entry = |line: &LogLine| {
            Ok(LogEntry::Line { line: line.clone(), is_cut: std::mem::take(&mut is_cut) })
        };
        let mut entries = Vec::from_iter(self.lines[skipped.max(self.rotated)..].iter().map(entry));
        if let Some(next) = self.damaged.filter(|next| *next > skipped) {
            let [from, to] = [next - 1, next].map(|at| Some(self.lines.get(at)?.ts.clone()));
            let missing = MissingLines { from, to, reason: "damaged".into(), is_dropped: false };
            entries.insert(next - skipped, Ok(LogEntry::Missing(missing)));
            if self.ends_early {
                entries[next - skipped] = Err(crate::logs::fault(&LogError::EndsEarly("x".into())));
            }
        }
        if follow {
            let first = entries.len().saturating_sub(std::mem::take(&mut self.repeats));
            entries.extend_from_within(first..);
        }
        if let Some(count) = self.breaks_after.take_if(|count| *count <= entries.len()) {
            entries.truncate(count);
            entries.push(Err(Fault::new(ErrorCode::NodeUnreachable, "a: the connection broke")));
        }
        stream::iter(entries).boxed()
    }
}

/// A reader, and what its client has received.
struct Follower {
    log: Rc<RefCell<Log>>,
    subject: watch::Sender<LogSubject>,
    reader: LogReader,
    events: mpsc::Receiver<LogEvent>,
    position: LogPosition,
    numbers: Vec<usize>,
    /// The number of lines that had arrived at each report of a gap.
    gaps: BTreeSet<usize>,
    warnings: Vec<String>,
}

impl Follower {
    fn new(position: LogPosition, query: LogQuery) -> Follower {
        let log = Rc::<RefCell<Log>>::default();
        let (instance, host, reach) = (crate::logs::tests::instance(), "a".into(), Reach::Answers);
        let subject = LogSubject { instance, host, reach, is_gone: false, is_last: false };
        let (subject, (sender, events)) = (watch::Sender::new(subject), mpsc::channel(100_000));
        let source = log.clone();
        let open: OpenLog = Box::new(move |_, wanted| source.borrow_mut().read(wanted.query));
        let wanted =
            Selection { query: LogQuery { follow: true, ..query }, ..Selection::default() };
        let reader =
            LogReader::new(open, wanted, subject.subscribe(), (position.clone(), false), sender);
        let (numbers, gaps, warnings) = Default::default();
        Follower { log, subject, reader, events, position, numbers, gaps, warnings }
    }

    /// Reads as [`LogReader::run`] does, up to its next pause. Returns true if it would end.
    fn read(&mut self) -> bool {
        let (reader, subject) = (&mut self.reader, self.subject.borrow().clone());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let has_ended = runtime.block_on(async {
            loop {
                match reader.read(&subject).await {
                    Ok(Ended::Early) => {}
                    Ok(ended) => return ended == Ended::Selection,
                    Err(fault) => return reader.note_failure(&subject, fault).await.is_some(),
                }
            }
        });
        while let Ok(event) = self.events.try_recv() {
            match event {
                LogEvent::Line { line, cursor, .. } => {
                    self.numbers.push(line.line.parse().unwrap());
                    self.position = LogPosition::After(cursor);
                }
                LogEvent::Positions(mut new) => self.position = new.pop_first().unwrap().1,
                LogEvent::Gap(fault) => {
                    self.gaps.insert(self.numbers.len());
                    self.warnings.push(fault.message);
                }
                LogEvent::Interrupted(fault) | LogEvent::Failed(fault) => {
                    self.warnings.push(fault.message)
                }
                LogEvent::Resumed(message) => self.warnings.push(message),
                other => panic!("{other:?}"),
            }
        }
        has_ended
    }

    fn write(&self, count: usize, second: u64) {
        self.log.borrow_mut().write(count, second * 1_000_000_000);
    }
}

#[derive(Clone, Debug)]
enum Step {
    /// Lines with one timestamp, after which the clock goes on or is set back.
    Write {
        count: usize,
        seconds: i64,
    },
    Rotate {
        kept: usize,
    },
    Read {
        breaks_after: Option<usize>,
    },
    Repeat {
        count: usize,
    },
    /// The client continues with what it has received.
    Resume,
}

fn step() -> impl Strategy<Value = Step> {
    let count = prop_oneof![4 => 1..4_usize, 1 => 50..150_usize];
    prop_oneof![
        5 => (count, -5..5_i64).prop_map(|(count, seconds)| Step::Write { count, seconds }),
        1 => (0..100_usize).prop_map(|kept| Step::Rotate { kept }),
        3 => prop::option::of(0..80_usize).prop_map(|breaks_after| Step::Read { breaks_after }),
        1 => (1..64_usize).prop_map(|count| Step::Repeat { count }),
        1 => Just(Step::Resume),
    ]
}

proptest! {
    #[test]
    fn no_line_is_repeated_and_no_gap_is_silent(steps in prop::collection::vec(step(), 1..40)) {
        let mut follower = Follower::new(LogPosition::Start, LogQuery::default());
        let (log, mut second) = (follower.log.clone(), 1_000_u64);
        for (index, step) in steps.into_iter().enumerate() {
            match step {
                Step::Write { count, seconds } => {
                    second = second.saturating_add_signed(seconds);
                    // A clock that is set back does not hit the same nanosecond again.
                    log.borrow_mut().write(count, second * 1_000_000_000 + index as u64);
                }
                Step::Rotate { kept } => {
                    let mut log = log.borrow_mut();
                    log.rotated = log.rotated.max(log.lines.len().saturating_sub(kept));
                }
                Step::Read { breaks_after } => {
                    log.borrow_mut().breaks_after = breaks_after;
                    follower.read();
                }
                Step::Repeat { count } => log.borrow_mut().repeats = count,
                Step::Resume => {
                    follower.reader.position = follower.position.clone();
                    follower.reader.has_gap = false;
                }
            }
        }
        log.borrow_mut().breaks_after = None;
        follower.write(1, 2_000);
        follower.read();
        let Follower { numbers, gaps, .. } = &follower;
        prop_assert_eq!(numbers.last(), Some(&(log.borrow().lines.len() - 1)));
        let mut next = 0;
        for (index, number) in numbers.iter().enumerate() {
            prop_assert!(*number >= next, "{number} is repeated");
            prop_assert!(*number == next || gaps.contains(&index), "silent gap before {number}");
            next = number + 1;
        }
        prop_assert!(log.borrow().rotated > 0 || gaps.is_empty(), "a gap without a loss");
    }
}

#[test]
fn a_tail_applies_once_even_if_it_is_empty() {
    for (tail, before, wanted) in [(0, 3, 3..8), (2, 3, 1..8), (2, 0, 0..5), (0, 0, 0..5)] {
        let query = LogQuery { tail: Some(tail), ..LogQuery::default() };
        let mut follower = Follower::new(LogPosition::Tail, query);
        follower.write(before, 1);
        follower.read();
        follower.write(5, 2);
        follower.reader.position = follower.position.clone();
        follower.read();
        assert_eq!(follower.numbers, Vec::from_iter(wanted), "--tail {tail} of {before}");
    }
}

#[test]
fn the_kept_lines_of_a_removed_container_do_not_look_whole() {
    for is_gone in [false, true] {
        let mut follower = Follower::new(LogPosition::Tail, LogQuery::default());
        follower.write(2, 1);
        follower.log.borrow_mut().rotated = 1;
        follower.subject.send_modify(|subject| subject.is_gone = is_gone);
        follower.read();
        assert_eq!(follower.numbers, [1]);
        assert_eq!(follower.gaps.len(), usize::from(is_gone));
    }
}

#[test]
fn the_first_line_after_until_ends_the_log() {
    let query = LogQuery { until: Some(WallMs(2_000)), ..LogQuery::default() };
    let mut follower = Follower::new(LogPosition::Start, query);
    follower.write(1, 2);
    assert!(!follower.read());
    follower.write(1, 3);
    assert!(follower.read());
    assert_eq!(follower.numbers, [0]);
}

#[test]
fn an_outage_and_its_gap_are_each_reported_once_with_their_times() {
    let mut follower = Follower::new(LogPosition::Start, LogQuery::default());
    follower.write(1, 1);
    follower.read();
    follower.subject.send_modify(|subject| subject.reach = Reach::Silent);
    assert_eq!([(); 3].map(|()| follower.read()), [false; 3]);
    follower.write(1, 2);
    follower.write(1, 3);
    follower.log.borrow_mut().rotated = 2;
    follower.subject.send_modify(|subject| subject.reach = Reach::Answers);
    follower.read();
    follower
        .subject
        .send_modify(|subject| (subject.reach, subject.is_gone) = (Reach::Removed, true));
    assert!(follower.read());
    let [interrupted, gap, resumed, removed] = &follower.warnings[..] else {
        panic!("{:?}", follower.warnings)
    };
    let (name, [first, last]) =
        ("shop-web-0.g7 on a", [1_000, 3_000].map(|ms| timestamp(WallMs(ms))));
    assert!(interrupted.contains(&format!("after its line of {first}: a: the node cannot")));
    assert!(gap.starts_with(&format!("lines of {name} may be missing between {first} and {last}")));
    assert!(resumed.starts_with(&format!("logs of {name} resumed at ")));
    assert!(removed.ends_with(&format!("missing after {last}: a: the node has left the cluster")));
}

#[test]
fn a_stalled_engine_is_reported_at_the_first_failure_and_only_then() {
    let mut follower = Follower::new(LogPosition::Start, LogQuery::default());
    follower.reader.open = failing(LogError::Stalled);
    for _ in 0..3 {
        assert!(!follower.read());
        assert_eq!(follower.warnings.len(), 1);
    }
    assert!(follower.warnings[0].starts_with("logs of shop-web-0.g7 on a interrupted at"));
}

#[test]
fn a_silent_read_ends_if_its_node_lacks_the_engine() {
    let mut follower = Follower::new(LogPosition::Start, LogQuery::default());
    follower.reader.open = Box::new(|_, _| stream::pending().boxed());
    follower.reader.failures = 1;
    follower.subject.send_modify(|subject| subject.reach = Reach::LacksEngine);
    assert!(!follower.read());
    assert!(follower.warnings[0].ends_with("a: the Docker Engine does not answer; retrying"));
}

#[test]
fn a_selection_before_the_kept_lines_is_a_gap_unless_it_is_before_the_instance() {
    for (until, gaps) in [(9, 0), (11, 1)] {
        let query = LogQuery { until: Some(WallMs(until)), ..LogQuery::default() };
        let mut follower = Follower::new(LogPosition::Tail, query);
        follower.reader.wanted.query.follow = false;
        follower.reader.open = failing(LogError::NotKept);
        follower.subject.send_modify(|subject| {
            (subject.instance.created_at, subject.is_last) = (WallMs(10), true)
        });
        assert!(follower.read());
        assert_eq!(follower.gaps.len(), gaps);
    }
}

#[test]
fn damage_is_named_once_and_only_if_it_follows_the_position() {
    let mut follower = Follower::new(LogPosition::Start, LogQuery::default());
    follower.write(1, 1);
    follower.log.borrow_mut().damaged = Some(1);
    follower.read();
    follower.read();
    follower.write(1, 2);
    follower.read();
    follower.reader.named_gap = None;
    follower.read();
    assert_eq!(follower.numbers, [0, 1]);
    let warning = format!("may be missing after {}: damaged", timestamp(WallMs(1_000)));
    assert_matches!(&follower.warnings[..], [only] if only.ends_with(&warning));
}

#[test]
fn a_log_that_ends_early_twice_at_one_place_is_given_up() {
    let mut follower = Follower::new(LogPosition::Start, LogQuery::default());
    follower.write(1, 1);
    follower.write(1, 2);
    follower.log.borrow_mut().damaged = Some(1);
    follower.log.borrow_mut().ends_early = true;
    assert_eq!([(); 2].map(|()| follower.read()), [false, true]);
    assert_eq!(follower.numbers, [0]);
    assert_eq!(follower.warnings, ["logs of shop-web-0: the log ends early: x"]);
}

fn failing(error: LogError) -> OpenLog {
    Box::new(move |_, _| stream::iter([Err(crate::logs::fault(&error))]).boxed())
}
