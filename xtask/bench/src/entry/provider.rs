//! The time from the loss of a host until a provider of addresses or of names is told.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use jaco_it::entry::{self, NameServer, Provider};
use jaco_it::{Cluster, with_cluster_of};
use jaco_lab::ensure_programs;
use serde_json::json;

use super::{FOLLOWER_GOAL, LEADER_GOAL, NODES};
use crate::{Figure, Reporter};

pub(super) const METHOD: &str = "Three hosts have an `entry.command` that records when it starts. \
    The holder loses its link and its power, once as a follower and once as the leader. Three other \
    hosts keep `entry.names` at Knot by RFC 2136, and lose a follower and the leader in the same \
    way. Resolvers may keep the old records for another minute.";

const NAME: &str = "shop.test";

pub(super) fn measure(jaco: &Path, reporter: &mut Reporter) -> Result<()> {
    with_cluster_of(jaco, "bench-command", 3, 0, |c| {
        let provider = Provider::new(c.lab(), &c.lab().add_outsider()?)?;
        c.configure(|_| json!({ "entry": { "command": provider.command() } }))?;
        c.form("bench", NODES.len())?;
        c.node(0).ok(&["cluster", "set", &format!("entry.address={}", Provider::ADDRESS)])?;
        lose_both(c, reporter, "the command starts", |c, lost| until_command(c, &provider, lost))
    })?;
    ensure_programs(&[("dig", "bind9-dnsutils")])?;
    with_cluster_of(jaco, "bench-names", 3, 0, |c| {
        let zone = NameServer::start(&c.lab().add_outsider()?)?;
        zone.configure(c)?;
        c.form("bench", NODES.len())?;
        c.node(0).ok(&["cluster", "set", &format!("entry.names={NAME}")])?;
        lose_both(c, reporter, "its record is gone", |c, lost| until_records(c, &zone, lost))
    })
}

/// Records the time that `lose` returns for a follower and for the leader.
fn lose_both(
    c: &mut Cluster,
    reporter: &mut Reporter,
    event: &str,
    lose: impl Fn(&mut Cluster, usize) -> Result<Duration>,
) -> Result<()> {
    for (role, offset, goal) in [("a follower", 1, FOLLOWER_GOAL), ("the leader", 0, LEADER_GOAL)] {
        let lost = (c.healthy(&NODES)? + offset) % NODES.len();
        let seconds = lose(c, lost)?.as_secs_f64();
        reporter.record(&Figure::new(
            format!("{role} is lost, until {event}"),
            seconds,
            "s",
            goal,
        ))?;
        c.node_mut(lost).daemon().plug_in()?;
    }
    Ok(())
}

fn until_command(c: &mut Cluster, provider: &Provider, lost: usize) -> Result<Duration> {
    entry::move_to(c, Provider::ADDRESS, lost)?;
    provider.await_call_for(c.node(lost).host())?;
    let lost_at = c.node_mut(lost).daemon().pull_plug()?;
    let holder = entry::await_holder(c.lab(), Provider::ADDRESS, |holder| holder != lost)?;
    Ok(provider.await_call_for(c.node(holder).host())?.began_at.duration_since(lost_at)?)
}

fn until_records(c: &mut Cluster, zone: &NameServer, lost: usize) -> Result<Duration> {
    zone.await_nodes(NAME, c, &NODES)?;
    let lost_at = c.node_mut(lost).daemon().pull_plug()?;
    let others = Vec::from_iter(NODES.into_iter().filter(|node| *node != lost));
    zone.await_nodes(NAME, c, &others)?;
    Ok(lost_at.elapsed()?)
}
