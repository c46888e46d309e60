//! The cost of PostgreSQL's standby: memory and CPU at rest, and commits under the highest load.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use jaco_lab::ledger::{Database, Ledger};
use jaco_lab::until;
use serde_json::json;

use super::cluster::{Cluster, POSTGRES, on_cluster};
use super::replica::Replica;
use super::usage::{Usage, agents_on};
use super::{Scale, median_of};
use crate::measure::now;
use crate::volumes::ledgers::ledger_of;
use crate::{Figure, Goal, Reporter};

pub(in crate::volumes) const METHOD: &str = "A PostgreSQL of 1 GB, with the default `max_wal_size` \
    of 1 GB, runs on one of three hosts. With `standby: auto` and no client, the CPU time and the \
    resident memory of a node are those of its agent and its daemon, less those of the daemon \
    before the standby. They are medians of five times 10 s, and leave out Docker's share. For the \
    rate, eight clients of `pgbench` in the server's container each change a random row in each \
    commit. Rates are medians of five runs of 6 s, with the standby, with no copy, and with an \
    asynchronous streaming replica on the standby's host. Before each run, the copy has caught up \
    and the server makes a checkpoint. All hosts share the cores and one disk, so the work of the \
    standby or the replica slows the server down too.";

/// Timeout for the agents to end.
const END_LIMIT: Duration = Duration::from_secs(60);

pub(in crate::volumes) fn measure(
    binary: &Path,
    scale: Scale,
    reporter: &mut Reporter,
) -> Result<()> {
    on_cluster(binary, &[Database::Postgres], |cluster| {
        let mut plain = json!({ "volumes": { POSTGRES: {} } });
        plain["services"][POSTGRES] = cluster.postgres();
        plain["services"][POSTGRES]["environment"] = json!({ "MAX_WAL_SIZE": "1GB" });
        let mut with_standby = plain.clone();
        with_standby["services"][POSTGRES]["x-jaco"]["standby"] = json!("auto");
        cluster.hosts.deploy_on_first(&cluster.jaco, plain.clone())?;
        let server = ledger_of(cluster.primary(), POSTGRES)?;
        server.fill(scale.postgres_megabytes)?;
        let before = idle_usage(&cluster, scale)?;

        cluster.jaco.apply_compose("shop", with_standby, true)?;
        cluster.await_standbys()?;
        let has_agents = cluster.hosts.servers.iter().all(|host| !agents_on(host).is_empty());
        ensure!(has_agents, "no agent was seen");
        let after = idle_usage(&cluster, scale)?;
        after[0].record(before[0], "the database's node", reporter)?;
        after[1].record(before[1], "the standby's node", reporter)?;
        let ours = rate_with_standby(&cluster, &server, scale)?;

        cluster.jaco.apply_compose("shop", plain, true)?;
        until("the end of the agents", END_LIMIT, || {
            Ok(cluster.hosts.servers.iter().all(|host| agents_on(host).is_empty()).then_some(()))
        })?;
        let alone = highest_rate("no copy", &cluster, &server, scale, || Ok(()))?;
        let replica = Replica::start(cluster.standby(), cluster.primary())?;
        let catch_up = || replica.catch_up(&server);
        let theirs = highest_rate("a replica", &cluster, &server, scale, catch_up)?;
        for (peer, goal) in [
            (("streaming replica", theirs), Goal::RatioAtLeast(0.8)),
            (("no copy", alone), Goal::None),
        ] {
            let figure = Figure::new("highest commit rate", ours, "1/s", goal);
            reporter.record(&Figure { peer: Some(peer), ..figure })?;
        }
        Ok(())
    })
}

/// Returns the median usage of the primary's host and of the standby's.
fn idle_usage(cluster: &Cluster<'_>, scale: Scale) -> Result<Vec<Usage>> {
    cluster.sync()?;
    cluster.jaco.settle()?;
    let hosts = Vec::from_iter(cluster.hosts.servers.into_iter().zip(cluster.jaco.pids()));
    Usage::at_rest(&hosts, scale)
}

fn rate_with_standby(cluster: &Cluster<'_>, server: &Ledger, scale: Scale) -> Result<f64> {
    let began = now();
    let rate = highest_rate("a standby", cluster, server, scale, || {
        let ended = now();
        eprintln!("{}", json!(cluster.standbys()?));
        until("the standby's time", END_LIMIT, || {
            let asked = now().duration_since(ended)?;
            let age_ms = cluster.standbys()?.first().and_then(|view| view["age_ms"].as_u64());
            Ok(age_ms.filter(|age_ms| Duration::from_millis(*age_ms) <= asked))
        })?;
        cluster.await_standbys()
    })?;
    eprintln!("pauses: {:.2?}", cluster.pauses(POSTGRES, began)?);
    Ok(rate)
}

/// Returns the median of the commits per second. `catch_up` waits until the copy has all commits.
fn highest_rate(
    copy: &str,
    cluster: &Cluster<'_>,
    server: &Ledger,
    scale: Scale,
    catch_up: impl Fn() -> Result<()>,
) -> Result<f64> {
    let mut rates = Vec::new();
    catch_up()?;
    for _ in 0..scale.rounds {
        server.query("CHECKPOINT")?;
        cluster.sync()?;
        let rate = server.saturate(8, scale.saturation)?;
        eprintln!("with {copy}: {rate:.0} commits a second");
        rates.push(rate);
        catch_up()?;
    }
    Ok(median_of(&rates, |rate| *rate))
}
