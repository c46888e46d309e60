//! One loss of a host. No command changes the cluster from the loss until all is whole again.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use jaco_it::traffic::entry;
use jaco_it::{Cluster, Random, list, now, pause};
use jaco_lab::{Host, until_every};
use serde_json::Value;

use super::alerts::Inbox;
use super::shop::{self, AFTER, Cost, Customer, GROUP, POLL_INTERVAL, TIMEOUT};

pub(super) const NODES: [usize; 3] = [0, 1, 2];

/// The promise: `after` and half a minute without writes, and two seconds of lost commits.
pub(super) const OUTAGE_MAX: Duration = Duration::from_secs(AFTER.as_secs() + 30);
pub(super) const LOST_TIME_MAX: Duration = Duration::from_secs(2);

/// The loss and the return each come at a random moment within this time.
const SPREAD: Duration = Duration::from_secs(10);

/// The roles of the host that is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Victim {
    DatabaseEntryAndLeader,
    /// It has neither the entry nor the leader.
    Database,
    StandbyAndEntry,
    /// It has neither the database nor the standby.
    OnlyEntry,
}

/// The figures of a round that has passed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outcome {
    pub(super) victim: Victim,
    pub(super) cost: Cost,
}

pub(super) struct Round<'a> {
    pub(super) c: &'a mut Cluster,
    pub(super) client: &'a Host,
    pub(super) inbox: &'a Inbox,
    pub(super) random: Random,
    pub(super) number: usize,
}

impl Victim {
    pub(super) fn has_database(self) -> bool {
        matches!(self, Victim::DatabaseEntryAndLeader | Victim::Database)
    }

    fn roles(self) -> &'static str {
        match self {
            Victim::DatabaseEntryAndLeader => "database, entry and leader",
            Victim::Database => "database",
            Victim::StandbyAndEntry => "standby and entry",
            Victim::OnlyEntry => "entry",
        }
    }
}

impl Round<'_> {
    pub(super) fn run(&mut self, victim: Victim) -> Result<Outcome> {
        let (lost, customer) = self.prepare(victim).context("before the loss")?;
        let name = self.c.node(lost).name().to_owned();
        let lost_at = self.c.node_mut(lost).daemon().pull_plug()?;
        customer.await_writes(lost_at).with_context(|| self.status((lost + 1) % NODES.len()))?;
        // The host stays off for longer than any lease, and than `after`.
        pause(AFTER.saturating_sub(lost_at.elapsed()?));
        self.pause_at_random();

        let returned_at = now();
        self.c.node_mut(lost).daemon().plug_in()?;
        self.c.healthy(&NODES)?;
        shop::await_standby(self.c.lab(), &self.c.node(lost).api())?;
        let whole_after = returned_at.elapsed()?.as_secs_f64();
        customer.await_writes(now())?;
        let wait = customer.longest_wait(returned_at).as_secs_f64();
        let cost = customer.cost(self.c.lab(), lost_at)?;
        drop(customer);
        println!(
            "round {}, {name} with the {}: {cost}; whole {whole_after:.1} s after its return, \
             longest wait {wait:.1} s",
            self.number,
            victim.roles()
        );
        ensure!(victim.has_database() || cost.lost == 0, "commits are lost without their host");
        self.clean_up(victim, lost).with_context(|| self.status(lost))?;
        Ok(Outcome { victim, cost })
    }

    /// Gives a host the roles, and returns at a random moment of the load.
    fn prepare(&mut self, victim: Victim) -> Result<(usize, Customer)> {
        // A busy machine can cause an election meanwhile.
        for _ in 0..3 {
            let leader = self.c.healthy(&NODES)?;
            let lost = self.place_database(victim, leader)?;
            let holder = if victim == Victim::Database { leader } else { lost };
            let address = entry::address(self.c.lab());
            entry::move_to(self.c, address, holder)?;
            let customer = Customer::arrive(self.client, address)?;
            self.pause_at_random();
            let has_leader = self.c.agreed_leader(&NODES) == Some(leader);
            if has_leader && entry::holders(self.c.lab(), address)? == [holder] {
                return Ok((lost, customer));
            }
        }
        bail!("the leader or the entry keeps moving")
    }

    /// Returns the host to lose. No command moves the leader, so the database goes to it or away.
    fn place_database(&self, victim: Victim, leader: usize) -> Result<usize> {
        let lab = self.c.lab();
        let node = self.c.node(leader);
        let standby = shop::await_standby(lab, &node.api())?;
        let (primary, _) = shop::database(lab)?;
        let wanted = match victim {
            Victim::StandbyAndEntry => return Ok(standby),
            Victim::OnlyEntry => {
                let mut others =
                    NODES.into_iter().filter(|node| ![primary, standby].contains(node));
                return others.next().context("no third node");
            }
            Victim::DatabaseEntryAndLeader => leader,
            Victim::Database if primary == leader => standby,
            Victim::Database => primary,
        };
        if wanted != primary {
            node.ok(&["--yes", "move", GROUP, "--to", self.c.node(wanted).name()])?;
            self.copies("retired")?.iter().try_for_each(|copy| self.remove(copy))?;
            shop::await_standby(lab, &node.api())?;
        }
        Ok(wanted)
    }

    /// Checks that only the diverged copy and its alert are left, and removes them.
    fn clean_up(&self, victim: Victim, lost: usize) -> Result<()> {
        let name = self.c.node(lost).name();
        self.await_roles(victim.has_database())?;
        if victim.has_database() {
            self.inbox.await_open(&["data_diverged"])?;
            for copy in self.copies("diverged")? {
                ensure!(copy["host"] == name, "{copy:#}");
                self.remove(&copy)?;
            }
            self.await_roles(false)?;
        }
        self.inbox.await_open(&[])?;
        if self.number == 1 {
            self.inbox.tells_of_lost_database(name)?;
        }
        Ok(())
    }

    fn await_roles(&self, has_diverged: bool) -> Result<()> {
        let expected = ["diverged", "primary", "standby"];
        let expected = if has_diverged { &expected[..] } else { &expected[1..] };
        until_every(&format!("the copies {expected:?}"), TIMEOUT, POLL_INTERVAL, || {
            let copies = self.c.node(0).api().get("/v1/volumes")?;
            let mut roles = Vec::from_iter(list(&copies)?.iter().map(|copy| copy["role"].as_str()));
            roles.sort();
            Ok(roles.into_iter().eq(expected.iter().copied().map(Some)).then_some(()))
        })
    }

    fn copies(&self, role: &str) -> Result<Vec<Value>> {
        let mut copies = list(&self.c.node(0).ok(&["volume", "ls"])?)?.clone();
        copies.retain(|copy| copy["role"] == role);
        Ok(copies)
    }

    fn remove(&self, copy: &Value) -> Result<()> {
        let name = copy["name"].as_str().context("no name")?;
        let host = copy["host"].as_str().context("no host")?;
        let number = copy["copy"].to_string();
        let remove = ["--yes", "volume", "rm", name, "--copy", &number, "--node", host];
        self.c.node(0).ok(&remove).map(drop)
    }

    fn pause_at_random(&mut self) {
        pause(SPREAD.mul_f64(self.random.below(1000) as f64 / 1000.0));
    }

    /// Returns the cluster as a node shows it, for an error.
    fn status(&self, node: usize) -> String {
        let show = |args: &[&str]| self.c.node(node).jaco(args).map(|run| run.stdout);
        let commands: [&[&str]; 3] = [&["cluster", "status"], &["status"], &["volume", "ls"]];
        commands.into_iter().filter_map(|args| show(args).ok()).collect()
    }
}
