//! The deployment `bank` with one service for each database, their standbys, and their clients.
//!
//! The databases begin on the first node, and their standbys on the second. The clients run on the
//! third, which is never lost.

use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, anyhow};
use jaco_it::data::{bank, moves};
use jaco_it::{Cluster, Node, Random, list, pause};
use jaco_lab::ledger::{Chore, Database, Writer};
use jaco_lab::until_every;
use jaco_model::WallMs;
use serde_json::{Value, json};

/// The node of the clients.
pub(crate) const OBSERVER: usize = 2;

/// Timeout for all standbys to be filled, or to be promoted.
pub(crate) const TIMEOUT: Duration = Duration::from_mins(5);

pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The time between two pauses of a database.
pub(crate) const EVERY: Duration = Duration::from_secs(10);

const MEGABYTES: u64 = 50;

const CLIENTS: usize = 2;

/// The time between two commits of one client.
const COMMIT_INTERVAL: Duration = Duration::from_millis(100);

/// The name of each service and its volume.
const DATABASES: [(&str, Database); 7] = [
    ("postgres", Database::Postgres),
    ("postgres13", Database::Postgres13),
    ("postgres18", Database::Postgres18),
    ("postgres19", Database::Postgres19),
    ("mariadb", Database::MariaDb),
    ("sqlite", Database::Sqlite),
    ("redis", Database::Redis),
];

/// One database and its clients.
pub(crate) struct Branch {
    pub(crate) name: &'static str,
    pub(crate) database: Database,
    pub(crate) writers: Vec<Writer>,
}

/// An event in the life of PostgreSQL 13 and 18.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    Chore(Chore),
    Restart,
}

/// Deploys and fills the databases, starts their clients, and waits for their standbys.
pub(crate) fn open(c: &Cluster, failover: &str) -> Result<Vec<Branch>> {
    let observer = c.node(OBSERVER);
    let mut branches = chosen()?;
    let mut compose = json!({});
    for &Branch { name, database, .. } in &branches {
        database.import(c.lab())?;
        compose["volumes"][name] = json!({});
        compose["services"][name] = database.server(name);
        // A small log makes MariaDB's checkpoints frequent, so that some points fall into one.
        compose["services"][name]["environment"] = json!({ "REDO_LOG_SIZE": "8M" });
        compose["services"][format!("{name}-client")] = database.client(observer.name());
        compose = moves::pinned(compose, name, c.node(0));
    }
    let stack = observer.deploy("bank", compose.clone())?;
    for_each(&branches, |branch| bank::ledger(c.node(0), "bank", branch.name)?.fill(MEGABYTES))?;
    for branch in &branches {
        let service = &mut compose["services"][branch.name];
        service["deploy"]["placement"] = observer.placement_elsewhere();
        let every = format!("{}s", EVERY.as_secs());
        service["x-jaco"] = json!({ "standby": { "failover": failover, "every": every } });
        if failover == "auto" {
            service["x-jaco"]["standby"]["after"] = json!("1m");
        }
    }
    observer.redeploy(&stack, compose)?;
    println!("the databases are filled");
    for _ in 0..CLIENTS {
        // The numbers of a client begin at its start, so no two start together.
        for branch in &mut branches {
            let client = bank::ledger(observer, "bank", &format!("{}-client", branch.name))?;
            branch.writers.push(client.write_every(COMMIT_INTERVAL, branch.name)?);
        }
        for_each(&branches, Branch::await_commits)?;
    }
    await_standbys(c, &branches, 1)?;
    println!("the standbys are filled");
    Ok(branches)
}

/// Returns the branches that the variable `DATABASES` names, or else all, without their clients.
fn chosen() -> Result<Vec<Branch>> {
    let all = DATABASES.map(|(name, _)| name).join(",");
    let wanted = std::env::var("DATABASES").unwrap_or_else(|_| all.clone());
    let mut branches = Vec::new();
    for word in wanted.split(',') {
        let found = DATABASES.into_iter().find(|(name, _)| *name == word);
        let (name, database) = found.with_context(|| format!("{word} is not one of {all}"))?;
        branches.push(Branch { name, database, writers: Vec::new() });
    }
    Ok(branches)
}

/// Waits until each standby is on this node, could take over, and has WAL if it can have one.
pub(crate) fn await_standbys(c: &Cluster, branches: &[Branch], node: usize) -> Result<()> {
    let mut standbys = Value::Null;
    until_every("the standbys", TIMEOUT, POLL_INTERVAL, || {
        standbys = all_standbys(c.node(OBSERVER))?;
        let is_ready = |branch: &Branch| {
            branch.row_in(&standbys).is_ok_and(|standby| {
                standby["state"] == "current"
                    && standby["node"] == c.node(node).name()
                    && standby["data_as_of"].is_string()
                    && standby["auto_off"].is_null()
                    && (standby["follows_log"] == true) == branch.database.is_postgres()
            })
        };
        Ok(branches.iter().all(is_ready).then_some(()))
    })
    .with_context(|| format!("{standbys:#}"))
}

/// Returns the standbys as `jaco status` shows them.
pub(crate) fn all_standbys(node: &Node) -> Result<Value> {
    Ok(node.api().get("/v1/status")?["deployments"][0]["standbys"].take())
}

/// Runs `work` for all branches at once.
pub(crate) fn for_each<T: Send>(
    branches: &[Branch],
    work: impl Fn(&Branch) -> Result<T> + Sync,
) -> Result<Vec<T>> {
    thread::scope(|scope| {
        let mut threads = Vec::new();
        for branch in branches {
            let work = &work;
            threads.push(scope.spawn(move || work(branch).context(branch.name)));
        }
        threads.into_iter().map(|thread| thread.join().map_err(|_| anyhow!("a panic"))?).collect()
    })
}

/// Returns the random numbers of one part of a test.
pub(crate) fn random(part: &str) -> Result<Random> {
    let seed = std::env::var("SEED").map_or(Ok(1), |seed| seed.parse()).context("SEED")?;
    let mix = |seed: u64, byte| seed.wrapping_mul(31).wrapping_add(u64::from(byte));
    Ok(Random::new(part.bytes().fold(seed, mix)))
}

/// Sleeps for a random part of `longest`.
pub(crate) fn pause_up_to(longest: Duration, random: &mut Random) {
    pause(longest.mul_f64(random.below(1000) as f64 / 1000.0));
}

impl Branch {
    /// Returns true if the test performs an [`Event`] now and then.
    pub(crate) fn is_eventful(&self) -> bool {
        matches!(self.database, Database::Postgres13 | Database::Postgres18 | Database::Postgres19)
    }

    /// `primary` is the node on which the database runs.
    pub(crate) fn perform(&self, event: Event, primary: &Node) -> Result<()> {
        let performed = match event {
            Event::Chore(chore) => {
                let ledger = bank::ledger(primary, "bank", self.name)?;
                ledger.query("SELECT 1").and_then(|_| ledger.perform(chore))
            }
            Event::Restart => primary.ok(&["restart", "--in-place", &self.group()]).map(drop),
        };
        performed.with_context(|| format!("{event:?}"))
    }

    pub(crate) fn await_commits(&self) -> Result<()> {
        self.writers.iter().try_for_each(|writer| writer.await_more().map(drop))
    }

    /// Returns the time that [`all_standbys`] shows for this standby, which is rounded down.
    pub(crate) fn shown_time(&self, standbys: &Value) -> Result<SystemTime> {
        let standby = self.row_in(standbys)?;
        let time = standby["data_as_of"].as_str().and_then(WallMs::parse_rfc3339);
        let time = time.with_context(|| format!("no time in {standby}"))?;
        Ok(UNIX_EPOCH + Duration::from_millis(time.0))
    }

    fn row_in<'a>(&self, standbys: &'a Value) -> Result<&'a Value> {
        let standby = list(standbys)?.iter().find(|standby| standby["group"] == self.group());
        standby.with_context(|| format!("no standby in {standbys}"))
    }

    fn group(&self) -> String {
        format!("bank/{}", self.name)
    }
}
