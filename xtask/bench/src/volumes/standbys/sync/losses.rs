//! Lost hosts. Each loss has a new cluster, because a second takeover within ten minutes waits longer.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use jaco_it::data::bank::Bank;
use jaco_it::data::sync::{self, Loss, NODES, PRIMARY, Takeover};
use jaco_it::{Cluster, Random, unix_ms, with_cluster_of};
use jaco_lab::ledger::{Database, Ledger};

use super::template::Template;
use super::{Options, count, patroni};
use crate::measure::sleep;
use crate::volumes::standbys::{highest_of, median_of};
use crate::{Figure, Goal};

pub(in crate::volumes) const METHOD: &str = "Each loss has a new cluster of three hosts with one \
    disk. The first runs PostgreSQL with `standby: sync`, and is the leader in every third loss. A \
    client on the third commits 100 times a second, gives a connection up after 10 s, and \
    reconnects by name. Once the group is in sync, changes of random rows bring the WAL since the \
    recovery point to a random size below 128 MiB, which stands for a random time between two \
    points. After 2 to 4 s more, the host loses its link and its processes, but the machine keeps \
    its page cache. Every acknowledged commit is then looked up, `amcheck` must find nothing, and \
    the old host returns. A time is a median unless it is named otherwise. \
    For the peer, three such hosts run Debian's etcd, and the first two run two clusters of \
    Debian's Patroni with the same server and data. One has the defaults, and the other \
    `synchronous_mode`. Both have `use_pg_rewind`, so that the old primary returns. The same client \
    tries both hosts in turn. After 5 to 15 s of commits, the host of both primaries is cut in the \
    same way. The network has no delay, which is the best case for an asynchronous replica.";

/// A point is due after this much WAL.
pub(super) const POINT_BYTES: u64 = 128 << 20;

/// Timeout for the first point of a large database.
const FILL_LIMIT: Duration = Duration::from_mins(20);

/// A part gives up after this many failed rounds.
const FAILURES_MAX: usize = 3;

pub(super) fn beside_patroni(options: Options<'_>) -> Result<Vec<Figure>> {
    let n_cuts = options.rounds() as usize;
    let template = Template::fill(Database::Postgres, options.megabytes())?;
    let peers = patroni::lose_hosts(&template, n_cuts)?;
    let (rounds, failures) = side_by_side(options, n_cuts, |c, number| {
        let bank = enter(c, &template, number)?;
        let takeover = lose_host(c, &bank)?;
        let until_in_sync = Loss::PowerCut.repair(c)?;
        eprintln!("in sync {until_in_sync:.1?} after the old host's return");
        Ok((takeover, until_in_sync))
    })?;
    let (takeovers, returns): (Vec<_>, Vec<_>) = rounds.into_iter().unzip();
    let longest_return = highest_of(&returns, Duration::as_secs_f64);
    let mut figures = vec![template.size(), count("power cuts", n_cuts, Goal::None), failures];
    for (peer, peer_takeovers) in peers {
        let ours = figures_of(&takeovers, Goal::AtMost(15.0), Goal::AtMost(20.0));
        let theirs = figures_of(&peer_takeovers, Goal::None, Goal::None);
        for (figure, peer_figure) in ours.into_iter().zip(theirs) {
            figures.push(Figure { peer: Some((peer, peer_figure.value)), ..figure });
        }
    }
    let name = "longest time from the old host's return until in sync";
    figures.push(Figure::new(name, longest_return, "s", Goal::AtMost(60.0)));
    Ok(figures)
}

/// Runs each numbered round on a new cluster. Returns the results in any order, and the figure of
/// the rounds that have failed, so that one failure does not cost the samples of an hour.
fn side_by_side<T: Send>(
    options: Options<'_>,
    n_rounds: usize,
    round: impl Fn(&mut Cluster, usize) -> Result<T> + Sync,
) -> Result<(Vec<T>, Figure)> {
    let next = AtomicUsize::new(0);
    let n_failed = AtomicUsize::new(0);
    let work = || {
        let mut results = Vec::new();
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            if number >= n_rounds || n_failed.load(Ordering::Relaxed) >= FAILURES_MAX {
                return results;
            }
            match with_cluster_of(options.binary, "bench-sync", 3, 3, |c| round(c, number)) {
                Ok(result) => results.push(result),
                Err(error) => {
                    eprintln!("round {number} has failed: {error}");
                    n_failed.fetch_add(1, Ordering::Relaxed);
                }
            }
        }
    };
    let mut results = Vec::new();
    thread::scope(|scope| -> Result<()> {
        for worker in Vec::from_iter((0..options.labs).map(|_| scope.spawn(work))) {
            results.extend(worker.join().map_err(|_| anyhow!("a round panicked"))?);
        }
        Ok(())
    })?;
    let n_failed = n_failed.into_inner();
    ensure!(n_failed < FAILURES_MAX.min(n_rounds), "{n_failed} rounds have failed");
    Ok((results, count("rounds that have failed", n_failed, Goal::AtMost(0.0))))
}

fn enter(c: &mut Cluster, template: &Template, number: usize) -> Result<Bank> {
    let stays_leader = number.is_multiple_of(NODES.len());
    if !stays_leader {
        c.node_mut(PRIMARY).daemon().restart()?;
        c.healthy(&NODES)?;
    }
    let mut bank = template.open(c)?;
    sync::request(c, &mut bank)?;
    sync::await_entry_within(c, FILL_LIMIT)?;
    Ok(bank)
}

fn lose_host(c: &mut Cluster, bank: &Bank) -> Result<Takeover> {
    let mut random = Random::new(unix_ms());
    let log_bytes = sync::await_entry(c)?["sync"]["log_bytes"].as_u64().unwrap_or_default();
    let missing_bytes = random.below(POINT_BYTES).saturating_sub(log_bytes);
    write_wal(&bank.ledger(c.node(PRIMARY), "db")?, missing_bytes)?;
    sleep(Duration::from_millis(2000 + random.below(2000)));
    let view = &sync::await_entry(c)?["sync"];
    let takeover = Loss::PowerCut.inflict(c, bank)?;
    eprintln!("a power cut with {} bytes of WAL: {takeover:.1?}", view["log_bytes"]);
    Ok(takeover)
}

/// Rewrites random accounts until the WAL has grown by this much.
pub(super) fn write_wal(server: &Ledger, bytes: u64) -> Result<()> {
    let statement = format!(
        "DO $$ DECLARE
            start pg_lsn := pg_current_wal_insert_lsn();
            last int := (SELECT max(id) FROM accounts);
        BEGIN WHILE pg_current_wal_insert_lsn() - start < {bytes} LOOP
            UPDATE accounts SET balance = balance
            WHERE id = ANY (ARRAY(SELECT (random() * last)::int FROM generate_series(1, 100)));
            COMMIT;
        END LOOP; END $$"
    );
    server.query(&statement).map(drop)
}

fn figures_of(takeovers: &[Takeover], median: Goal, longest: Goal) -> [Figure; 4] {
    let n_acknowledged = takeovers.iter().map(|takeover| takeover.n_acknowledged).sum();
    let n_lost = takeovers.iter().map(|takeover| takeover.n_lost).sum();
    let outage = |takeover: &Takeover| takeover.outage.as_secs_f64();
    [
        count("acknowledged commits", n_acknowledged, Goal::None),
        count("lost commits", n_lost, Goal::AtMost(0.0)),
        Figure::new("time to the first commit", median_of(takeovers, outage), "s", median),
        Figure::new(
            "longest time to the first commit",
            highest_of(takeovers, outage),
            "s",
            longest,
        ),
    ]
}
