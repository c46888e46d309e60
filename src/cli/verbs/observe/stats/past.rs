//! `jaco stats --since`: the use of nodes and services over time, one row for each figure.

use super::{measure, size};
use crate::connect::client::Client;
use crate::output::{Table, eprint_line, notice, show};
use crate::time::{Zone, now, parse_time_flag};
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::{GetUsage, StatsQuery, UsageKind, UsageQuery, UsageView};
use jaco_model::{ErrorCode, WallMs};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
const GAP: char = '·';
const TREND_WIDTH: usize = 16;
const TARGETS: &str =
    "the past is that of a deployment or a service; without a target, it includes the nodes";

/// One figure of a node or service.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Row {
    /// A node, or `deployment/service`.
    subject: String,
    /// `cpu` in percent, or `memory` or `disk` in bytes.
    figure: String,
    highest: f64,
    /// The start of the first step with the highest value.
    highest_at: String,
    /// The start of the first step.
    start: String,
    step_seconds: u64,
    /// The highest value of each step.
    values: Vec<Option<f64>>,
}

pub(super) fn run(
    globals: &Globals,
    client: &Client,
    targets: &[String],
    since: Option<&str>,
    until: Option<&str>,
) -> Outcome {
    let now = now();
    let range = UsageQuery {
        since: parse_time_flag("--since", since, now)?,
        until: parse_time_flag("--until", until, now)?,
        ..UsageQuery::default()
    };
    let mut rows = Vec::new();
    let mut errors = BTreeSet::new();
    for (query, service) in queries(&range, targets) {
        let view = usage(client, query, service)?;
        rows.extend(rows_of(&view));
        errors.extend(view.errors.iter().map(ToString::to_string));
    }
    let zone = since.into_iter().chain(until).find_map(Zone::named_in).unwrap_or_default();
    let explanation = rows.first().map(|row| explain_trend(row, zone));
    notice(globals, explanation.as_deref().unwrap_or("No figures in that time."));
    show(globals, &rows, || table(&rows, zone, globals.width()));
    errors.iter().for_each(|error| eprint_line(&format!("Error: {error}")));
    if errors.is_empty() { Ok(()) } else { Err(Failure::Silent(1)) }
}

/// Returns the reply to a query, with only `service` if that is set.
fn usage(client: &Client, query: UsageQuery, service: Option<&str>) -> Result<UsageView, Failure> {
    let deployment = query.deployment.clone();
    let mut view = client.call(GetUsage { query }).map_err(|failure| match failure.fault() {
        Some(fault) if fault.code == ErrorCode::DeploymentNotFound => {
            fault.clone().with("hint", TARGETS).into()
        }
        _ => failure,
    })?;
    if let Some((deployment, service)) = deployment.zip(service) {
        view.services.retain(|usage| usage.service == service);
        if view.services.is_empty() {
            // A removed service still has its past. This refuses one that has neither that nor exists.
            let target = Some(format!("{deployment}/{service}"));
            client.block_on(measure(client, &StatsQuery { target }))?;
        }
    }
    Ok(view)
}

/// Returns the queries for the targets, each with the one service to show of its reply.
fn queries<'a>(range: &UsageQuery, targets: &'a [String]) -> Vec<(UsageQuery, Option<&'a str>)> {
    let services = UsageQuery { of: UsageKind::Services, ..range.clone() };
    if targets.is_empty() {
        return vec![
            (UsageQuery { of: UsageKind::Nodes, ..range.clone() }, None),
            (services, None),
        ];
    }
    let query = |target: &'a String| {
        let (deployment, service) = target.split_once('/').unzip();
        let deployment = Some(deployment.unwrap_or(target).to_owned());
        (UsageQuery { deployment, ..services.clone() }, service)
    };
    targets.iter().map(query).collect()
}

fn rows_of(view: &UsageView) -> Vec<Row> {
    let bytes =
        |values: &[Option<u64>]| values.iter().map(|value| Some((*value)? as f64)).collect();
    let mut rows = Vec::new();
    for node in &view.nodes {
        rows.extend(row(view, &node.node, "cpu", node.cpu_percent.clone()));
        rows.extend(row(view, &node.node, "memory", bytes(&node.memory_bytes)));
        rows.extend(row(view, &node.node, "disk", bytes(&node.disk_bytes)));
    }
    for service in &view.services {
        let name = format!("{}/{}", service.deployment, service.service);
        rows.extend(row(view, &name, "cpu", service.cpu_percent.clone()));
        rows.extend(row(view, &name, "memory", bytes(&service.memory_bytes)));
    }
    rows
}

/// Returns `None` for a figure that was never measured.
fn row(view: &UsageView, subject: &str, figure: &str, values: Vec<Option<f64>>) -> Option<Row> {
    let highest = values.iter().flatten().copied().reduce(f64::max)?;
    let end = WallMs::parse_rfc3339(&view.end)?;
    let start_of = |point: usize| {
        let before_end_ms = (values.len() - point) as u64 * view.step_seconds * 1_000;
        WallMs(end.0.saturating_sub(before_end_ms)).to_string()
    };
    Some(Row {
        subject: subject.to_owned(),
        figure: figure.to_owned(),
        highest,
        highest_at: start_of(values.iter().position(|value| *value == Some(highest))?),
        start: start_of(0),
        step_seconds: view.step_seconds,
        values,
    })
}

fn explain_trend(row: &Row, zone: Zone) -> String {
    let start = zone.format(&row.start);
    format!("TREND begins at {start}. A bar is the highest sample of its time, and {GAP} a gap.")
}

fn table(rows: &[Row], zone: Zone, width: Option<usize>) -> String {
    let text = |row: &Row, value: f64| {
        if row.figure == "cpu" { format!("{value:.1}%") } else { size(value as u64) }
    };
    Table::of(rows)
        .column("SUBJECT", |row| &row.subject)
        .column("FIGURE", |row| &row.figure)
        .column("HIGHEST", |row| text(row, row.highest))
        .column("HIGHEST_AT", |row| zone.format(&row.highest_at))
        .column("TREND", trend)
        .spare(&["TREND"])
        .whole("SUBJECT")
        .fit(width)
}

/// Draws a sparkline from zero to the highest value.
fn trend(row: &Row) -> String {
    let (points, width) = (row.values.len(), row.values.len().min(TREND_WIDTH));
    let bar = |index: usize| {
        let values = &row.values[index * points / width..(index + 1) * points / width];
        let Some(peak) = values.iter().flatten().copied().reduce(f64::max) else { return GAP };
        // The noise of an idle service is less than one percent of a core.
        let share = peak / row.highest.max(1.0);
        BARS[(share * (BARS.len() - 1) as f64).round() as usize]
    };
    (0..width).map(bar).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::ServiceUsage;

    #[test]
    fn a_leak_shows_with_its_time_in_80_columns() {
        let leak = (1..=20).map(|step| Some(step * (25 << 20)));
        let memory_bytes = leak.chain([None; 4]).chain([Some(25 << 20); 8]).collect();
        let web = ServiceUsage {
            deployment: "shop".into(),
            service: "web".into(),
            cpu_percent: vec![Some(0.0); 32],
            memory_bytes,
        };
        let view = UsageView {
            end: "2026-01-31T04:00:00Z".into(),
            step_seconds: 300,
            services: vec![web, ServiceUsage::default()],
            ..UsageView::default()
        };
        assert_eq!(
            table(&rows_of(&view), Zone::named_in("2026-01-31+01").unwrap(), Some(80)),
            "\
SUBJECT   FIGURE  HIGHEST  HIGHEST_AT                 TREND
shop/web  cpu     0.0%     2026-01-31T02:20:00+01:00  ▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁▁
shop/web  memory  500M     2026-01-31T03:55:00+01:00  ▂▂▃▄▅▅▆▇▇█··▁▁▁▁
"
        );
    }
}
