//! Runs Docker Swarm on lab hosts, for comparing failover, rollouts and whole stacks.

use std::time::Duration;

use anyhow::{Context, Result};
use jaco_it::IMAGE;
use jaco_lab::{Host, until_every};
use serde_json::{Value, json};

use crate::measure::TIMED_POLL;
use crate::{Figure, Goal};

/// Timeout for a joined node to become a manager.
const JOIN_LIMIT: Duration = Duration::from_mins(1);

/// Port of the managers.
const PORT: u16 = 2377;

/// A swarm of managers only.
#[derive(Debug)]
pub(crate) struct Swarm {
    hosts: Vec<Host>,
}

impl Swarm {
    /// Makes the first host's engine a manager and joins the others to it.
    pub(crate) fn start(hosts: &[Host]) -> Result<Swarm> {
        let (first, others) = hosts.split_first().context("a swarm without hosts")?;
        let listen = |host: &Host| {
            json!({
                "ListenAddr": format!("{}:{PORT}", host.address()),
                "AdvertiseAddr": format!("{}:{PORT}", host.address()),
            })
        };
        first.engine().post("/swarm/init", &listen(first))?;
        let token = first.engine().get("/swarm")?["JoinTokens"]["Manager"].clone();
        let swarm = Swarm { hosts: hosts.to_vec() };
        for host in others {
            let mut join = listen(host);
            join["RemoteAddrs"] = json!([format!("{}:{PORT}", first.address())]);
            join["JoinToken"] = token.clone();
            host.engine().post("/swarm/join", &join)?;
            until_every("a manager", JOIN_LIMIT, TIMED_POLL, || {
                let nodes = host.engine().get("/nodes").ok();
                Ok(nodes.filter(|nodes| is_ready(nodes, host.name())).map(drop))
            })?;
        }
        Ok(swarm)
    }

    /// Sets the heartbeat to 1 s, so that a node is down after 3 s instead of 15 s. A node adopts
    /// the new period at its next heartbeat.
    pub(crate) fn shorten_heartbeat(&self) -> Result<()> {
        let host = self.hosts.first().context("a swarm without hosts")?;
        host.run_docker(&["swarm", "update", "--dispatcher-heartbeat", "1s"])
    }

    /// Returns the leader if all managers are healthy.
    pub(super) fn healthy_leader(&self) -> Option<usize> {
        let mut leads = None;
        for (index, host) in self.hosts.iter().enumerate() {
            // Every manager must respond and list all the others as ready.
            let nodes = host.engine().get("/nodes").ok()?;
            if !self.hosts.iter().all(|host| is_ready(&nodes, host.name())) {
                return None;
            }
            let leader = nodes.as_array()?.iter().find(|n| n["ManagerStatus"]["Leader"] == true)?;
            leads =
                if leader["Description"]["Hostname"] == host.name() { Some(index) } else { leads };
        }
        leads
    }
}

impl Drop for Swarm {
    fn drop(&mut self) {
        for host in &self.hosts {
            // Errors are ignored because the lab's teardown removes dead engines.
            let _left = host.engine().post("/swarm/leave?force=1", &Value::Null);
        }
    }
}

/// Returns the id of the probe image. With a tag, Swarm would contact a registry at every start.
pub(crate) fn probe_image(host: &Host) -> Result<Value> {
    Ok(host.engine().get(&format!("/images/{IMAGE}/json"))?["Id"].take())
}

/// Returns true if the named node is a ready, reachable manager.
fn is_ready(nodes: &Value, name: &str) -> bool {
    let mut nodes = nodes.as_array().into_iter().flatten();
    nodes.any(|node| {
        node["Description"]["Hostname"] == name
            && node["Status"]["State"] == "ready"
            && node["ManagerStatus"]["Reachability"] == "reachable"
    })
}

/// Returns a figure with Swarm as its peer, or Swarm's figure if JACO was not measured.
pub(crate) fn swarm_comparison(name: String, ours: Option<f64>, theirs: f64, goal: Goal) -> Figure {
    Figure {
        name: if ours.is_some() { name } else { format!("Docker Swarm: {name}") }.into(),
        value: ours.unwrap_or(theirs),
        unit: "s",
        peer: ours.map(|_| ("Docker Swarm", theirs)),
        goal: if ours.is_some() { goal } else { Goal::None },
    }
}
