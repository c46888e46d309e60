//! The simulator's command line, invoked by `cargo xtask sim`.

#![forbid(unsafe_code)]

use argh::FromArgs;
use jaco_sim::{
    BACKUP_SEEDS, Bug, Detail, ENTRY_SEEDS, MOVE_SEEDS, Milestone, NETWORK_SEEDS, Outcome,
    REKEY_SEEDS, RESCUE_SEEDS, SCHEDULE_SEEDS, SITE_SEEDS, STALL_SEEDS, STANDBY_SEEDS, SYNC_SEEDS,
    Sweep, UNDO_SEEDS, UNFIT_SEEDS, WORK_SEEDS, replay, run, sweep,
};
use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::Mutex;
use std::time::Duration;

/// Run clusters under virtual time with faults, and check all invariants.
#[derive(Debug, FromArgs)]
struct Args {
    /// number of seeds (default 1000)
    #[argh(option, default = "1000")]
    seeds: u64,
    /// the first seed (default 1)
    #[argh(option, default = "1")]
    first: u64,
    /// run only this seed
    #[argh(option)]
    seed: Option<u64>,
    /// name of a bug to inject
    #[argh(option)]
    bug: Option<String>,
    /// run the scenario of a lost majority, which has the seeds from 1000000000 on
    #[argh(switch)]
    rescue: bool,
    /// run the scenario of schedules and a job, which has the seeds from 2000000000 on
    #[argh(switch)]
    schedules: bool,
    /// run the scenario of backups and restores, which has the seeds from 3000000000 on
    #[argh(switch)]
    backups: bool,
    /// run the scenario of an unfit host, which has the seeds from 5000000000 on
    #[argh(switch)]
    unfit: bool,
    /// run the scenario of drains, stops and deletions beside work, from seed 6000000000 on
    #[argh(switch)]
    work: bool,
    /// run the scenario of moves with data, which has the seeds from 7000000000 on
    #[argh(switch)]
    moves: bool,
    /// run the scenario of standbys, which has the seeds from 8000000000 on
    #[argh(switch)]
    standby: bool,
    /// run the scenario of the entry, which has the seeds from 9000000000 on
    #[argh(switch)]
    entry: bool,
    /// run the scenario of rekeys, which has the seeds from 11000000000 on
    #[argh(switch)]
    rekey: bool,
    /// run the scenario of lost addresses and broken paths, from seed 12000000000 on
    #[argh(switch)]
    networks: bool,
    /// run the scenario of a project whose data is one group, from seed 13000000000 on
    #[argh(switch)]
    sites: bool,
    /// run the scenario of a PostgreSQL with `standby: sync`, from seed 14000000000 on
    #[argh(switch)]
    sync: bool,
    /// run the scenario of a lost host and recurring stalls, from seed 15000000000 on
    #[argh(switch)]
    stalls: bool,
    /// run the scenario of deploys and `rollback --restore-data`, from seed 16000000000 on
    #[argh(switch)]
    undos: bool,
    /// print every event
    #[argh(switch)]
    trace: bool,
    /// run each seed twice and compare
    #[argh(switch)]
    twice: bool,
    /// continue after a failure
    #[argh(switch)]
    keep_going: bool,
}

fn main() -> ExitCode {
    let args: Args = argh::from_env();
    let bug = match args.bug.as_deref().map(|name| (name, Bug::from_name(name))) {
        Some((name, None)) => {
            let known: Vec<&str> = Bug::all().map(Bug::name).collect();
            eprintln!("error: unknown bug {name}; choose from: {}", known.join(", "));
            return ExitCode::FAILURE;
        }
        Some((_, bug)) => bug,
        None => None,
    };
    match args.seed {
        Some(seed) => one(seed, bug, args.trace),
        None => many(&args, bug),
    }
}

fn one(seed: u64, bug: Option<Bug>, trace: bool) -> ExitCode {
    let outcome = run(seed, bug, if trace { Detail::All } else { Detail::Tail });
    match &outcome.failure {
        Some(failure) => {
            if !trace {
                println!("{}", failure.lines.join("\n"));
            }
            println!("seed {seed}: {}", failure.what);
            ExitCode::FAILURE
        }
        None => {
            println!(
                "seed {seed}: passed after {} ms, {} events, {} entries, {} operations, hash {:x}",
                outcome.length_ms,
                outcome.events,
                outcome.entries,
                outcome.operations,
                outcome.hash
            );
            ExitCode::SUCCESS
        }
    }
}

/// Sums over all seeds so far.
#[derive(Debug, Default)]
struct Sums {
    seeds: u64,
    events: u64,
    entries: u64,
    operations: u64,
    virtual_ms: u64,
    stranded: u64,
    listed: u64,
    milestones: BTreeMap<Milestone, u64>,
    down_after_ms: Vec<u64>,
    shown: Duration,
}

impl Sums {
    fn add(&mut self, outcome: &Outcome) {
        self.seeds += 1;
        self.events += outcome.events;
        self.entries += outcome.entries;
        self.operations += outcome.operations;
        self.virtual_ms += outcome.length_ms;
        self.stranded += outcome.stranded;
        self.listed += outcome.listed;
        self.down_after_ms.extend(outcome.down_after_ms);
        for (milestone, count) in &outcome.milestones {
            *self.milestones.entry(*milestone).or_default() += count;
        }
    }
}

fn many(args: &Args, bug: Option<Bug>) -> ExitCode {
    let watch = Stopwatch::start();
    let sums = Mutex::new(Sums::default());
    let each = |outcome: &Outcome| {
        let Ok(mut sums) = sums.lock() else { return };
        sums.add(outcome);
        if let Some(failure) = &outcome.failure {
            println!("seed {}: {}", outcome.seed, failure.what);
        }
        if watch.elapsed() >= sums.shown + Duration::from_secs(5) {
            sums.shown = watch.elapsed();
            println!("{} seeds, {:.1} a second", sums.seeds, rate(&sums, watch.elapsed()));
        }
    };
    let scenario = match args {
        Args { schedules: true, .. } => SCHEDULE_SEEDS,
        Args { backups: true, .. } => BACKUP_SEEDS.start,
        Args { unfit: true, .. } => UNFIT_SEEDS.start,
        Args { work: true, .. } => WORK_SEEDS.start,
        Args { moves: true, .. } => MOVE_SEEDS.start,
        Args { standby: true, .. } => STANDBY_SEEDS.start,
        Args { entry: true, .. } => ENTRY_SEEDS.start,
        Args { rekey: true, .. } => REKEY_SEEDS.start,
        Args { networks: true, .. } => NETWORK_SEEDS.start,
        Args { sites: true, .. } => SITE_SEEDS.start,
        Args { sync: true, .. } => SYNC_SEEDS.start,
        Args { stalls: true, .. } => STALL_SEEDS.start,
        Args { undos: true, .. } => UNDO_SEEDS.start,
        Args { rescue: true, .. } => RESCUE_SEEDS,
        _ => 0,
    };
    let of = Sweep {
        first: args.first + scenario,
        seeds: args.seeds,
        bug,
        twice: args.twice,
        keep_going: args.keep_going,
    };
    let failures = sweep(of, each);
    if let Some(first) = failures.first() {
        println!("\n{}", replay(first.seed, bug));
    }
    let Ok(mut sums) = sums.lock() else { return ExitCode::FAILURE };
    sums.down_after_ms.sort_unstable();
    if let Some(longest) = sums.down_after_ms.last() {
        let median = sums.down_after_ms[sums.down_after_ms.len() / 2];
        println!("lost hosts were down after {median} ms in the median, and {longest} ms at most");
    }
    if !sums.milestones.is_empty() {
        println!("{:?}", sums.milestones);
    }
    println!(
        "{} seeds, {} failed; {} events, {} entries, {} operations in {} virtual hours; {} members stranded, {} commands listed; {:.0} s, {:.1} seeds a second",
        sums.seeds,
        failures.len(),
        sums.events,
        sums.entries,
        sums.operations,
        sums.virtual_ms / 3_600_000,
        sums.stranded,
        sums.listed,
        watch.elapsed().as_secs_f64(),
        rate(&sums, watch.elapsed())
    );
    if failures.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn rate(sums: &Sums, elapsed: Duration) -> f64 {
    sums.seeds as f64 / elapsed.as_secs_f64().max(0.001)
}

/// Measures real time for progress output.
struct Stopwatch(std::time::Instant);

impl Stopwatch {
    #[expect(clippy::disallowed_methods, reason = "how fast the simulator is, not what it does")]
    fn start() -> Stopwatch {
        Stopwatch(std::time::Instant::now())
    }

    fn elapsed(&self) -> Duration {
        self.0.elapsed()
    }
}
