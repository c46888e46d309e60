//! Reads histories from nodes in memory. The named reports are of the same faults in other tools.

use super::*;
use crate::logs::{ListKeptLogs, ListedLog, LogEntries, MissingLines, Selection, rfc3339};
use jaco_endpoints::view::LogLine;
use jaco_model::{ErrorCode, WallMs};
use proptest::prelude::*;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

/// The logs of a cluster. The node `dying` goes silent at its first request.
#[derive(Default)]
struct Nodes {
    sources: Mutex<Vec<Source>>,
    logs: Mutex<BTreeMap<InstanceId, Vec<Found>>>,
    has_died: AtomicBool,
    /// Each open read has a clone.
    open: Arc<()>,
    most_open: AtomicUsize,
}

impl LogNodes for Nodes {
    fn read(&self, _: &Instance, _: &str, _: Selection) -> LogEntries {
        unreachable!("a history only searches")
    }

    fn list(&self, _: &NodeId, _: ListKeptLogs) -> Items<Vec<ListedLog>> {
        unreachable!("a history only searches")
    }

    fn search(&self, node: &NodeId, request: SearchLog) -> Items<Found> {
        if node.as_str() == "dying" {
            self.has_died.store(true, Relaxed);
            return stream::pending().boxed();
        }
        let Some(mut found) = self.logs.lock().unwrap().get(&request.key.instance).cloned() else {
            return stream::iter([Err(Fault::new(ErrorCode::NotFound, "gone"))]).boxed();
        };
        let LineSelection { until, tail, .. } = request.selection;
        if let Some(until) = until {
            found.retain(|item| matches!(item, Found::Line(line) if line.ts <= time(until.0)));
        }
        found.drain(..found.len().saturating_sub(tail.unwrap_or(u64::MAX) as usize));
        if request.is_count {
            found = vec![Found::Count(found.len() as u64)];
        }
        self.most_open.fetch_max(Arc::strong_count(&self.open), Relaxed);
        stream::iter(found).zip(stream::repeat(self.open.clone())).map(|(item, _)| Ok(item)).boxed()
    }
}

/// All that a client has received.
#[derive(Default)]
struct Received {
    lines: Vec<HistoryLine>,
    warnings: Vec<String>,
    errors: Vec<String>,
    from_start: BTreeSet<InstanceId>,
}

impl Nodes {
    /// Adds a log that was placed after the others. Each line has its time as its text.
    fn add(&self, instance: &str, role: Role, node: &str, times_ms: &[u64]) {
        let mut sources = self.sources.lock().unwrap();
        let key = LogKey {
            instance: instance.parse().unwrap(),
            placed_at: WallMs(sources.len() as u64),
            ..LogKey::of(&crate::logs::tests::instance())
        };
        let line = |ms: &u64| LogLine { ts: time(*ms), line: ms.to_string(), ..LogLine::default() };
        let lines = times_ms.iter().map(line).map(Found::Line).collect();
        self.logs.lock().unwrap().insert(key.instance.clone(), lines);
        let is_run = instance.contains(".run");
        let host = node.to_owned();
        sources.insert(
            0,
            Source { key, node: node.into(), host, is_run, role, instance: None, lines: None },
        );
    }

    fn keep(&self, instance: &str, times_ms: &[u64]) {
        self.add(instance, Role::Earlier, "a", times_ms);
    }

    fn history(self: &Arc<Self>, selection: LineSelection, had: &[HistoryLine]) -> Received {
        let (sender, mut events) = mpsc::channel(100_000);
        let nodes = self.clone();
        let reach = move |node: &NodeId| {
            let is_dead = node.as_str() == "dying" && nodes.has_died.load(Relaxed);
            if is_dead { Reach::Silent } else { Reach::Answers }
        };
        let positions =
            had.iter().map(|line| (line.series.clone(), line.position.clone())).collect();
        let sources = Sources { logs: self.sources.lock().unwrap().clone(), unlisted: Vec::new() };
        let reader = HistoryReader::new(self.clone(), reach, selection, sender);
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build().unwrap();
        let from_start =
            runtime.block_on(reader.run(sources, LogHistory { positions, ended: false }));
        let mut received = Received { from_start, ..Received::default() };
        while let Ok(event) = events.try_recv() {
            match event {
                LogEvent::HistoryLine(line) => received.lines.push(line),
                LogEvent::Gap(fault) => received.warnings.push(fault.message),
                LogEvent::Failed(fault) => received.errors.push(fault.message),
                _ => {}
            }
        }
        received
    }

    fn tail(self: &Arc<Self>, tail: Option<u64>) -> Received {
        self.history(LineSelection { tail, ..LineSelection::default() }, &[])
    }
}

impl Received {
    fn times(&self) -> Vec<u64> {
        self.lines.iter().map(|found| found.line.line.parse().unwrap()).collect()
    }
}

const CURRENT: Role = Role::Current { is_ended_run: false };

fn time(ms: u64) -> String {
    rfc3339(ms * 1_000_000)
}

/// moby/moby 33866 and 40385.
#[test]
fn replicas_are_merged_by_time_and_each_keeps_its_order_on_a_host_with_a_slow_clock() {
    let nodes = Arc::<Nodes>::default();
    nodes.keep("web-0.g9", &[10, 30]);
    nodes.add("web-1.g1", CURRENT, "a", &[20, 40, 60]);
    nodes.add("web-0.g10", CURRENT, "b", &[5, 50]);
    assert_eq!(nodes.tail(None).times(), [10, 20, 30, 5, 40, 50, 60]);
}

/// moby/moby 32331 and docker/cli 6068.
#[test]
fn a_tail_counts_across_containers_and_runs_and_ends_at_until() {
    for ids in
        [["web-0.g1", "web-0.g2", "web-0.g3"], ["web.run9.g1", "web.run10.g1", "web.run11.g1"]]
    {
        let nodes = Arc::<Nodes>::default();
        nodes.keep(ids[0], &[1, 2, 3]);
        nodes.keep(ids[1], &[]);
        nodes.add(ids[2], CURRENT, "b", &[4, 5]);
        for tail in 0..=6 {
            assert_eq!(nodes.tail(Some(tail)).times(), Vec::from_iter((6 - tail).max(1)..=5));
        }
        let earlier = LineSelection { until: Some(WallMs(2)), tail: Some(1), ..Default::default() };
        assert_eq!(nodes.history(earlier, &[]).times(), [2]);
    }
}

#[test]
fn a_followed_log_that_is_shorter_than_the_tail_is_followed_from_its_start() {
    let nodes = Arc::<Nodes>::default();
    nodes.keep("web-0.g1", &[1, 2]);
    nodes.add("web-0.g2", Role::Followed, "a", &[3, 4]);
    for (tail, times, from_start) in [(2, vec![], 0), (3, vec![2], 1)] {
        let received = nodes.tail(Some(tail));
        assert_eq!((received.times(), received.from_start.len()), (times, from_start));
    }
}

/// moby/moby 37336 and 38640.
#[test]
fn a_node_that_dies_during_a_read_is_named_and_hides_no_other() {
    for tail in [None, Some(9)] {
        let nodes = Arc::<Nodes>::default();
        nodes.keep("web-0.g1", &[1]);
        nodes.add("web-0.g2", Role::Earlier, "dying", &[2]);
        nodes.add("web-0.g3", CURRENT, "a", &[3]);
        nodes.add("web-1.g1", CURRENT, "dying", &[4]);
        let received = nodes.tail(tail);
        assert_eq!(received.times(), [1, 3]);
        let reason = "dying: the node cannot be reached";
        let lost = "lines of web-0.g2 on dying may be missing after 1970-01-01T00:00:00Z";
        assert_eq!(received.warnings, [format!("{lost}: {reason}")]);
        assert_eq!(received.errors, [format!("no logs of web-1: {reason}")]);
    }
}

/// hashicorp/nomad 18216.
#[test]
fn logs_that_go_after_they_were_listed_are_a_few_warnings_and_no_error() {
    let nodes = Arc::<Nodes>::default();
    for generation in 1..=100 {
        nodes.keep(&format!("web-0.g{generation}"), &[generation]);
    }
    nodes.logs.lock().unwrap().retain(|id, _| id.generation.0 == 100);
    let received = nodes.tail(None);
    assert_eq!((received.times(), received.errors.len()), (vec![100], 0));
    assert_eq!(received.warnings.len(), 6);
    assert!(received.warnings[5].starts_with("lines of shop/web (94 more of its logs)"));
}

/// hashicorp/nomad 4159.
#[test]
fn thousands_of_logs_are_read_whole_and_few_are_open_at_once() {
    let nodes = Arc::<Nodes>::default();
    for number in 0..3_000 {
        nodes.keep(&format!("web-{}.g{}", number % 100, number / 100 + 1), &[number]);
    }
    let mut times = nodes.tail(None).times();
    times.sort_unstable();
    assert_eq!(times, Vec::from_iter(0..3_000));
    assert_eq!(nodes.most_open.load(Relaxed), OPEN_MAX);
}

#[test]
fn a_client_whose_last_line_has_expired_gets_the_later_ones() {
    let nodes = Arc::<Nodes>::default();
    nodes.keep("web-0.g1", &[1, 2, 3]);
    let first = nodes.tail(None);
    for log in nodes.logs.lock().unwrap().values_mut() {
        log[0] = Found::Missing(MissingLines {
            from: None,
            to: Some(time(1)),
            reason: "old".into(),
            is_dropped: true,
        });
    }
    let resumed = nodes.history(LineSelection::default(), &first.lines[..1]);
    assert_eq!(resumed.times(), [2, 3]);
    assert_eq!(
        resumed.warnings,
        [format!("lines of web-0 on a are missing before {}: old", time(1))]
    );
}

proptest! {
    /// stern/stern 229. Times and texts repeat from one container to the next.
    #[test]
    fn a_resumed_history_has_each_line_once(
        logs in prop::collection::vec((0..3, prop::sample::subsequence(vec![2_u64, 1, 4, 3], 0..4)), 1..8),
        tail in prop::option::of(0_u64..8),
        stop in any::<prop::sample::Index>(),
    ) {
        let nodes = Arc::<Nodes>::default();
        for (generation, (replica, times)) in (1..).zip(&logs) {
            nodes.keep(&format!("web-{replica}.g{generation}"), times);
        }
        let mut had = nodes.tail(tail).lines;
        let mut rest = had.split_off(stop.index(had.len() + 1));
        let selection = LineSelection { tail, ..LineSelection::default() };
        let mut resumed = nodes.history(selection, &had).lines;
        rest.sort_by_key(|line| line.series.clone());
        resumed.sort_by_key(|line| line.series.clone());
        prop_assert_eq!(resumed, rest);
    }
}
