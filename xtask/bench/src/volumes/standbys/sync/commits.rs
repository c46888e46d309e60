//! The cost of `sync` while the primary's host lives: the rate of commits, and their longest waits.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use jaco_it::bank::{self, Bank};
use jaco_it::sync::installed::with_installation;
use jaco_it::sync::{self, HOLDER, NODES, PRIMARY, THIRD, longest_wait, with_three_nodes};
use jaco_it::{Cluster, standbys};
use jaco_lab::ledger::{DATA, Database, Ledger, PORT};
use jaco_lab::until_every;

use super::losses::{POINT_BYTES, write_log};
use super::template::Template;
use super::{Options, await_row, count};
use crate::measure::{now, sleep};
use crate::volumes::ledgers::pauses_of;
use crate::{Figure, Goal};

pub(in crate::volumes) const METHOD: &str = "Three hosts share one disk. For the waits, a client on \
    the third commits 100 times a second, and the figure is the longest time between two commits. \
    The primary's node is the leader. For the rates, pgbench changes random rows from the server's \
    container. A second server with the same data runs on the same host in plain Docker, with \
    `pg_receivewal --synchronous` on the standby's host as its synchronous standby. The two are \
    loaded in turn, for 12 s each, and the figures are means. JACO makes its points when they are \
    due, and must be in sync after each sample.";

pub(in crate::volumes) const UPGRADE_METHOD: &str = "`jaco cluster upgrade` replaces the daemons of \
    three hosts by another build, while a client commits 100 times a second to a small PostgreSQL. \
    The figure is the longest time between two commits until the group is in sync again. The same \
    server must then have every commit.";

pub(in crate::volumes) const STALLS_METHOD: &str = "One thread for each core spins, while a client \
    commits 100 times a second to a small PostgreSQL. Once a minute, the daemon, the agents and the \
    server's first process on the primary's host are stopped for 4 s. JACO moves the database \
    off a flapping node once an hour, and the stalls follow it. A promotion ends the run.";

const STALL: Duration = Duration::from_secs(4);
const STALL_INTERVAL: Duration = Duration::from_secs(60);

/// Timeout for a point that is due.
const POINT_LIMIT: Duration = Duration::from_secs(600);

/// The name of the peer's containers and volume.
const PEER: &str = "peer";

pub(super) fn beside_receivewal(options: Options<'_>) -> Result<Vec<Figure>> {
    let template = Template::fill(Database::Postgres, options.megabytes())?;
    with_three_nodes(options.binary, "bench-sync-commits", |c| {
        let mut bank = template.open(c)?;
        let peer = start_peer(c, &template)?;
        let began = now();
        sync::request(c, &mut bank)?;
        sync::await_entry(c)?;
        let server = bank.ledger(c.node(PRIMARY), "db")?;
        let mut figures = vec![
            template.size(),
            wait("longest commit during a point", wait_at_point(c, &bank, &server)?, 1.0),
            wait("longest commit at the standby's loss", wait_at_lost_standby(c, &bank)?, 5.0),
        ];
        drop(bank);
        for (name, clients) in [("commits of 1 client", 1), ("commits of 8 clients", 8)] {
            let (rate, peer_rate) = rates(c, [&server, &peer], clients, options)?;
            let figure = Figure::new(name, rate, "1/s", Goal::RatioAtLeast(0.7));
            figures.push(Figure { peer: Some(("pg_receivewal", peer_rate)), ..figure });
        }
        let n_pauses = pauses_of(c.node(PRIMARY).host(), "db", began)?.len();
        figures.push(count("pauses", n_pauses, Goal::AtMost(0.0)));
        Ok(figures)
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
    let await_log = |is_met: fn(u64) -> bool| {
        until_every("the log since the point", POINT_LIMIT, Duration::from_secs(1), || {
            Ok(sync::await_entry(c)?["sync"]["log_bytes"].as_u64().filter(|bytes| is_met(*bytes)))
        })
    };
    write_log(server, POINT_BYTES)?;
    longest_wait(bank.writer(), || {
        await_log(|bytes| bytes >= POINT_BYTES)?;
        await_log(|bytes| bytes < POINT_BYTES).map(drop)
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
    let n_samples = options.rounds(1);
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

pub(super) fn during_upgrade(options: Options<'_>) -> Result<Vec<Figure>> {
    with_installation(options.binary, "bench-sync-upgrade", |installation| {
        Ok(vec![wait("longest commit during an upgrade", installation.upgrade()?, 1.0)])
    })
}

pub(super) fn during_stalls(options: Options<'_>) -> Result<Vec<Figure>> {
    with_three_nodes(options.binary, "bench-sync-stalls", |c| {
        let bank = sync::open(c, Database::Postgres)?;
        let is_done = AtomicBool::new(false);
        thread::scope(|scope| {
            for _ in 0..thread::available_parallelism()?.get() {
                scope.spawn(|| {
                    while !is_done.load(Ordering::Relaxed) {
                        std::hint::spin_loop();
                    }
                });
            }
            let figures = stall_until_promotion(c, &bank, options.rounds(12) as usize);
            is_done.store(true, Ordering::Relaxed);
            figures
        })
    })
}

fn stall_until_promotion(c: &Cluster, bank: &Bank, n_stalls_max: usize) -> Result<Vec<Figure>> {
    let mut primary = PRIMARY;
    let mut n_stalls = 0;
    let mut n_in_sync = 0;
    let mut n_moves = 0;
    let mut is_promoted = false;
    while n_stalls < n_stalls_max && !is_promoted {
        let was_in_sync = sync::is_in_sync(&standbys::view(c.node(THIRD), bank)?);
        n_in_sync += usize::from(was_in_sync);
        n_stalls += 1;
        sync::stall(c, primary, STALL)?;
        sleep(STALL_INTERVAL - STALL);
        let former = std::mem::replace(&mut primary, await_primary(c, bank)?);
        if primary != former {
            if has_just_moved(c)? {
                n_moves += 1;
            } else {
                is_promoted = true;
            }
        }
        eprintln!("stall {n_stalls}: began in sync: {was_in_sync}, moves so far: {n_moves}");
    }
    bank.is_whole_on(c, primary)?;
    Ok(vec![
        count("stalls", n_stalls, Goal::None),
        count("stalls that began in sync", n_in_sync, Goal::None),
        count("moves", n_moves, Goal::None),
        count("promotions", usize::from(is_promoted), Goal::AtMost(0.0)),
    ])
}

fn await_primary(c: &Cluster, bank: &Bank) -> Result<usize> {
    until_every("a running database", standbys::TIMEOUT, Duration::from_secs(1), || {
        for node in NODES {
            if standbys::runs_on(c.node(node), bank)? {
                return Ok(Some(node));
            }
        }
        Ok(None)
    })
}

fn has_just_moved(c: &Cluster) -> Result<bool> {
    let events = c.node(THIRD).json(&["events", "--type", "deployment", "--since", "2m"])?;
    let events = events.exits(0)?.stdout;
    Ok(events.contains(r#""moving""#) && !events.contains(r#""promoting""#))
}

fn wait(name: &'static str, time: Duration, goal_seconds: f64) -> Figure {
    eprintln!("{name}: {time:.2?}");
    Figure::new(name, time.as_secs_f64(), "s", Goal::AtMost(goal_seconds))
}
