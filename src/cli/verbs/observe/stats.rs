//! `jaco stats`: the resources that replicas use.

pub(crate) mod past;

use crate::connect::client::Client;
use crate::connect::reconnect::warn;
use crate::output::{Table, eprint_line, screen, show};
use crate::wait::{Pace, Waiter};
use crate::{Failure, Globals, Outcome, project};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::{GetStats, ReplicaStats, StatsQuery, StatsView};

/// The pause between two readings, each of which takes half a second.
const PACE: Pace = Pace::every_ms(1_000);

/// show the CPU, memory, network and disk use of replicas
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "stats")]
pub(crate) struct Stats {
    /// services, deployments or replicas (default: everything)
    #[argh(positional, arg_name = "TARGET")]
    targets: Vec<String>,
    /// print the figures once instead of refreshing them
    #[argh(switch)]
    once: bool,
    /// the same as --once
    #[argh(switch)]
    no_stream: bool,
    /// show the past of services and nodes, up to 14 days: an age such as 12h, a date or time (UTC
    /// by default), or Unix seconds
    #[argh(option, arg_name = "TIME")]
    since: Option<String>,
    /// end that past at this time, written as for --since; without --since, show the hour before it
    #[argh(option, arg_name = "TIME")]
    until: Option<String>,
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: Stats) -> Outcome {
    let targets = verb.targets.iter().map(|given| project::target(globals, client, Some(given)));
    let mut targets = targets.collect::<Result<Vec<_>, _>>()?;
    if targets.is_empty() {
        targets.extend(project::filter(globals, client, None)?);
    }
    if verb.since.is_some() || verb.until.is_some() {
        return past::run(globals, client, &targets, verb.since.as_deref(), verb.until.as_deref());
    }
    let query = StatsQuery { target: (!targets.is_empty()).then(|| targets.join(",")) };
    if verb.once || verb.no_stream || !globals.redraws() {
        let view = client.block_on(measure(client, &query))?;
        show(globals, &view.replicas, || table(&view.replicas, globals.width()));
        view.errors.iter().for_each(|fault| eprint_line(&format!("Error: {fault}")));
        return if view.errors.is_empty() { Ok(()) } else { Err(Failure::Silent(1)) };
    }
    watch(globals, client, &query)
}

/// Redraws the figures until Ctrl-C.
pub(crate) fn watch(globals: &Globals, client: &Client, query: &StatsQuery) -> Outcome {
    let render = |view: &StatsView| {
        // The warnings come first, because a small screen hides the last lines.
        let warnings = view.errors.iter().map(|fault| format!("warning: {}\n", fault.message));
        warnings.chain([table(&view.replicas, globals.width())]).collect()
    };
    screen::watch(client, render, async |show| {
        show(measure(client, query).await?);
        let mut waiter = Waiter::without_deadline(PACE);
        let mut was_lost = false;
        loop {
            waiter.pause().await;
            let reading = waiter.answer(measure(client, query).await)?;
            let is_lost = reading.is_none();
            match reading {
                Some(view) => show(view),
                None if was_lost => {}
                None => warn("these figures are out of date; reconnecting"),
            }
            was_lost = is_lost;
        }
    })
}

async fn measure(client: &Client, query: &StatsQuery) -> Result<StatsView, Failure> {
    client.request(GetStats { query: query.clone() }).await
}

fn table(rows: &[ReplicaStats], width: Option<usize>) -> String {
    Table::of(rows)
        .column("REPLICA_ID", |row| &row.replica)
        .column("HOST", |row| &row.host)
        .column("CPU%", |row| format!("{:.1}", row.usage.cpu_percent))
        .column("MEM", |row| size(row.usage.memory_bytes))
        .column("LIMIT", |row| size(row.usage.memory_limit_bytes))
        .column("NET_IN", |row| size(row.usage.net_rx_bytes))
        .column("NET_OUT", |row| size(row.usage.net_tx_bytes))
        .column("DISK_R", |row| size(row.usage.block_read_bytes))
        .column("DISK_W", |row| size(row.usage.block_write_bytes))
        .column("PIDS", |row| row.usage.pids)
        .spare(&["PIDS", "DISK_R", "DISK_W"])
        .whole("REPLICA_ID")
        .fit(width)
}

/// Formats bytes in at most four characters, with the binary units of compose files: `512M`.
pub(crate) fn size(bytes: u64) -> String {
    let mut value = bytes as f64;
    let mut units = "BKMGTPE";
    while value >= 999.5 {
        (value, units) = (value / 1_024.0, &units[1..]);
    }
    let decimals = usize::from(value < 9.95 && bytes > 999);
    format!("{value:.decimals$}{}", &units[..1])
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::Usage;

    #[test]
    fn sizes_are_short() {
        let sizes = [0, 999, 1_000, 10_239, 64 << 20, 1_023 << 20, 3 << 29, u64::MAX].map(size);
        assert_eq!(sizes, ["0B", "999B", "1.0K", "10K", "64M", "1.0G", "1.5G", "16E"]);
    }

    #[test]
    fn a_reading_fits_80_columns() {
        let usage = Usage {
            cpu_percent: 150.04,
            memory_bytes: 200 << 20,
            memory_limit_bytes: 512 << 20,
            net_rx_bytes: 1,
            net_tx_bytes: 2,
            block_read_bytes: 3,
            block_write_bytes: 4,
            pids: 5,
        };
        let (replica, host) = ("shop-worker-1".into(), "node-1".into());
        assert_eq!(
            table(&[ReplicaStats { replica, host, usage, ..ReplicaStats::default() }], Some(80)),
            "\
REPLICA        NODE    CPU%   MEM   LIMIT  NET_IN  NET_OUT  DISK_R  DISK_W  PIDS
shop-worker-1  node-1  150.0  200M  512M   1B      2B       3B      4B      5
"
        );
    }
}
