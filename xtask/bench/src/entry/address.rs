//! The time for which an address on a LAN does not answer, beside that of keepalived.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use jaco_it::{Cluster, entry, with_cluster_of};
use jaco_lab::ledger::Commit;
use jaco_lab::{Host, Visitor};

use super::keepalived::Keepalived;
use super::{FOLLOWER_GOAL, LEADER_GOAL, NODES};
use crate::measure::{median, now, sleep};
use crate::{Figure, Goal, Reporter};

pub(super) const METHOD: &str = "A client on the hosts' link requests a route at `entry.address`, \
    each time on a new connection, 20 ms after an answer, and with a timeout of 0.2 s. Debian's \
    keepalived, with its default of one advertisement a second, keeps a second address on the same \
    host, and a second client requests the same route there. That host then loses its link and its \
    power. A figure is the time from the loss to the first of ten answers in a row: the median of \
    three losses with three nodes, and one loss with two. For a drain it is the longest time \
    between two answers in three drains.";

const ROUNDS: u8 = 3;
const REQUEST_TIMEOUT: Duration = Duration::from_millis(200);
const STEADY_ANSWERS: usize = 10;

/// The time that each round adds before its loss, so that the losses spread over both heartbeats.
const STAGGER: Duration = Duration::from_millis(330);

/// The seconds until each address answers after one loss.
struct Outage {
    jaco: f64,
    keepalived: f64,
}

pub(super) fn measure(jaco: &Path, reporter: &mut Reporter) -> Result<()> {
    with_cluster_of(jaco, "bench-entry", 3, 3, |c| {
        let client = c.lab().add_outsider()?;
        entry::serve_at(c.node(0), entry::address(c.lab()))?;
        let drains = NODES.iter().map(|node| drain(c, &client, *node));
        let longest = drains.collect::<Result<Vec<_>>>()?.into_iter().max().unwrap_or_default();
        let mut followers = Vec::new();
        let mut leaders = Vec::new();
        for round in 1..=ROUNDS {
            let leader = c.healthy(&NODES)?;
            leaders.push(lose(c, &client, leader, round)?);
            c.node_mut(leader).daemon().plug_in()?;
            // A node that is lost four times counts as flapping.
            let next_leader = c.healthy(&NODES)?;
            let others = NODES.into_iter().filter(|node| *node != next_leader);
            let follower = others.max_by_key(|node| *node != leader).unwrap_or(leader);
            followers.push(lose(c, &client, follower, ROUNDS + round)?);
            c.node_mut(follower).daemon().plug_in()?;
        }
        reporter.record(&figure("a follower is lost", &followers, FOLLOWER_GOAL))?;
        reporter.record(&figure("the leader is lost", &leaders, LEADER_GOAL))?;
        let seconds = longest.as_secs_f64();
        reporter.record(&Figure::new("the holder is drained", seconds, "s", Goal::AtMost(1.0)))
    })?;
    with_cluster_of(jaco, "bench-entry-pair", 2, 2, |c| {
        let client = c.lab().add_outsider()?;
        entry::serve_at(c.node(0), entry::address(c.lab()))?;
        let outage = lose(c, &client, 1, 1)?;
        reporter.record(&figure("the holder of two nodes is lost", &[outage], LEADER_GOAL))
    })
}

/// Returns the longest time between two answers.
fn drain(c: &Cluster, client: &Host, holder: usize) -> Result<Duration> {
    let address = entry::address(c.lab());
    entry::move_to(c, address, holder)?;
    let visitor = Visitor::reading(client, address, REQUEST_TIMEOUT)?;
    let began = visitor.await_steady(now(), STEADY_ANSWERS)?;
    let node = c.node(holder);
    node.ok(&["node", "drain", node.name()])?;
    entry::await_holder(c.lab(), address, |found| found != holder)?;
    visitor.await_steady(now(), STEADY_ANSWERS)?;
    node.ok(&["node", "uncordon", node.name()])?;
    Ok(Commit::longest_gap(&visitor.successes_since(began)))
}

fn lose(c: &mut Cluster, client: &Host, lost: usize, round: u8) -> Result<Outage> {
    let address = entry::address(c.lab());
    entry::move_to(c, address, lost)?;
    let keepalived = Keepalived::start(c.lab(), lost, round)?;
    // Each node must have its replica again, or its proxy might wait for the lost one.
    c.node(lost).ok(&["wait", "shop"])?;
    let ours = Visitor::reading(client, address, REQUEST_TIMEOUT)?;
    let theirs = Visitor::reading(client, keepalived.address, REQUEST_TIMEOUT)?;
    ours.await_steady(now(), STEADY_ANSWERS)?;
    theirs.await_steady(now(), STEADY_ANSWERS)?;
    sleep(STAGGER * u32::from(round % ROUNDS));

    let lost_at = c.node_mut(lost).daemon().pull_plug()?;
    let seconds = |visitor: &Visitor| -> Result<f64> {
        let steady_at = visitor.await_steady(lost_at, STEADY_ANSWERS)?;
        Ok(steady_at.duration_since(lost_at)?.as_secs_f64())
    };
    let outage = Outage { jaco: seconds(&ours)?, keepalived: seconds(&theirs)? };
    let name = c.node(lost).name();
    eprintln!("{name}: JACO {:.2} s, keepalived {:.2} s", outage.jaco, outage.keepalived);
    keepalived.stop(c.lab(), lost)?;
    Ok(outage)
}

fn figure(name: &'static str, outages: &[Outage], goal: Goal) -> Figure {
    let ours = median(&mut Vec::from_iter(outages.iter().map(|outage| outage.jaco)));
    let theirs = median(&mut Vec::from_iter(outages.iter().map(|outage| outage.keepalived)));
    Figure { peer: Some(("keepalived", theirs)), ..Figure::new(name, ours, "s", goal) }
}
