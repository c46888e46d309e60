//! An upgrade of PostgreSQL from 13 to 18, beside a bare `pg_dumpall | psql` with `ANALYZE`.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::data::upgrades::{Shop, TIMEOUT};
use jaco_it::{Cluster, with_cluster_of};
use jaco_lab::applications::StockPostgres::{V13, V18};
use jaco_lab::ledger::{Commit, Entries};
use jaco_lab::{Host, ensure_tools, until_every};

use super::shop::{SCHEMA, fill, start_writer};
use super::standbys::Scale;
use crate::measure::{median, peak_rss_mb, reset_peak, timed};
use crate::{Figure, Goal, Reporter};

pub(super) const METHOD: &str = "\
    A PostgreSQL of 1 GB goes from 13 to 18 on one host. Its rows have 250 bytes, of which half \
    compress, and two indexes. A client commits 20 times a second, and the downtime is the longest \
    time between two commits. The peer is a new `postgres:18` with its default settings, which \
    already runs. It loads the same database from the running server with `pg_dumpall | psql`, \
    and then runs `ANALYZE`. The times are medians of three rounds, between which \
    `rollback --restore-data` goes back. Memory is the daemon's peak resident size during an \
    upgrade, and its growth is the difference from the upgrade of the empty database.";

const PEER: &str = "pg_dumpall and psql";

const ROUNDS_MAX: u32 = 3;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Runs in the peer's container, which shares the network of the old server. `psql` goes on after
/// the error about the first superuser.
const BARE_UPGRADE: &str = "
    export PGUSER=postgres
    pg_dumpall --host=127.0.0.1 --port=5432 | psql --quiet
    vacuumdb --all --analyze-only";

/// One upgrade by JACO.
struct Round {
    downtime: Duration,
    daemon_mb: f64,
}

pub(super) fn measure(binary: &Path, scale: Scale, reporter: &mut Reporter) -> Result<()> {
    ensure_tools()?;
    with_cluster_of(binary, "bench-upgrade", 1, 1, |c| {
        V13.import(c.lab())?;
        V18.import(c.lab())?;
        let mut shop = Shop::new("shop");
        shop.open(c, V13)?;
        shop.sql(c, SCHEMA)?;
        let empty = there_and_back(c, &mut shop)?;
        fill(c, &shop, scale.postgres_megabytes)?;
        let mut ours = Vec::new();
        let mut theirs = Vec::new();
        let mut daemon_mb: f64 = 0.0;
        for _ in 0..scale.rounds.min(ROUNDS_MAX) {
            theirs.push(bare_upgrade(c, &shop)?.as_secs_f64());
            let round = there_and_back(c, &mut shop)?;
            ours.push(round.downtime.as_secs_f64());
            daemon_mb = daemon_mb.max(round.daemon_mb);
        }
        let downtime = Figure::new("downtime", median(&mut ours), "s", Goal::RatioAtMost(1.2));
        let growth = (daemon_mb - empty.daemon_mb).max(0.0);
        [
            Figure { peer: Some((PEER, median(&mut theirs))), ..downtime },
            Figure::new("downtime when empty", empty.downtime.as_secs_f64(), "s", Goal::None),
            Figure::new("daemon's memory", daemon_mb, "MB", Goal::None),
            Figure::new("growth of the daemon's memory", growth, "MB", Goal::AtMost(10.0)),
        ]
        .iter()
        .try_for_each(|figure| reporter.record(figure))
    })
}

fn there_and_back(c: &Cluster, shop: &mut Shop) -> Result<Round> {
    let node = c.node(0);
    let daemon = node.process().pid().context("no daemon")?;
    let n_articles = shop.sql(c, "SELECT count(*) FROM articles")?;
    shop.sql(c, "TRUNCATE entries; CHECKPOINT")?;
    let writer = start_writer(node.host())?;
    reset_peak(daemon)?;
    shop.upgrade(c, V18)?;
    let daemon_mb = peak_rss_mb(daemon)?;
    let commits = writer.await_more()?;
    drop(writer);

    let entries = shop.sql(c, "SELECT n FROM entries")?;
    let entries = entries.lines().map(str::parse::<u64>).collect::<Result<Entries, _>>()?;
    ensure!(entries.missing(&commits).is_empty(), "acknowledged commits are lost");
    ensure!(shop.sql(c, "SELECT count(*) FROM articles")? == n_articles, "articles are lost");
    let downtime = Commit::longest_gap(&commits);
    eprintln!("an upgrade had a downtime of {downtime:.1?}");
    shop.restore_data(c)?;
    shop.check(c, 13)?;
    Ok(Round { downtime, daemon_mb })
}

fn bare_upgrade(c: &Cluster, shop: &Shop) -> Result<Duration> {
    let (node, server) = shop.server(c)?;
    let host = node.host();
    shop.sql(c, "CHECKPOINT")?;
    start_peer(host, &server.id)?;
    let script = ["exec", "peer", "bash", "-ec", &format!("set -o pipefail; {BARE_UPGRADE}")];
    let (time, ()) = timed(|| host.run_docker(&script))?;
    eprintln!("a bare upgrade took {time:.1?}");
    let count = "SELECT count(*) FROM articles";
    let psql = ["exec", "peer", "psql", "-tA", "--username=postgres", "--command", count, "shop"];
    ensure!(host.docker_output(&psql)?.trim() == shop.sql(c, count)?, "the peer lacks articles");
    host.engine().remove("peer")?;
    Ok(time)
}

fn start_peer(host: &Host, server: &str) -> Result<()> {
    let network = format!("--network=container:{server}");
    let settings = ["--env=POSTGRES_PASSWORD=example", "--env=PGPORT=5433", V18.tag()];
    host.run_docker(&[&["run", "--detach", "--name=peer", &network], &settings[..]].concat())?;
    until_every("the peer", TIMEOUT, POLL_INTERVAL, || {
        Ok(host.run_docker(&["exec", "peer", "pg_isready", "--host=127.0.0.1"]).ok())
    })
}
