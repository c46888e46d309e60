//! A primary whose host stalls each minute, on busy cores. No stall may cause a promotion.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::Result;
use jaco_it::data::bank::Bank;
use jaco_it::data::standbys;
use jaco_it::data::sync::{self, PRIMARY, THIRD, longest_wait};
use jaco_it::{Cluster, with_cluster_of};
use jaco_lab::ledger::Database;
use jaco_lab::until;

use super::{ANY_WAIT, Options, count, wait};
use crate::measure::sleep;
use crate::{Goal, Reporter};

pub(in crate::volumes) const METHOD: &str = "One thread for each core spins, while a client \
    commits 100 times a second to a small PostgreSQL. Once a minute, the daemon, the agents and the \
    server's first process on the primary's host are stopped for 4 s. JACO moves the database \
    off a flapping node once an hour, and the stalls follow it. A promotion ends the run. The \
    longest commit includes the 4 s.";

const STALL: Duration = Duration::from_secs(4);
const STALL_INTERVAL: Duration = Duration::from_mins(1);

pub(super) fn measure(options: Options<'_>, reporter: &mut Reporter) -> Result<()> {
    let n_stalls = options.rounds.unwrap_or(options.scale.stalls) as usize;
    let n_cores = thread::available_parallelism()?.get();
    with_cluster_of(options.binary, "bench-sync-stalls", 3, 3, |c| {
        let bank = sync::open(c, Database::Postgres)?;
        let is_done = AtomicBool::new(false);
        thread::scope(|scope| {
            for _ in 0..n_cores {
                scope.spawn(|| {
                    while !is_done.load(Ordering::Relaxed) {
                        std::hint::spin_loop();
                    }
                });
            }
            let outcome = stall_until_promotion(c, &bank, n_stalls, reporter);
            is_done.store(true, Ordering::Relaxed);
            outcome
        })
    })
}

fn stall_until_promotion(
    c: &Cluster,
    bank: &Bank,
    n_stalls_max: usize,
    reporter: &mut Reporter,
) -> Result<()> {
    let mut primary = PRIMARY;
    let mut n_stalls = 0;
    let mut n_in_sync = 0;
    let mut n_moves = 0;
    let mut longest = Duration::ZERO;
    let mut is_promoted = false;
    while n_stalls < n_stalls_max && !is_promoted {
        let was_in_sync = sync::is_in_sync(&standbys::view(c.node(THIRD), bank)?);
        n_in_sync += usize::from(was_in_sync);
        n_stalls += 1;
        longest = longest.max(longest_wait(bank.writer(), || sync::stall(c, primary, STALL))?);
        sleep(STALL_INTERVAL - STALL);
        let former = primary;
        primary = until("a running database", standbys::TIMEOUT, || Ok(bank.home(c).ok()))?;
        if primary != former {
            if has_just_moved(c)? {
                n_moves += 1;
            } else {
                is_promoted = true;
            }
        }
        eprintln!("stall {n_stalls}: began in sync: {was_in_sync}, moves so far: {n_moves}");
    }
    reporter.record(&count("stalls", n_stalls, Goal::None))?;
    reporter.record(&count("stalls that began in sync", n_in_sync, Goal::None))?;
    reporter.record(&count("moves", n_moves, Goal::None))?;
    reporter.record(&count("promotions", usize::from(is_promoted), Goal::AtMost(0.0)))?;
    reporter.record(&wait("at a stall of 4 s", longest, ANY_WAIT))?;
    bank.is_whole_on(c, primary)
}

fn has_just_moved(c: &Cluster) -> Result<bool> {
    let events = c.node(THIRD).json(&["events", "--type", "deployment", "--since", "2m"])?;
    let events = events.exits(0)?.stdout;
    Ok(events.contains(r#""moving""#) && !events.contains(r#""promoting""#))
}
