//! The example `plug` in a lab: its database, its standby, and the cost of a lost host.

use std::fmt;
use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, bail, ensure};
use jaco_it::{Container, now};
use jaco_lab::ledger::{Commit, Ledger};
use jaco_lab::{Engine, Host, Lab, Visitor, until_every};
use serde_json::Value;

/// The directory below `docs/examples`.
pub(crate) const EXAMPLE: &str = "plug";

pub(crate) const DEPLOYMENT: &str = "shop";
pub(crate) const GROUP: &str = "shop/db";

/// The example's `standby.after`.
pub(crate) const AFTER: Duration = Duration::from_mins(1);

/// Timeout for each state that the cluster reaches by itself.
pub(crate) const TIMEOUT: Duration = Duration::from_mins(3);

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The size of the database.
pub(crate) const MEGABYTES: u64 = 10;

/// A visitor gives up after this time. The application does not.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// This many writes in a row use each connection of each replica many times.
const STEADY_WRITES: usize = 200;

/// The highest age of a standby that has caught up. Its source scans the files every 5 s.
const CAUGHT_UP_MS: u64 = 6000;

/// Returns the index of the host on which the database runs, and its container.
pub(crate) fn database(lab: &Lab) -> Result<(usize, Ledger)> {
    for (index, host) in lab.hosts().iter().enumerate() {
        // The engine of a lost host does not answer.
        let containers = Container::of_deployment(&host.engine(), DEPLOYMENT).unwrap_or_default();
        let server = containers.iter().find(|container| {
            container.service == "db" && ["running", "paused"].contains(&container.state.as_str())
        });
        if let Some(server) = server {
            return Ok((index, Ledger::in_container(host, &server.id)));
        }
    }
    bail!("the database runs on no host")
}

/// Waits until the standby has caught up and would take over by itself. Returns its host's index.
pub(crate) fn await_standby(lab: &Lab, api: &Engine) -> Result<usize> {
    let mut standby = Value::Null;
    until_every("a current standby", TIMEOUT, POLL_INTERVAL, || {
        let status = api.get("/v1/status").unwrap_or_default();
        standby = status["deployments"][0]["standbys"][0].clone();
        let is_ready = standby["state"] == "current"
            && standby["auto_off"].is_null()
            && standby["follows_log"] == true
            && standby["age_ms"].as_u64().is_some_and(|age_ms| age_ms <= CAUGHT_UP_MS);
        Ok(lab.hosts().iter().position(|host| is_ready && standby["node"] == host.name()))
    })
    .with_context(|| standby.to_string())
}

/// A visitor who writes through the entry address.
pub(crate) struct Customer {
    visitor: Visitor,
    began: SystemTime,
}

/// The cost of a lost host for a [`Customer`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cost {
    /// The time from the loss until no write fails any more.
    pub(crate) outage: Duration,
    pub(crate) acknowledged: usize,
    pub(crate) lost: usize,
    /// The age of the oldest lost commit at the loss.
    pub(crate) lost_time: Duration,
}

impl Customer {
    /// Starts the writes, and waits until they succeed.
    pub(crate) fn arrive(client: &Host, address: IpAddr) -> Result<Customer> {
        let began = now();
        let visitor = Visitor::writing(client, address, REQUEST_TIMEOUT)?;
        let customer = Customer { visitor, began };
        customer.await_writes(began)?;
        Ok(customer)
    }

    /// Waits until no write fails any more. Returns the time from `since` to the first good one.
    pub(crate) fn await_writes(&self, since: SystemTime) -> Result<Duration> {
        Ok(self.visitor.await_steady(since, STEADY_WRITES)?.duration_since(since)?)
    }

    /// Returns the longest time between two writes since `time`.
    pub(crate) fn longest_wait(&self, time: SystemTime) -> Duration {
        Commit::longest_gap(&self.visitor.successes_since(time))
    }

    /// Compares the database with the writes that were acknowledged. Fails if it is damaged, or
    /// lacks any but the last ones of the lost host.
    pub(crate) fn cost(&self, lab: &Lab, lost_at: SystemTime) -> Result<Cost> {
        let outage = self.await_writes(lost_at)?;
        let commits = self.visitor.successes_since(self.began);
        let entries = database(lab)?.1.audit()?;
        let (before, after) = commits.split_at(Commit::before(&commits, lost_at + AFTER / 2).len());
        let lost = entries.check_until(before, self.began)?;
        ensure!(entries.missing(after).is_empty(), "commits from after the promotion are lost");
        let oldest = lost.first().map_or(lost_at, |commit| commit.acknowledged_at);
        let lost_time = lost_at.duration_since(oldest).unwrap_or_default();
        Ok(Cost { outage, acknowledged: commits.len(), lost: lost.len(), lost_time })
    }
}

impl fmt::Display for Cost {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "writes again after {:.1} s; {} of {} rows lost, from the last {:.2} s",
            self.outage.as_secs_f64(),
            self.lost,
            self.acknowledged,
            self.lost_time.as_secs_f64()
        )
    }
}
