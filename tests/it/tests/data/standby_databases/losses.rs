//! The host of all databases is lost three times, and each time their standbys take over by themselves.

use std::thread;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use jaco_it::data::bank;
use jaco_it::{Cluster, Random, with_disks};
use jaco_lab::ledger::{Chore, Commit, Writer};
use jaco_lab::until_every;
use serde_json::Value;

use crate::branches::{self, Branch, EVERY, Event, OBSERVER, POLL_INTERVAL, TIMEOUT};

/// For each loss, an event that ends before it, and a chore that begins shortly before it.
const ROUNDS: [(Event, Chore); 3] = [
    (Event::Chore(Chore::Tablespace), Chore::VacuumFull),
    (Event::Restart, Chore::CreateDatabase),
    (Event::Chore(Chore::CreateDatabase), Chore::BulkLoad),
];

/// The longest time between the start of that chore and the loss.
const CHORE_TIME: Duration = Duration::from_secs(3);

const AFTER: Duration = Duration::from_mins(1);

/// One loss of the databases' host.
struct Loss {
    /// The databases ran until this time.
    began: SystemTime,
    /// Each commit that was acknowledged later was made on the other node.
    ended: SystemTime,
    /// The standbys as `status` has shown them in between.
    standbys: Value,
}

#[test]
fn standbys_take_over_from_three_lost_hosts() -> Result<()> {
    with_disks("standby-losses", 3, 3, |c| {
        let branches = branches::open(c, "auto")?;
        let mut random = branches::random("losses")?;
        let mut losses = Vec::new();
        for (round, (event, chore)) in ROUNDS.into_iter().enumerate() {
            let primary = round % 2;
            let standby = 1 - primary;
            branches::await_standbys(c, &branches, standby)?;
            let eventful = Vec::from_iter(branches.iter().filter(|branch| branch.is_eventful()));
            eventful.iter().try_for_each(|branch| branch.perform(event, c.node(primary)))?;
            branches::pause_up_to(EVERY * 2, &mut random);
            losses.push(lose(c, primary, &eventful, chore, &mut random)?);
            await_promotions(c, &branches, standby)?;
            branches::for_each(&branches, |branch| check(c, branch, standby, &losses))
                .with_context(|| format!("loss {}", round + 1))?;
            c.bring_back(primary)?;
        }
        Ok(())
    })
}

fn lose(
    c: &mut Cluster,
    primary: usize,
    eventful: &[&Branch],
    chore: Chore,
    random: &mut Random,
) -> Result<Loss> {
    let began = thread::scope(|scope| {
        for branch in eventful {
            let ledger = bank::ledger(c.node(primary), "bank", branch.name)?;
            // The loss may cut it short.
            scope.spawn(move || drop(ledger.perform(chore)));
        }
        branches::pause_up_to(CHORE_TIME, random);
        let began = jaco_it::now();
        c.node(primary).host().link_down()?;
        c.lose(primary)?;
        c.node(primary).host().link_up()?;
        anyhow::Ok(began)
    })?;
    // By then the standbys have stored all that has reached them.
    jaco_it::pause(AFTER / 2);
    let standbys = branches::all_standbys(c.node(1 - primary))?;
    Ok(Loss { began, ended: jaco_it::now(), standbys })
}

fn await_promotions(c: &Cluster, branches: &[Branch], node: usize) -> Result<()> {
    until_every("the promotions", TIMEOUT, POLL_INTERVAL, || {
        let is_running = |branch: &Branch| bank::ledger(c.node(node), "bank", branch.name).is_ok();
        Ok(branches.iter().all(is_running).then_some(()))
    })
    .with_context(|| format!("{:?}", c.node(OBSERVER).jaco(&["status", "bank"])))
}

/// Checks the database on its new node, where only the last commits before each loss may be missing.
fn check(c: &Cluster, branch: &Branch, node: usize, losses: &[Loss]) -> Result<()> {
    branch.await_commits()?;
    let acknowledged = Vec::from_iter(branch.writers.iter().map(Writer::commits));
    let entries = bank::ledger(c.node(node), "bank", branch.name)?.audit()?;
    let last_loss = losses.last().context("no loss")?;
    let mut lost_time = Duration::ZERO;
    let mut outage = Duration::ZERO;
    for commits in &acknowledged {
        let mut rest = commits.as_slice();
        let mut last_lost: &[Commit] = &[];
        for loss in losses {
            let (before, after) = rest.split_at(Commit::before(rest, loss.ended).len());
            last_lost = entries.check_until(before, branch.shown_time(&loss.standbys)?)?;
            rest = after;
        }
        ensure!(entries.missing(rest).is_empty(), "rows from after the promotion are lost");
        if let Some(first) = last_lost.first() {
            let age = last_loss.began.duration_since(first.acknowledged_at).unwrap_or_default();
            lost_time = lost_time.max(age);
        }
        let resumed = rest.first().context("no commit since the loss")?.acknowledged_at;
        outage = outage.max(resumed.duration_since(last_loss.began)?);
    }
    let name = branch.name;
    let number = losses.len();
    println!(
        "{name}, loss {number}: {lost_time:.1?} of commits lost, commits again after {outage:.1?}"
    );
    Ok(())
}
