//! Shows the progress of a move or an upgrade: redrawn in place on a terminal, otherwise in a few lines.

use crate::output::eprint_line;
use crate::output::screen::{Block, progress_bar};
use crate::time::format_estimate;
use crate::wait::operations::{OUTAGE_LINE, Observation};
use crate::{Format, Globals};
use jaco_endpoints::view::{DataUpgradeView, MoveProgressView, OperationPhase, OperationView};
use jaco_model::ByteSize;
use std::time::Duration;
use tokio::time::Instant;

/// A pipe gets the amounts after the first interval, and then after one that doubles up to the second.
const AMOUNT_INTERVALS: (Duration, Duration) = (Duration::from_secs(10), Duration::from_mins(5));

/// The place where the progress of one move is shown.
#[derive(Debug)]
pub(in crate::wait) enum Display {
    Hidden,
    Terminal(Block),
    Pipe(Pipe),
}

impl Display {
    pub(in crate::wait) fn new(globals: &Globals) -> Display {
        if globals.quiet || globals.output != Format::Table {
            Display::Hidden
        } else if globals.is_live() {
            Display::Terminal(Block::default())
        } else {
            Display::Pipe(Pipe::new(Instant::now()))
        }
    }

    pub(in crate::wait) fn show(&mut self, observation: Observation<'_>) {
        let report = Report::of(observation);
        match self {
            Display::Hidden => {}
            Display::Terminal(block) => block.draw(report.on_terminal()),
            Display::Pipe(pipe) => {
                for line in pipe.new_lines(report, Instant::now()) {
                    eprint_line(&line);
                }
            }
        }
    }

    pub(in crate::wait) fn redraw(&self) {
        if let Display::Terminal(block) = self {
            block.redraw();
        }
    }
}

/// The facts to show after one poll.
#[derive(Clone, Debug, Default)]
struct Report {
    /// The line with the size and the expected downtime, once they are known.
    estimate: Option<String>,
    status: String,
    progress: Option<MoveProgressView>,
}

impl Report {
    fn of(observation: Observation<'_>) -> Report {
        let Observation::Operation(operation) = observation else {
            return Report { status: OUTAGE_LINE.to_owned(), ..Report::default() };
        };
        // The passes of a move that waits only keep its copy fresh, and are no progress.
        let advancing = operation.moving.as_ref().filter(|moving| moving.waiting_for.is_none());
        let of_move = advancing.and_then(|moving| moving.progress);
        let of_upgrade = operation.upgrade.as_ref().and_then(|upgrade| upgrade.progress);
        let ways_on = ways_without_new_node(operation).unwrap_or_default();
        Report {
            estimate: estimate(operation),
            status: format!("  {}: {}{ways_on}", operation.group, activity(operation)),
            progress: of_move.or(of_upgrade),
        }
    }

    fn on_terminal(self) -> String {
        let bar =
            self.progress.map(|progress| format!("  {} {}", bar(progress), amounts(progress)));
        let lines = self.estimate.into_iter().chain([self.status]).chain(bar);
        lines.map(|line| line + "\n").collect()
    }
}

/// The memory of the lines that a pipe has got.
#[derive(Debug)]
pub(in crate::wait) struct Pipe {
    has_estimate: bool,
    status: String,
    amounts_due_at: Instant,
    amount_interval: Duration,
}

impl Pipe {
    fn new(now: Instant) -> Pipe {
        Pipe {
            has_estimate: false,
            status: String::new(),
            amounts_due_at: now + AMOUNT_INTERVALS.0,
            amount_interval: AMOUNT_INTERVALS.0,
        }
    }

    fn new_lines(&mut self, report: Report, now: Instant) -> Vec<String> {
        let mut lines = Vec::new();
        if let Some(estimate) = report.estimate
            && !self.has_estimate
        {
            self.has_estimate = true;
            lines.push(estimate);
        }
        if report.status != self.status {
            self.status.clone_from(&report.status);
            lines.push(report.status);
        }
        if let Some(progress) = report.progress
            && now >= self.amounts_due_at
        {
            self.amount_interval = (self.amount_interval * 2).min(AMOUNT_INTERVALS.1);
            self.amounts_due_at = now + self.amount_interval;
            lines.push(format!("  {}", amounts(progress)));
        }
        lines
    }
}

fn estimate(OperationView { group, node, moving, .. }: &OperationView) -> Option<String> {
    let moving = moving.as_ref()?;
    let size = ByteSize(moving.size?);
    let downtime = format_estimate(moving.expected_downtime_ms?);
    Some(format!("{group}: {size} to {node}, about {downtime} of downtime"))
}

/// Returns the lines of advice for a move that has switched to a node which is down.
fn ways_without_new_node(operation: &OperationView) -> Option<String> {
    let OperationView { group, node, phase, moving, .. } = operation;
    let moving = moving.as_ref()?;
    if *phase != OperationPhase::Switched || moving.waiting_for.is_none() {
        return None;
    }
    let arguments = group.replace('@', " --replica ");
    let lines = [
        format!("The data has switched to {node}. The move ends when that node is back."),
        format!("If it will not return, go back to the retired copy on {}:", moving.from),
        format!("  jaco promote {arguments} --copy N  # `jaco volume ls` shows N"),
    ];
    Some(format!("\n  {}", lines.join("\n  ")))
}

pub(super) fn activity(operation: &OperationView) -> String {
    let OperationView { node, phase, moving, upgrade, .. } = operation;
    if let Some(cause) = moving.as_ref().and_then(|moving| moving.waiting_for.as_ref()) {
        return format!("waiting for {cause}");
    }
    if let Some(DataUpgradeView { from, to, .. }) = upgrade {
        match phase {
            OperationPhase::Filling => return format!("preparing PostgreSQL {to}"),
            OperationPhase::Finishing => return format!("loading the data into PostgreSQL {to}"),
            OperationPhase::Switched | OperationPhase::Succeeded => {
                return format!("upgraded from PostgreSQL {from} to {to}");
            }
            _ => {}
        }
    }
    match phase {
        OperationPhase::Switched | OperationPhase::Succeeded if moving.is_none() => {
            "switched to the other data".to_owned()
        }
        OperationPhase::Waiting => "preparing".to_owned(),
        OperationPhase::Filling => format!("copying the data to {node}"),
        OperationPhase::Filled => "waiting for the data of the other services".to_owned(),
        OperationPhase::Stopping => "stopping the services".to_owned(),
        OperationPhase::Finishing => "sending the last changes".to_owned(),
        OperationPhase::Switched | OperationPhase::Succeeded => format!("switched to {node}"),
        _ => phase.to_string(),
    }
}

fn bar(progress: MoveProgressView) -> String {
    progress_bar(progress.done_bytes, progress.total_bytes)
}

/// Formats a pass, such as `585 MB of 1.2 GiB, 107 MiB/s, 7s left`. Files may grow during a pass.
pub(super) fn amounts(progress: MoveProgressView) -> String {
    let MoveProgressView { pass, done_bytes, total_bytes, bytes_per_second } = progress;
    let total_bytes = total_bytes.max(done_bytes);
    let amount = if total_bytes > 0 {
        format!("{} of {}", ByteSize(done_bytes), ByteSize(total_bytes))
    } else {
        "nothing to send so far".to_owned()
    };
    let mut parts = vec![amount];
    if total_bytes > 0 && bytes_per_second > 0 {
        let seconds_left = (total_bytes - done_bytes).div_ceil(bytes_per_second);
        parts.push(format!("{}/s", ByteSize(bytes_per_second)));
        parts.push(format!("{} left", format_estimate(seconds_left.saturating_mul(1_000))));
    }
    if pass > 1 {
        parts.push(format!("pass {pass}"));
    }
    parts.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::view::MoveView;

    const HALF: MoveProgressView = MoveProgressView {
        pass: 1,
        done_bytes: 650_000_000,
        total_bytes: 1_300_000_000,
        bytes_per_second: 112_000_000,
    };

    fn report(phase: OperationPhase, moving: MoveView) -> Report {
        Report::of(Observation::Operation(&OperationView {
            group: "shop/db".into(),
            node: "node-3".into(),
            phase,
            moving: Some(moving),
            ..OperationView::default()
        }))
    }

    fn copying() -> Report {
        report(OperationPhase::Filling, MoveView { progress: Some(HALF), ..MoveView::default() })
    }

    fn close() -> MoveView {
        let size = Some(1_300_000_000);
        MoveView { size, expected_downtime_ms: Some(5_200), ..MoveView::default() }
    }

    #[test]
    fn a_terminal_gets_a_bar_with_the_bytes_the_rate_and_the_time_left() {
        assert_eq!(
            copying().on_terminal(),
            "  shop/db: copying the data to node-3\n  \
             [==========          ] 620 MiB of 1.2 GiB, 107 MiB/s, 6s left\n"
        );
        let waiting = MoveView { waiting_for: Some("the rollout of db".into()), ..close() };
        assert_eq!(
            report(OperationPhase::Filling, waiting).on_terminal(),
            "shop/db: 1.2 GiB to node-3, about 6s of downtime\n  \
             shop/db: waiting for the rollout of db\n"
        );
    }

    #[test]
    fn a_new_node_that_is_down_after_the_switch_is_named_with_the_way_back() {
        let waiting_for = Some("node-3, which is down".to_owned());
        let moving = MoveView { from: "node-2".into(), waiting_for, ..MoveView::default() };
        assert_eq!(
            report(OperationPhase::Switched, moving).status,
            "  shop/db: waiting for node-3, which is down
  The data has switched to node-3. The move ends when that node is back.
  If it will not return, go back to the retired copy on node-2:
    jaco promote shop/db --copy N  # `jaco volume ls` shows N"
        );
    }

    #[test]
    fn no_amount_breaks_the_bar() {
        let empty = MoveProgressView::default();
        assert_eq!(bar(empty), "[                    ]");
        assert_eq!(amounts(empty), "nothing to send so far");
        let unchanged = MoveProgressView { pass: 3, bytes_per_second: 1, ..empty };
        assert_eq!(amounts(unchanged), "nothing to send so far, pass 3");
        let grown = MoveProgressView { pass: 2, done_bytes: 2_000_000_000, ..HALF };
        assert_eq!(bar(grown), "[====================]");
        assert_eq!(amounts(grown), "1.9 GiB of 1.9 GiB, 107 MiB/s, 1s left, pass 2");
        let crawling = MoveProgressView { total_bytes: u64::MAX, bytes_per_second: 1, ..HALF };
        assert!(amounts(crawling).starts_with("620 MiB of 16 EiB, 1 B/s, "));
    }

    #[test]
    fn an_hour_of_copying_takes_a_few_lines_in_a_pipe() {
        let start = Instant::now();
        let mut pipe = Pipe::new(start);
        let polls = (0..3_600).map(|second| start + Duration::from_secs(second));
        let lines = Vec::from_iter(polls.flat_map(|now| pipe.new_lines(copying(), now)));
        assert_eq!(lines[1], "  620 MiB of 1.2 GiB, 107 MiB/s, 6s left");
        assert_eq!(lines.len(), 16, "{lines:#?}");
    }

    #[test]
    fn a_pipe_gets_the_estimate_once_even_if_no_poll_has_seen_the_copying() {
        let now = Instant::now();
        let mut pipe = Pipe::new(now);
        assert_eq!(
            pipe.new_lines(report(OperationPhase::Switched, close()), now),
            ["shop/db: 1.2 GiB to node-3, about 6s of downtime", "  shop/db: switched to node-3"]
        );
        assert!(pipe.new_lines(report(OperationPhase::Succeeded, close()), now).is_empty());
    }
}
