//! `cargo xtask sweep`: searches for faults with seeds and inputs that no run has tried.
//!
//! The tests repeat the same seeds, so that a change is judged by what it changes. Most faults that
//! the simulator has found were in other seeds.

use std::process::ExitCode;
use std::time::SystemTime;

use anyhow::{Result, ensure};
use argh::FromArgs;

use crate::fuzz::Fuzz;
use crate::sim::Sim;

/// The seeds that belong to one day. The scenarios are a billion seeds apart.
const SEEDS_OF_A_DAY: u64 = 10_000;

/// The flags of `cargo xtask sim` that select a scenario.
const SCENARIOS: [&[&str]; 15] = [
    &[],
    &["--rescue"],
    &["--schedules"],
    &["--backups"],
    &["--unfit"],
    &["--work"],
    &["--moves"],
    &["--standby"],
    &["--entry"],
    &["--rekey"],
    &["--networks"],
    &["--sites"],
    &["--sync"],
    &["--stalls"],
    &["--undos"],
];

/// Simulate today's seeds in every scenario, then fuzz every parser.
#[derive(Debug, FromArgs)]
#[argh(
    subcommand,
    name = "sweep",
    note = "Keep a seed that fails in tests/sim/regressions.txt, with a script that",
    note = "pins its fault."
)]
pub(crate) struct Sweep {
    /// seeds for each scenario (default 2000)
    #[argh(option, default = "2000")]
    seeds: u64,
    /// the first seed (default: one that follows from the date)
    #[argh(option)]
    first: Option<u64>,
    /// seconds for each fuzz target (default 300)
    #[argh(option, default = "300")]
    seconds: u32,
}

impl Sweep {
    /// Runs all parts, also after one has failed.
    pub(crate) fn run(self) -> Result<ExitCode> {
        let today = SystemTime::UNIX_EPOCH.elapsed()?.as_secs() / (24 * 60 * 60);
        let first = self.first.unwrap_or(today * SEEDS_OF_A_DAY).to_string();
        let seeds = self.seeds.to_string();
        let mut failed = Vec::new();
        for scenario in SCENARIOS {
            let args = [scenario, &["--first", &first, "--seeds", &seeds, "--keep-going"]].concat();
            if !passes("sim", &args, Sim::run) {
                failed.push(format!("sim {}", args.join(" ")));
            }
        }
        if !passes("fuzz", &["--seconds", &self.seconds.to_string()], Fuzz::run) {
            failed.push("fuzz".to_owned());
        }
        ensure!(failed.is_empty(), "these have failed: {}", failed.join("; "));
        Ok(ExitCode::SUCCESS)
    }
}

/// Runs another task, and prints the command that repeats it.
fn passes<T: FromArgs>(name: &str, args: &[&str], run: fn(T) -> Result<ExitCode>) -> bool {
    println!("==> cargo xtask {name} {}", args.join(" "));
    let task = T::from_args(&[name], args).map_err(|exit| anyhow::anyhow!(exit.output));
    match task.and_then(run) {
        Ok(code) => code == ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            false
        }
    }
}
