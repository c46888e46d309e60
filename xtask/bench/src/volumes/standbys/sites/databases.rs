//! A project whose only data is a database: PostgreSQL during an apply, and a large MariaDB.

use std::time::Duration;

use anyhow::Result;
use jaco_it::Cluster;
use jaco_it::data::sites::{Loss, Project, container_of};
use jaco_lab::ledger::{Commit, Database, Ledger, Writer};
use serde_json::{Value, json};

use super::{Figures, manual_keys, project_of};
use crate::measure::{now, sleep};
use crate::volumes::ledgers::{Hosts, pauses_of};
use crate::volumes::standbys::Scale;
use crate::{Goal, Reporter};

pub(in crate::volumes) const APPLY_METHOD: &str = "A project with a top-level `standby` has a \
    PostgreSQL of 10 MB, to which a client on another host commits 100 times a second. An apply \
    changes the service `web`, which has no data. After 4 to 8 s the database's host loses its link \
    and its power, and `jaco promote` follows. The lost time is the age of the oldest lost commit at \
    the cut. `pg_amcheck` runs each time.";

pub(in crate::volumes) const MARIADB_METHOD: &str = "A project with a top-level `standby` has a \
    MariaDB with one table of 5 GB, and the default buffer pool and redo log. It has `max_pause: 1m` \
    and `every: 1m`, because the defaults may allow no pause. A client on another host changes a \
    random row 100 times a second. For five minutes, the age of the standby is read each second, \
    and the pauses are taken from Docker's events. The age is what a loss at that moment would cost \
    at most. Then the host loses its link and its power once, and `jaco promote` and `CHECK TABLE` \
    follow. The lost time is the age of the oldest lost commit at the cut. Local backups are off.";

/// The shortest time before a cut. It is twice the goal, so WAL that stands still misses that.
const DELAY: Duration = Duration::from_secs(4);

pub(super) fn lose_during_apply(c: &mut Cluster, cuts: u32, reporter: &mut Reporter) -> Result<()> {
    deploy(c, Database::Postgres, 10, &manual_keys())?;
    let mut lost_times = Vec::new();
    for cut in 1..=cuts {
        let project = version(c, Database::Postgres, cut)?;
        project.await_standbys(c)?;
        let writer = start_writer(c)?;
        project.try_apply(c, &manual_keys(), &["--detach"])?.exits(0)?;
        let loss = project.cut_power(c, DELAY)?;
        lost_times.push(promote_and_audit(c, &loss, writer)?);
        loss.bring_back(c)?;
    }
    let mut figures = Figures { subject: "PostgreSQL during an apply", reporter };
    figures.count("power cuts", lost_times.len(), Goal::None)?;
    figures.times("lost time", &lost_times, Goal::None, Goal::AtMost(2.0))
}

pub(super) fn lose_large_mariadb(
    c: &mut Cluster,
    scale: Scale,
    reporter: &mut Reporter,
) -> Result<()> {
    // The pauses of a local backup would count as the standby's.
    let keys = json!({ "standby": { "failover": "manual", "every": "1m" }, "backup": false });
    let project = deploy(c, Database::MariaDb, scale.mariadb_megabytes, &keys)?;
    project.await_standbys(c)?;
    let writer = start_writer(c)?;
    let began = now();
    let mut ages = Vec::new();
    while began.elapsed()? < scale.updates {
        sleep(Duration::from_secs(1));
        ages.push(project.standby_time(c)?.elapsed()?);
    }
    eprintln!("{}", c.node(0).jaco(&["status"])?.stdout);
    let (node, _) = container_of(c, "db")?;
    let pauses = pauses_of(c.node(node).host(), "db", began)?;

    let mut figures = Figures { subject: "large MariaDB", reporter };
    figures.count("pauses", pauses.len(), Goal::None)?;
    if !pauses.is_empty() {
        figures.times("pause", &pauses, Goal::None, Goal::None)?;
    }
    let gap = Commit::longest_gap(&writer.commits());
    figures.record("longest time between commits", gap.as_secs_f64(), "s", Goal::None)?;
    figures.times("age of the standby", &ages, Goal::None, Goal::None)?;
    let loss = project.cut_power(c, DELAY)?;
    let lost_time = promote_and_audit(c, &loss, writer)?;
    figures.record("lost time", lost_time.as_secs_f64(), "s", Goal::None)
}

/// Deploys and fills a database, and then asks for the standby.
fn deploy(c: &Cluster, database: Database, megabytes: u64, keys: &Value) -> Result<Project> {
    database.import(c.lab())?;
    let project = version(c, database, 0)?;
    project.apply_plain(c)?;
    ledger(c, "db")?.fill(megabytes)?;
    project.apply(c, keys)?;
    Ok(project)
}

/// Returns the project with this version of `web`. The client's host never has the database.
fn version(c: &Cluster, database: Database, number: u32) -> Result<Project> {
    let hosts = Hosts::of(c.lab())?;
    let client = database.client(hosts.client.name());
    let mut web = client.clone();
    web["environment"] = json!({ "VERSION": number.to_string() });
    let mut server = hosts.server(database, "db");
    if !database.is_postgres() {
        server["x-jaco"] = json!({ "max_pause": "1m" });
    }
    let services = json!({ "db": server, "client": client, "web": web });
    Ok(Project { has_wal: database.is_postgres(), ..project_of(&services, &["db"])? })
}

fn start_writer(c: &Cluster) -> Result<Writer> {
    let writer = ledger(c, "client")?.write_to("db")?;
    writer.await_more()?;
    Ok(writer)
}

/// Returns the lost time. Fails if the database is damaged, or lacks any but the last commits.
fn promote_and_audit(c: &Cluster, loss: &Loss, writer: Writer) -> Result<Duration> {
    let commits = writer.commits();
    drop(writer);
    loss.promote(c)?;
    let lost = ledger(c, "db")?.audit()?.check_until(&commits, loss.promised)?;
    let lost_time = loss.lost_time(lost);
    eprintln!("lost {lost_time:.2?} ({} commits)", lost.len());
    Ok(lost_time)
}

fn ledger(c: &Cluster, service: &str) -> Result<Ledger> {
    let (node, container) = container_of(c, service)?;
    Ok(Ledger::in_container(c.node(node).host(), &container))
}
