//! The daemon of a database with `auto` is restarted, replaced, stopped and killed.

use std::fs::File;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::data::bank::Bank;
use jaco_it::data::moves::with_one_server;
use jaco_it::data::standbys;
use jaco_it::{Cluster, now, pause, with_disks};
use jaco_lab::ledger::Database;
use jaco_lab::until_true;

use crate::{HOLDER, NODES, PRIMARY, THIRD, open, protect};

/// Longer than a lease, and than `after` with the detection of the loss.
const LONG_ABSENCE: Duration = Duration::from_secs(75);

/// The time for which `jaco install` waits for the end of the leases.
const WITHDRAWAL_TIMEOUT: Duration = Duration::from_secs(10);

#[test]
fn only_a_daemon_that_stays_away_stops_its_database() -> Result<()> {
    with_disks("standby-daemon", 3, 3, |c| {
        with_one_server(c, |c| {
            Database::Postgres.import(c.lab())?;
            let mut bank = open(c, "bank", Database::Postgres)?;
            protect(c, &mut bank, "auto", HOLDER)?;
            runs_through(c, &bank, restart).context("a restart")?;
            runs_through(c, &bank, slow_installation).context("an installation")?;
            a_planned_stop_loses_nothing(c, &bank).context("a planned stop")?;
            a_crash_ends_the_lease(c, &mut bank).context("a crash")
        })
    })
}

/// Checks that the database is neither stopped nor promoted, and that it is protected again.
fn runs_through(c: &mut Cluster, bank: &Bank, event: fn(&mut Cluster) -> Result<()>) -> Result<()> {
    standbys::await_lease(c.node(THIRD), bank)?;
    let before = start_time(c, bank)?;
    event(c)?;
    c.healthy(&NODES)?;
    standbys::await_refresh(c.node(THIRD), bank)?;
    standbys::await_lease(c.node(THIRD), bank)?;
    ensure!(start_time(c, bank)? == before, "the database has stopped");
    bank.is_whole_on(c, PRIMARY)
}

fn start_time(c: &Cluster, bank: &Bank) -> Result<String> {
    let node = c.node(PRIMARY);
    let container = node.engine().inspect(&node.container(bank.name(), "db")?.id)?;
    Ok(container["State"]["StartedAt"].as_str().context("no start")?.to_owned())
}

fn restart(c: &mut Cluster) -> Result<()> {
    c.node_mut(PRIMARY).daemon().restart()
}

/// Does what `jaco install` does while it tries a daemon that does not start.
fn slow_installation(c: &mut Cluster) -> Result<()> {
    let run_dir = c.node(PRIMARY).host().run_dir().to_owned();
    let leased = run_dir.join("data-leased");
    until_true("the note of the lease", WITHDRAWAL_TIMEOUT, || Ok(leased.try_exists()?))?;
    let request = File::create(run_dir.join("installing"))?;
    request.lock()?;
    until_true("the end of the lease", WITHDRAWAL_TIMEOUT, || Ok(!leased.try_exists()?))?;
    let daemon = c.node_mut(PRIMARY).daemon();
    daemon.stop()?;
    pause(LONG_ABSENCE);
    daemon.start_again()?;
    c.healthy(&NODES)?;
    ensure!(!leased.try_exists()?, "the new daemon has a lease during the installation");
    Ok(request.unlock()?)
}

fn a_planned_stop_loses_nothing(c: &mut Cluster, bank: &Bank) -> Result<()> {
    let began = now();
    c.node_mut(PRIMARY).daemon().stop_for_shutdown()?;
    println!("a planned stop takes {:.1?}", now().duration_since(began)?);
    ensure!(!standbys::runs_on(c.node(PRIMARY), bank)?, "the database outlasts its daemon");
    c.await_down(PRIMARY, THIRD)?;
    c.node(THIRD).ok(&["--yes", "promote", &bank.group()])?;
    bank.is_whole_on(c, HOLDER)?;
    c.node_mut(PRIMARY).daemon().start_again()?;
    c.healthy(&NODES).map(drop)
}

/// The host and its engine go on, so only the watchdog can end the old server before the promotion.
fn a_crash_ends_the_lease(c: &mut Cluster, bank: &mut Bank) -> Result<()> {
    let standby = standbys::await_lease(c.node(THIRD), bank)?;
    ensure!(standby["node"] == c.node(THIRD).name(), "{standby:#}");
    let crashed_at = now();
    c.node_mut(HOLDER).daemon().kill()?;
    c.await_down(HOLDER, THIRD)?;
    let time = standbys::time(c.node(THIRD), bank)?;
    standbys::await_stop(c.node(HOLDER), bank)?;
    bank.accept_loss(time..now());
    println!("the database outlasts a crash by {:.1?}", now().duration_since(crashed_at)?);
    standbys::await_start(c.node(THIRD), bank)?;
    bank.is_whole_on(c, THIRD)
}
