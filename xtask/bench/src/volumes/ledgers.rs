//! The hosts and containers of the deployment `shop`, whose databases are moved or lost.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail};
use jaco_lab::ledger::{Database, Ledger};
use jaco_lab::{Host, Lab, output};
use serde_json::{Value, json};

use crate::measure::now;
use crate::raft::jaco::Jaco;

/// The three hosts of a lab. The databases alternate between the first two.
#[derive(Clone, Copy)]
pub(super) struct Hosts<'a> {
    pub(super) servers: [&'a Host; 2],
    pub(super) client: &'a Host,
}

impl<'a> Hosts<'a> {
    pub(super) fn of(lab: &'a Lab) -> Result<Hosts<'a>> {
        let [first, second, client] = lab.hosts() else { bail!("the lab lacks a host") };
        Ok(Hosts { servers: [first, second], client })
    }

    /// Returns the compose service of a server that stays off the client's host.
    pub(super) fn server(&self, database: Database, volume: &str) -> Value {
        let mut server = database.server(volume);
        let constraint = format!("node.hostname != {}", self.client.name());
        server["deploy"]["placement"] = json!({ "constraints": [constraint] });
        server
    }

    /// Applies `shop` so that its servers start on the first host.
    pub(super) fn deploy_on_first(&self, jaco: &Jaco, compose: Value) -> Result<()> {
        let second = self.servers[1].name();
        jaco.run(&["node", "cordon", second])?;
        jaco.apply_compose("shop", compose, true)?;
        jaco.run(&["node", "uncordon", second])
    }
}

pub(super) fn ledger_of(host: &Host, service: &str) -> Result<Ledger> {
    let container = container_of(host, service)?;
    Ok(Ledger::in_container(host, container["Id"].as_str().context("no id")?))
}

pub(super) fn container_of(host: &Host, service: &str) -> Result<Value> {
    let running = host.engine().get("/containers/json")?;
    let mut running = running.as_array().into_iter().flatten();
    let found = running.find(|container| container["Labels"]["jaco.service"] == service);
    found.cloned().with_context(|| format!("{service} does not run on {}", host.name()))
}

/// Returns the length of each pause of a service since `since`, from Docker's events.
pub(super) fn pauses_of(host: &Host, service: &str, since: SystemTime) -> Result<Vec<Duration>> {
    let container = container_of(host, service)?;
    let id = container["Id"].as_str().context("no id")?;
    times_between(host, id, ["pause", "unpause"], since)
}

/// Returns the time from each event `first` to the next event `second`. `container` is an id, or the
/// beginning of the names of containers that run one after the other.
pub(super) fn times_between(
    host: &Host,
    container: &str,
    [first, second]: [&str; 2],
    since: SystemTime,
) -> Result<Vec<Duration>> {
    let mut events = host.docker(["events", "--format={{.Action}} {{.TimeNano}}"]);
    events.arg(format!("--filter=container={container}"));
    for (flag, time) in [("--since", since), ("--until", now())] {
        let time = time.duration_since(UNIX_EPOCH)?;
        events.arg(format!("{flag}={}.{:09}", time.as_secs(), time.subsec_nanos()));
    }
    let (mut lengths, mut began_at) = (Vec::new(), None);
    for event in output(&mut events)?.lines() {
        match event.split_once(' ') {
            Some((action, time)) if action == first => {
                began_at = Some(Duration::from_nanos(time.parse()?));
            }
            Some((action, time)) if action == second => {
                let time = Duration::from_nanos(time.parse()?);
                lengths.extend(began_at.take().map(|start| time.saturating_sub(start)));
            }
            _ => {}
        }
    }
    Ok(lengths)
}
