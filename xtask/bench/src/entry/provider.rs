//! The time from the loss of a host until a provider is told.

use std::path::Path;

use anyhow::Result;
use jaco_it::entry::{self, Provider};
use jaco_it::{Cluster, with_cluster_of};
use serde_json::json;

use super::{FOLLOWER_GOAL, LEADER_GOAL, NODES};
use crate::{Figure, Reporter};

pub(super) const METHOD: &str = "Three hosts have an `entry.command` that records when it starts. \
    The holder loses its link and its power, once as a follower and once as the leader.";

pub(super) fn measure(jaco: &Path, reporter: &mut Reporter) -> Result<()> {
    with_cluster_of(jaco, "bench-provider", 3, 0, |c| {
        let provider = Provider::new(c.lab(), &c.lab().add_outsider()?)?;
        c.configure(|_| json!({ "entry": { "command": provider.command() } }))?;
        c.form("bench", NODES.len())?;
        c.node(0).ok(&["cluster", "set", &format!("entry.address={}", Provider::ADDRESS)])?;
        for (role, offset, goal) in
            [("a follower", 1, FOLLOWER_GOAL), ("the leader", 0, LEADER_GOAL)]
        {
            let lost = (c.healthy(&NODES)? + offset) % NODES.len();
            let seconds = until_command(c, &provider, lost)?;
            let name = format!("{role} is lost, until the command starts");
            reporter.record(&Figure::new(name, seconds, "s", goal))?;
        }
        Ok(())
    })
}

fn until_command(c: &mut Cluster, provider: &Provider, lost: usize) -> Result<f64> {
    entry::move_to(c, Provider::ADDRESS, lost)?;
    provider.await_call_for(c.node(lost).host())?;
    let lost_at = c.node_mut(lost).daemon().pull_plug()?;
    let holder = entry::await_holder(c.lab(), Provider::ADDRESS, |holder| holder != lost)?;
    let call = provider.await_call_for(c.node(holder).host())?;
    c.node_mut(lost).daemon().plug_in()?;
    Ok(call.began_at.duration_since(lost_at)?.as_secs_f64())
}
