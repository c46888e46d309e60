//! Each standby is cut off at random moments, and a clone of it is settled, started and checked.
//!
//! A cut freezes the standby's agent while its files are copied. So the clone is what the death of
//! either node would leave at that moment. The variable `CUTS` sets their number.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, anyhow, ensure};
use jaco_it::data::bank::copy_entries;
use jaco_it::data::{agent, moves};
use jaco_it::{Cluster, Node, Random, Run, list, with_disks};
use jaco_lab::ledger::Chore;
use jaco_lab::{ContainerProcess, until, until_every, until_true};
use serde_json::Value;

use crate::branches::{self, Branch, EVERY, Event, OBSERVER, POLL_INTERVAL, TIMEOUT};

const CUTS: usize = 30;

/// The events before the cuts, in turn. Each fifth one ends the WAL, because the source waits longer
/// and longer after logs that end within a minute.
const EVENTS: [Event; 15] = [
    Event::Chore(Chore::BulkLoad),
    Event::Chore(Chore::CreateDatabase),
    Event::Chore(Chore::Tablespace),
    Event::Chore(Chore::BulkLoad),
    Event::Chore(Chore::BulkLoad),
    Event::Chore(Chore::VacuumFull),
    Event::Chore(Chore::CreateDatabase),
    Event::Restart,
    Event::Chore(Chore::BulkLoad),
    Event::Chore(Chore::BulkLoad),
    Event::Chore(Chore::CreateDatabase),
    Event::Chore(Chore::VacuumFull),
    Event::Chore(Chore::Crash),
    Event::Chore(Chore::BulkLoad),
    Event::Chore(Chore::CreateDatabase),
];

/// The files of a point that is arriving, and of one that is being applied.
const JOURNALS: [&str; 2] = ["journal.open", "journal.complete"];

/// A journal lasts for a few milliseconds.
const JOURNAL_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// After one cut in this many the agent is killed, so that the standby itself must recover.
const CUTS_PER_KILL: u64 = 10;

/// The standby of one branch.
struct Standby<'a> {
    branch: &'a Branch,
    node: &'a Node,
    /// The name of its volume in the engine.
    volume: String,
    work: PathBuf,
}

/// The findings of one cut.
struct Cut {
    /// The time of the clone.
    time: SystemTime,
    age: Duration,
    has_journal: bool,
    is_covered_by_wal: bool,
    /// The rows that the clone has, of those that were acknowledged.
    rows: usize,
}

#[test]
fn clones_from_random_cuts_are_sound_and_complete() -> Result<()> {
    let count = std::env::var("CUTS").map_or(Ok(CUTS), |count| count.parse()).context("CUTS")?;
    with_disks("standby-cuts", 3, 3, |c| {
        let branches = branches::open(c, "manual")?;
        let has_failed = AtomicBool::new(false);
        let cuts = branches::for_each(&branches, |branch| {
            cut_repeatedly(c, branch, count, &has_failed).inspect_err(|error| {
                println!("{}: {error:#}", branch.name);
                has_failed.store(true, Ordering::Relaxed);
            })
        })?;
        for (branch, cuts) in branches.iter().zip(&cuts) {
            let in_points = cuts.iter().filter(|cut| cut.has_journal).count();
            let covered_by_wal = cuts.iter().filter(|cut| cut.is_covered_by_wal).count();
            let oldest = cuts.iter().map(|cut| cut.age).max().unwrap_or_default();
            let name = branch.name;
            println!(
                "{name}: {count} cuts, {in_points} in a point, {covered_by_wal} with WAL, at most {oldest:.1?} old"
            );
            ensure!(
                !branch.database.is_postgres() || covered_by_wal * 2 >= count,
                "{name} lacks its WAL"
            );
        }
        ensure!(cuts.iter().flatten().any(|cut| cut.has_journal), "no cut has met a point");
        Ok(())
    })
}

fn cut_repeatedly(
    c: &Cluster,
    branch: &Branch,
    count: usize,
    has_failed: &AtomicBool,
) -> Result<Vec<Cut>> {
    let standby = Standby::find(branch, c.node(1))?;
    let mut random = branches::random(branch.name)?;
    let mut cuts: Vec<Cut> = Vec::new();
    for (number, event) in (1..=count).zip(EVENTS.into_iter().cycle()) {
        if has_failed.load(Ordering::Relaxed) {
            break;
        }
        if let Some(last) = cuts.last() {
            standby.await_time_after(last.time).with_context(|| format!("before cut {number}"))?;
        }
        let event = branch.is_eventful().then_some(event);
        let cut = thread::scope(|scope| {
            let performing =
                event.map(|event| scope.spawn(move || branch.perform(event, c.node(0))));
            standby.await_moment(event, &mut random);
            let cut = standby.cut(c, &mut random)?;
            if let Some(performing) = performing {
                performing.join().map_err(|_| anyhow!("the event panicked"))??;
            }
            anyhow::Ok(cut)
        });
        let cut = cut.with_context(|| format!("cut {number}, after {event:?}"))?;
        let Cut { age, has_journal, is_covered_by_wal, rows, .. } = cut;
        println!(
            "{} {number}: {rows} rows, {age:.1?} old, journal {has_journal}, WAL {is_covered_by_wal}, {event:?}",
            branch.name
        );
        cuts.push(cut);
    }
    Ok(cuts)
}

impl<'a> Standby<'a> {
    fn find(branch: &'a Branch, node: &'a Node) -> Result<Standby<'a>> {
        let copies = node.ok(&["volume", "ls"])?;
        let name = format!("jaco_bank_{}", branch.name);
        let copy =
            list(&copies)?.iter().find(|copy| copy["name"] == name && copy["role"] == "standby");
        let copy = copy.with_context(|| format!("no standby of {name} in {copies:#}"))?;
        let volume = copy["location"].as_str().unwrap_or(&name).to_owned();
        let work = until("the standby's agent", TIMEOUT, || work_volume(node, &volume))?;
        Ok(Standby { branch, node, work: node.host().volume_files(&work), volume })
    }

    /// A standby that stood still would pass all other checks, and each cut would repeat the last.
    fn await_time_after(&self, time: SystemTime) -> Result<()> {
        let mut standbys = Value::Null;
        until_every("a refresh", TIMEOUT, POLL_INTERVAL, || {
            standbys = branches::all_standbys(self.node)?;
            Ok((self.branch.shown_time(&standbys)? > time).then_some(()))
        })
        .with_context(|| format!("{standbys:#}"))
    }

    /// Waits for a random time. Few such times are in a point, so some cuts wait for one instead.
    fn await_moment(&self, event: Option<Event>, random: &mut Random) {
        let journal = self.work.join(JOURNALS[random.below(2) as usize]);
        let is_point_wanted = if self.branch.database.is_postgres() {
            matches!(event, Some(Event::Restart | Event::Chore(Chore::Tablespace | Chore::Crash)))
        } else {
            random.below(3) == 0
        };
        if !is_point_wanted {
            return branches::pause_up_to(EVERY, random);
        }
        let has_journal = || Ok(journal.try_exists()?.then_some(()));
        // The moment after a missed journal is as good as any other.
        let _ = until_every("a journal", EVERY * 2, JOURNAL_POLL_INTERVAL, has_journal);
    }

    fn cut(&self, c: &Cluster, random: &mut Random) -> Result<Cut> {
        let Branch { name, database, writers } = self.branch;
        let host = c.node(OBSERVER).host();
        let run = |words: &[&str], paths: &[&Path]| {
            Run::of(host.command(words[0]).args(&words[1..]).args(paths))?.exits(0).map(drop)
        };
        // In memory, the syncs of the agent and of the database cost nothing.
        let clone = Path::new("/dev/shm").join(name);
        run(&["mkdir"], &[&clone])?;
        let (agent, cut_at) = self.freeze()?;
        let has_journal = JOURNALS.iter().any(|journal| self.work.join(journal).is_file());
        let standbys = branches::all_standbys(self.node);
        // A host does not see the disks of the others, so the machine copies.
        let target = PathBuf::from(format!("/proc/{}/root{}", host.engine_pid()?, clone.display()));
        let copied =
            copy_entries(&self.node.host().volume_files(&self.volume), &target.join("data"))
                .and_then(|()| copy_entries(&self.work, &target.join("work")));
        let has_rested = agent.is_paused();
        if random.below(CUTS_PER_KILL) == 0 {
            agent.kill();
        } else {
            agent.resume();
        }
        copied?;
        ensure!(has_rested, "the agent was replaced while the standby was cloned");

        let whole = agent::settle(host, name, &clone)?;
        let shown = self.branch.shown_time(&standbys?)?;
        ensure!(whole.time >= shown, "the clone is {whole:?}, but `status` has shown {shown:?}");
        let age = cut_at.duration_since(whole.time).context("the clone is newer than the cut")?;
        let entries = database.audit_copy(host, &clone.join("data"))?;
        let mut rows = 0;
        for writer in writers {
            let commits = writer.commits();
            rows += commits.len() - entries.check_until(&commits, whole.time)?.len();
        }
        run(&["rm", "-r"], &[&clone])?;
        Ok(Cut {
            time: whole.time,
            age,
            has_journal,
            is_covered_by_wal: whole.is_covered_by_wal,
            rows,
        })
    }

    /// Stops the agent that writes the standby, and returns it with the time at which it stood.
    fn freeze(&self) -> Result<(ContainerProcess, SystemTime)> {
        let mount = format!("/volumes/{}/", self.volume);
        let agent = until("the standby's agent", TIMEOUT, || {
            let mut agents = moves::agents(self.node.host());
            agents.retain(|agent| moves::runs_passes(agent) && agent.mounts(&mount));
            Ok(agents.pop())
        })?;
        agent.pause();
        until_true("the agent to stop", TIMEOUT, || Ok(agent.is_paused()))?;
        Ok((agent, jaco_it::now()))
    }
}

/// Returns the work volume of the agent that has mounted this volume.
fn work_volume(node: &Node, volume: &str) -> Result<Option<String>> {
    for container in node.engine().containers()? {
        let mounts = list(&container["Mounts"])?;
        let names = Vec::from_iter(mounts.iter().filter_map(|mount| mount["Name"].as_str()));
        let work = names.iter().find(|name| name.starts_with("jaco-work-"));
        if let Some(work) = work
            && names.contains(&volume)
        {
            return Ok(Some((*work).to_owned()));
        }
    }
    Ok(None)
}
