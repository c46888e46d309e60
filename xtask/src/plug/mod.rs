//! `cargo xtask test --plug`: a host of three loses its power, and the site comes back by itself.
//!
//! The rounds mostly wait, so three labs run at once. Each takes its rounds in turn on one cluster,
//! which shows that a loss leaves the cluster fit for the next.

mod alerts;
mod round;
pub(crate) mod shop;

use std::path::Path;
use std::sync::mpsc::{self, Sender};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use jaco_it::traffic::entry;
use jaco_it::{Cluster, Random, unix_ms, with_lab};
use jaco_lab::ledger::Database;
use jaco_lab::{EngineRelease, LabOptions, ensure_tools, probe_binary};
use serde_json::json;
use xtask_report::{DistBuild, Figure, Goal, Section, missed_goals};

use self::alerts::Inbox;
use self::round::{LOST_TIME_MAX, NODES, OUTAGE_MAX, Outcome, Round, Victim};
use crate::workspace::example;

const LABS: usize = 3;

/// The host that each round loses. The first lab takes the first round, the fourth, and so on.
const ROUNDS: [Victim; 12] = [
    Victim::DatabaseEntryAndLeader,
    Victim::Database,
    Victim::StandbyAndEntry,
    Victim::Database,
    Victim::OnlyEntry,
    Victim::DatabaseEntryAndLeader,
    Victim::StandbyAndEntry,
    Victim::DatabaseEntryAndLeader,
    Victim::Database,
    Victim::DatabaseEntryAndLeader,
    Victim::Database,
    Victim::OnlyEntry,
];

const METHOD: &str = "Three hosts run the example `plug`: three replicas of an application with a \
    pool of connections and no timeouts, and a PostgreSQL of 10 MB with `failover: auto` and \
    `after: 1m`. A fourth host on their link posts up to 50 rows a second through `entry.address`. \
    At a random moment a host loses its link and its power, twelve times. Eight times it has the \
    database, and four of these times also the entry and the leader. The other four times it has \
    the entry, twice with the standby. The site takes writes again from the first of 200 that \
    succeed in a row. The lost time is the age of the oldest lost commit at the loss. Three such \
    clusters run at once.";

/// Runs all rounds, or the first `ROUNDS=N`. `write` records the figures of a whole run.
///
/// Unlike a benchmark, this fails if a goal is missed.
pub(crate) fn test(jaco: &Path, engine: EngineRelease, write: bool) -> Result<()> {
    let count = usize::try_from(variable("ROUNDS", ROUNDS.len() as u64)?)?;
    ensure!((1..=ROUNDS.len()).contains(&count), "ROUNDS must be 1 to {}", ROUNDS.len());
    ensure!(!write || count == ROUNDS.len(), "--write needs all rounds");
    let recorded = write.then(|| DistBuild::of(jaco)).transpose().context("JACO_TEST_BIN")?;
    let seed = variable("SEED", unix_ms())?;
    ensure_tools()?;
    probe_binary()?;
    println!("==> {count} rounds with SEED={seed}");
    let (sender, outcomes) = mpsc::channel();
    let results: Vec<Result<()>> = thread::scope(|scope| {
        let sender = &sender;
        let spawn = |first| {
            scope.spawn(move || run_lab(jaco, engine, (first..count).step_by(LABS), seed, sender))
        };
        let labs = Vec::from_iter((0..LABS.min(count)).map(spawn));
        labs.into_iter().map(|lab| lab.join().map_err(|_| anyhow!("a lab panicked"))?).collect()
    });
    let figures = figures(&Vec::from_iter(outcomes.try_iter()));
    println!("{}", missed_goals(&figures));
    results.into_iter().collect::<Result<()>>()?;
    ensure!(figures.iter().all(|figure| figure.is_met() == Some(true)), "a goal is missed");
    if let Some(build) = &recorded {
        let mut section = Section::new("plug", std::env::args().skip(1), METHOD);
        figures.iter().for_each(|figure| section.add(figure));
        section.write(build)?;
    }
    println!("The site came back by itself in all {count} rounds.");
    Ok(())
}

fn variable(name: &str, default: u64) -> Result<u64> {
    std::env::var(name).map_or(Ok(default), |text| text.parse()).context(name.to_owned())
}

/// Sends each outcome at once, so that it counts even if a later round fails.
fn run_lab(
    jaco: &Path,
    engine: EngineRelease,
    indices: impl Iterator<Item = usize>,
    seed: u64,
    outcomes: &Sender<Outcome>,
) -> Result<()> {
    let options = LabOptions::new("plug", 3).with_engines(&[engine; 3]).with_disks();
    with_lab(jaco, options, 0, |c| {
        let client = c.lab().add_outsider()?;
        let inbox = Inbox::open(c.lab())?;
        c.configure(|_| json!({ "notify": { "hook": inbox.channel() } }))?;
        deploy(c)?;
        for index in indices {
            let number = index + 1;
            let random = Random::new(seed.wrapping_add(index as u64));
            let mut round = Round { c, client: &client, inbox: &inbox, random, number };
            let outcome = round.run(ROUNDS[index]);
            // The other labs go on for minutes.
            outcomes.send(outcome.inspect_err(|error| println!("round {number}: {error:#}"))?)?;
        }
        Ok(())
    })
}

fn deploy(c: &mut Cluster) -> Result<()> {
    c.form("plug", NODES.len())?;
    Database::Postgres.import(c.lab())?;
    c.node(0).ok(&["apply", &example(shop::EXAMPLE)?])?;
    shop::database(c.lab())?.1.fill(shop::MEGABYTES)?;
    let setting = format!("entry.address={}", entry::address(c.lab()));
    c.node(0).ok(&["cluster", "set", &setting]).map(drop)
}

fn figures(outcomes: &[Outcome]) -> Vec<Figure> {
    let (with_database, without): (Vec<&Outcome>, Vec<&Outcome>) =
        outcomes.iter().partition(|outcome| outcome.victim.has_database());
    let outage: fn(&Outcome) -> Duration = |outcome| outcome.cost.outage;
    let lost_time: fn(&Outcome) -> Duration = |outcome| outcome.cost.lost_time;
    let mut figures = Vec::new();
    for (name, outcomes, time, goal) in [
        ("database lost, until writes", &with_database, outage, OUTAGE_MAX),
        ("database lost, lost time", &with_database, lost_time, LOST_TIME_MAX),
        ("another host lost, until writes", &without, outage, OUTAGE_MAX),
    ] {
        let mut times = Vec::from_iter(outcomes.iter().map(|outcome| time(outcome)));
        if times.is_empty() {
            continue;
        }
        times.sort();
        for (which, index) in [("median", times.len() / 2), ("longest", times.len() - 1)] {
            let goal = Goal::AtMost(goal.as_secs_f64());
            let seconds = times[index].as_secs_f64();
            figures.push(Figure::new(format!("{name}, {which}"), seconds, "s", goal));
        }
    }
    figures
}
