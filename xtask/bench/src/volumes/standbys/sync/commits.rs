//! The cost of `sync` while the primary's host lives: the rate of commits, and their longest waits.

use std::time::Duration;

use anyhow::{Result, ensure};
use jaco_it::data::bank::{self, Bank};
use jaco_it::data::sync::{self, HOLDER, NODES, PRIMARY, longest_wait};
use jaco_it::{Cluster, with_cluster_of};
use jaco_lab::ledger::{DATA, Database, Ledger, PORT};
use jaco_lab::until_every;

use super::losses::{POINT_BYTES, write_wal};
use super::template::Template;
use super::{FAILED_STANDBY_WAIT, Options, PLANNED_WAIT, await_row, count, wait};
use crate::measure::now;
use crate::volumes::ledgers::pauses_of;
use crate::{Figure, Goal, Reporter};

pub(in crate::volumes) const METHOD: &str = "Three hosts share one disk. For the waits, a client on \
    the third commits 100 times a second, and the figure is the longest time between two commits. \
    The primary's node is the leader. For the rates, pgbench changes random rows from the server's \
    container. A second server with the same data runs on the same host in plain Docker, with \
    `pg_receivewal --synchronous` on the standby's host as its synchronous standby. The two are \
    loaded in turn, for 12 s each, and the figures are means. JACO makes its recovery points when \
    they are due, and must be in sync after each sample. Local backups are off.";

/// Timeout for a point that is due.
const POINT_LIMIT: Duration = Duration::from_mins(10);

/// The name of the peer's containers and volume.
const PEER: &str = "peer";

pub(super) fn beside_receivewal(options: Options<'_>, reporter: &mut Reporter) -> Result<()> {
    let template = Template::fill(Database::Postgres, options.megabytes())?;
    with_cluster_of(options.binary, "bench-sync-commits", 3, 3, |c| {
        let mut bank = template.open(c)?;
        // A local backup would pause the server, which the standby must never do.
        bank.compose["x-jaco"]["backup"] = false.into();
        let peer = start_peer(c, &template)?;
        let began = now();
        sync::request(c, &mut bank)?;
        sync::await_entry(c)?;
        let server = bank.ledger(c.node(PRIMARY), "db")?;
        reporter.record(&template.size())?;
        let at_point = wait_at_point(c, &bank, &server)?;
        reporter.record(&wait("during a point", at_point, PLANNED_WAIT))?;
        let at_loss = wait_at_lost_standby(c, &bank)?;
        reporter.record(&wait("at the standby's loss", at_loss, FAILED_STANDBY_WAIT))?;
        drop(bank);
        for (name, clients) in [("commits of 1 client", 1), ("commits of 8 clients", 8)] {
            let (rate, peer_rate) = rates(c, [&server, &peer], clients, options)?;
            let figure = Figure::new(name, rate, "1/s", Goal::RatioAtLeast(0.7));
            reporter.record(&Figure { peer: Some(("pg_receivewal", peer_rate)), ..figure })?;
        }
        let n_pauses = pauses_of(c.node(PRIMARY).host(), "db", began)?.len();
        reporter.record(&count("pauses", n_pauses, Goal::AtMost(0.0)))
    })
}

/// The hosts must have the image.
fn start_peer(c: &Cluster, template: &Template) -> Result<Ledger> {
    let primary = c.node(PRIMARY).host();
    let volume = primary.data_dir().join(PEER);
    bank::copy_entries(&template.volume(), &volume)?;
    rustix::fs::sync();
    let run =
        ["run", "--detach", "--pull=never", "--network=host", "--restart=always", "--name", PEER];
    let image = Database::Postgres.image();
    let mount = format!("--volume={}:{DATA}", volume.display());
    primary.run_docker(&[&run[..], &[&mount, "--env=MAX_WAL_SIZE=1GB", image]].concat())?;
    let server = Ledger::in_container(primary, PEER);
    server.query("ALTER SYSTEM SET synchronous_standby_names = '*'; SELECT pg_reload_conf()")?;
    let source = format!("--dbname=postgres://postgres@{}:{PORT}", primary.address());
    let receiver = ["--volume", DATA, image, "pg_receivewal", "--synchronous", "-D", DATA, &source];
    c.node(HOLDER).host().run_docker(&[&run[..], &receiver[..]].concat())?;
    await_row(&server, "SELECT sync_state FROM pg_stat_replication", "sync")?;
    Ok(server)
}

fn wait_at_point(c: &Cluster, bank: &Bank, server: &Ledger) -> Result<Duration> {
    let await_wal = |is_met: fn(u64) -> bool| {
        until_every("the WAL since the point", POINT_LIMIT, Duration::from_secs(1), || {
            Ok(sync::await_entry(c)?["sync"]["log_bytes"].as_u64().filter(|bytes| is_met(*bytes)))
        })
    };
    write_wal(server, POINT_BYTES)?;
    longest_wait(bank.writer(), || {
        await_wal(|bytes| bytes >= POINT_BYTES)?;
        await_wal(|bytes| bytes < POINT_BYTES).map(drop)
    })
}

fn wait_at_lost_standby(c: &mut Cluster, bank: &Bank) -> Result<Duration> {
    ensure!(c.leader(&NODES)? != HOLDER, "the standby's node has become the leader");
    let wait = longest_wait(bank.writer(), || c.node_mut(HOLDER).daemon().pull_plug().map(drop))?;
    c.node_mut(HOLDER).daemon().plug_in()?;
    Ok(wait)
}

/// Returns the mean commits per second of JACO's server and of the peer's.
fn rates(
    c: &Cluster,
    [server, peer]: [&Ledger; 2],
    clients: u32,
    options: Options<'_>,
) -> Result<(f64, f64)> {
    let length = options.scale.saturation * 2;
    let n_samples = options.rounds();
    let mut rate = 0.0;
    let mut peer_rate = 0.0;
    for _ in 0..n_samples {
        sync::await_entry(c)?;
        let ours = server.saturate(clients, length)?;
        let setting = server.query("SHOW synchronous_standby_names")?;
        ensure!(!setting.trim().is_empty(), "the group has left sync under {clients} clients");
        let theirs = peer.saturate(clients, length)?;
        eprintln!("{clients} clients: {ours:.0} commits a second, and the peer {theirs:.0}");
        rate += ours / f64::from(n_samples);
        peer_rate += theirs / f64::from(n_samples);
    }
    Ok((rate, peer_rate))
}
