//! The lines of `status` about frequent backups, and their table in `volume backups`.

use super::Table;
use crate::Globals;
use jaco_endpoints::view::{BackupRangeView, DeploymentRow, FrequentBackupsView};
use jaco_model::{Millis, WallMs};

/// Returns the section of `status`, or nothing if no deployment has `backup.every`.
pub(crate) fn section(rows: &[DeploymentRow], now: WallMs) -> String {
    let views = rows.iter().flat_map(|row| &row.frequent_backups);
    let lines = String::from_iter(views.map(|view| line(view, now)));
    if lines.is_empty() { lines } else { format!("\nFrequent backups:\n{lines}") }
}

fn line(view: &FrequentBackupsView, now: WallMs) -> String {
    let mut clauses = match (&view.oldest, &view.saved_until) {
        (Some(oldest), Some(until)) => {
            vec![format!("can go back to {oldest}"), loss(view, until, now)]
        }
        _ => vec!["none yet".to_owned()],
    };
    match &view.obstacle {
        Some(obstacle) => clauses.push(format!("none is made now: {}", obstacle.message)),
        None => {
            let cause = view.full_backup_cause.as_ref();
            clauses
                .extend(cause.map(|cause| format!("the last was a full backup, because {cause}")));
            clauses.extend(stretch(view));
        }
    }
    format!("{}: {}\n", view.group, clauses.join("; "))
}

fn loss(view: &FrequentBackupsView, until: &str, now: WallMs) -> String {
    let age = WallMs::parse_rfc3339(until).map_or(0, |until| now.0.saturating_sub(until.0));
    let writes = format!("the last {} of writes", whole_seconds(age));
    match &view.target_node {
        Some(node) => format!("the target lacks {writes}, and is a directory of {node}"),
        None => format!("losing all hosts would cost {writes}"),
    }
}

fn stretch(view: &FrequentBackupsView) -> Option<String> {
    let interval = whole_seconds(view.stretched_to_ms?);
    let cause = match view.pause_ms {
        Some(pause) => format!("the last one paused the services for {}", Millis(pause)),
        None => "the last one took that long".to_owned(),
    };
    Some(format!(
        "the interval is {interval} instead of {}, because {cause}",
        Millis(view.every_ms)
    ))
}

fn whole_seconds(ms: u64) -> Millis {
    Millis::secs(ms.div_ceil(1_000).max(1))
}

/// Returns the table of the ranges under its title.
pub(crate) fn table(globals: &Globals, group: &str, ranges: &[BackupRangeView]) -> String {
    let kept = |range: &BackupRangeView| match &range.any_second_of {
        Some(service) => format!("any second of {service}, for 7 days"),
        None if range.is_hourly => "one of each hour, for 7 days".to_owned(),
        None => "all, for 2 hours".to_owned(),
    };
    let table = Table::of(ranges)
        .column("FROM", |range| &range.from)
        .column("TO", |range| &range.to)
        .column("BACKUPS", |range| range.count)
        .column("KEPT", kept);
    format!("Frequent backups of {group}, for --at TIME:\n{}", table.fit(globals.width()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::{ErrorCode, Fault};

    #[test]
    fn a_line_says_how_far_back_what_a_loss_costs_and_what_is_in_the_way() {
        let new = FrequentBackupsView {
            group: "shop/db".to_owned(),
            every_ms: 60_000,
            ..FrequentBackupsView::default()
        };
        let working = FrequentBackupsView {
            oldest: Some(WallMs(0).to_string()),
            saved_until: Some(WallMs(60_000).to_string()),
            ..new.clone()
        };
        let stretched = FrequentBackupsView {
            stretched_to_ms: Some(150_000),
            pause_ms: Some(1_500),
            full_backup_cause: Some("`wal_level` is `minimal`".to_owned()),
            ..working.clone()
        };
        let on_node = FrequentBackupsView {
            target_node: Some("node-2".to_owned()),
            obstacle: Some(Fault::new(ErrorCode::NoSpace, "the target is full")),
            ..stretched.clone()
        };
        let frequent_backups = vec![new, working, stretched, on_node];
        let rows = [DeploymentRow { frequent_backups, ..DeploymentRow::default() }];
        let expected = "
Frequent backups:
shop/db: none yet
shop/db: can go back to 1970-01-01T00:00:00Z; losing all hosts would cost the last 42s of writes
shop/db: can go back to 1970-01-01T00:00:00Z; losing all hosts would cost the last 42s of writes; \
the last was a full backup, because `wal_level` is `minimal`; \
the interval is 2m30s instead of 1m, because the last one paused the services for 1s500ms
shop/db: can go back to 1970-01-01T00:00:00Z; the target lacks the last 42s of writes, and is a \
directory of node-2; none is made now: the target is full
";
        assert_eq!(section(&rows, WallMs(101_500)), expected);
        assert_eq!(section(&[DeploymentRow::default()], WallMs(0)), "");
    }
}
