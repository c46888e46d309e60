//! A PostgreSQL under load is restarted, promoted, moved and restored. Then `jaco run --at` reads random
//! seconds of each of its histories.
//!
//! `TIMES` sets their number. The server's own record of its commits, `track_commit_timestamp`, says
//! which rows a second must have.

use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::data::bank::{Bank, GROUP, Storage};
use jaco_it::data::standbys;
use jaco_it::{Cluster, Node, Random, with_cluster};
use jaco_lab::ledger::{Chore, Database, FILES};
use jaco_lab::until_every;
use jaco_model::WallMs;
use serde_json::{Value, json};

const FIRST: usize = 0;
const SECOND: usize = 1;
/// It has the client and the target.
const THIRD: usize = 2;

const TIMES: usize = 10;

/// The least length of a history, in seconds. It takes two backups.
const LENGTH_MIN: u64 = 40;

const HISTORY_TIMEOUT: Duration = Duration::from_mins(10);

/// Each listing starts an agent.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// The rows from before the setting have no time.
const COMMITS: &str = "SELECT n, coalesce(\
    (extract(epoch FROM pg_xact_commit_timestamp(xmin)) * 1000000)::bigint, 0) FROM entries";

const READ_AND_CHECK: &str = "echo 'SELECT count(*), sum(n), \
    (SELECT sum(balance) FROM accounts) FROM entries;' | /ledger session 127.0.0.1 && /ledger check";

/// A range of `jaco volume backups`, and the rows that the server had at its end.
struct History {
    /// The event that has begun it.
    cause: &'static str,
    seconds: RangeInclusive<u64>,
    /// The number of each entry, and the microsecond of its commit.
    commits: Vec<(u64, u64)>,
}

#[test]
fn random_seconds_have_exactly_their_commits_on_13() -> Result<()> {
    check_random_seconds("seconds-13", Database::Postgres13)
}

#[test]
fn random_seconds_have_exactly_their_commits_on_18() -> Result<()> {
    check_random_seconds("seconds-18", Database::Postgres18)
}

fn check_random_seconds(name: &str, database: Database) -> Result<()> {
    let n_times = std::env::var("TIMES").map_or(Ok(TIMES), |text| text.parse()).context("TIMES")?;
    with_cluster(name, 3, 3, |c| {
        let histories = play(c, database)?;
        let mut random = Random::new(n_times as u64);
        for history in histories.iter().cycle().take(n_times) {
            let (first, last) = history.seconds.clone().into_inner();
            let second = first + random.below(last - first + 1);
            history.check(c.node(THIRD), second).with_context(|| history.cause)?;
        }
        Ok(())
    })
}

fn play(c: &mut Cluster, database: Database) -> Result<Vec<History>> {
    c.node(THIRD).add_target("offsite", c.node(THIRD))?;
    let mut bank = Bank::open(c, database, Storage::Volume, 2)?;
    bank.ledger(c.node(FIRST), "db")?.query("ALTER SYSTEM SET track_commit_timestamp = on")?;
    let db = &mut bank.compose["services"]["db"];
    db["environment"] = json!({ "PGDATA": FILES });
    db["deploy"]["placement"] = c.node(THIRD).placement_elsewhere();
    db["x-jaco"] = json!({ "standby": "manual", "backup": { "to": "offsite", "every": "1m" } });
    bank.apply(c)?;
    let mut histories = Vec::new();
    record(c.node(FIRST), &bank, "the first start", &mut histories)?;

    c.node(THIRD).ok(&["restart", "--in-place", GROUP])?;
    bank.writer().await_more()?;
    bank.ledger(c.node(FIRST), "db")?.perform(Chore::VacuumFull)?;
    record(c.node(FIRST), &bank, "a restart", &mut histories)?;

    standbys::await_refresh(c.node(THIRD), &bank)?;
    c.lose(FIRST)?;
    c.await_down(FIRST, THIRD)?;
    c.node(THIRD).ok(&["--yes", "promote", GROUP])?;
    c.bring_back(FIRST)?;
    record(c.node(SECOND), &bank, "a promotion", &mut histories)?;

    c.node(THIRD).ok(&["--yes", "move", GROUP, "--to", c.node(FIRST).name()])?;
    record(c.node(FIRST), &bank, "a move", &mut histories)?;

    let earlier = WallMs((histories[1].seconds.start() + LENGTH_MIN / 2) * 1_000).to_string();
    c.node(THIRD).ok(&["--yes", "volume", "restore", GROUP, "--at", &earlier])?;
    record(c.node(FIRST), &bank, "a restore", &mut histories)?;
    Ok(histories)
}

/// Waits until the server on `home` has a new history that is long enough, and adds that.
fn record(home: &Node, bank: &Bank, cause: &'static str, known: &mut Vec<History>) -> Result<()> {
    let known_until = known.last().map_or(0, |history| *history.seconds.end());
    let mut listing = Value::Null;
    let seconds = until_every(cause, HISTORY_TIMEOUT, POLL_INTERVAL, || {
        listing = home.ok(&["volume", "backups", GROUP])?;
        let ranges = listing["ranges"].as_array().into_iter().flatten();
        Ok(ranges.filter_map(seconds_of).find(|seconds| {
            *seconds.start() > known_until && seconds.start() + LENGTH_MIN <= *seconds.end()
        }))
    })
    .with_context(|| format!("{listing:#}"))?;
    let rows = bank.ledger(home, "db")?.query(COMMITS)?;
    let parse = |row: &str| {
        let (number, micros) = row.split_once('|')?;
        Some((number.parse().ok()?, micros.parse().ok()?))
    };
    let commits = rows.lines().map(parse).collect::<Option<_>>().context("a row is invalid")?;
    let history = History { cause, seconds, commits };
    let [at_start, at_end] = [history.seconds.start(), history.seconds.end()];
    ensure!(history.rows_at(*at_start) != history.rows_at(*at_end), "no commits after {cause}");
    known.push(history);
    Ok(())
}

fn seconds_of(range: &Value) -> Option<RangeInclusive<u64>> {
    range["any_second_of"].as_str()?;
    let second = |key: &str| Some(WallMs::parse_rfc3339(range[key].as_str()?)?.0 / 1_000);
    Some(second("from")?..=second("to")?)
}

impl History {
    /// Returns the output of [`READ_AND_CHECK`]. Each entry has added 1 to a balance.
    fn rows_at(&self, second: u64) -> String {
        let committed = self.commits.iter().filter(|(_, micros)| *micros <= second * 1_000_000);
        let numbers = Vec::from_iter(committed.map(|(number, _)| u128::from(*number)));
        format!("{0}|{1}|{0}", numbers.len(), numbers.iter().sum::<u128>())
    }

    fn check(&self, node: &Node, second: u64) -> Result<()> {
        let time = WallMs(second * 1_000).to_string();
        let run = ["run", "-T", "--at", &time, GROUP, "sh", "-c", READ_AND_CHECK];
        let found = node.jaco(&run)?.exits(0)?.stdout;
        let expected = self.rows_at(second);
        ensure!(found.trim() == expected, "{time} has {found}, and not {expected}");
        Ok(())
    }
}
