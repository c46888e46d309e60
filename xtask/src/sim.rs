//! `cargo xtask sim`: runs the deterministic cluster simulator.
//!
//! The simulator is a separate program, built with optimisations and debug assertions.

use std::process::ExitCode;

use anyhow::{Context, Result};
use argh::FromArgs;

use crate::workspace::{cargo, exit_code};

/// Simulate clusters with faults in one process, and check all invariants after every event.
#[derive(Debug, FromArgs)]
#[argh(
    subcommand,
    name = "sim",
    example = "cargo xtask sim --moves --seeds 100",
    example = "cargo xtask sim --seed 7 --trace",
    note = "Installs missing system packages with apt, which needs root."
)]
pub(crate) struct Sim {
    /// number of seeds (default 1000)
    #[argh(option, default = "1000")]
    seeds: u64,
    /// the first seed (default 1)
    #[argh(option, default = "1")]
    first: u64,
    /// run only this seed
    #[argh(option)]
    seed: Option<u64>,
    /// inject a bug, such as lease-reads, to check that it is detected
    #[argh(option)]
    bug: Option<String>,
    /// run the scenario of a lost majority and its rescue
    #[argh(switch)]
    rescue: bool,
    /// run the scenario of schedules and a job, with clock jumps and daylight saving
    #[argh(switch)]
    schedules: bool,
    /// run the scenario of backups and restores of volumes
    #[argh(switch)]
    backups: bool,
    /// run the scenario of a host that cannot write, start containers or forward packets
    #[argh(switch)]
    unfit: bool,
    /// run the scenario of drains, stops and deletions beside runs and backups
    #[argh(switch)]
    work: bool,
    /// run the scenario of services that move between nodes while they write to their volumes
    #[argh(switch)]
    moves: bool,
    /// run the scenario of standbys, whose primaries are lost and replaced
    #[argh(switch)]
    standby: bool,
    /// run the scenario of the entry, whose address and names follow the nodes
    #[argh(switch)]
    entry: bool,
    /// run the scenario of rekeys, which follow the removal of hosts
    #[argh(switch)]
    rekey: bool,
    /// run the scenario of a site whose hosts lose addresses, and whose paths break
    #[argh(switch)]
    networks: bool,
    /// run the scenario of a project whose database and files fail over as one group
    #[argh(switch)]
    sites: bool,
    /// run the scenario of a PostgreSQL whose commits wait for its standby
    #[argh(switch)]
    sync: bool,
    /// run the scenario of a host that is lost while the other daemons keep stalling
    #[argh(switch)]
    stalls: bool,
    /// run the scenario of deploys that `rollback --restore-data` takes back
    #[argh(switch)]
    undos: bool,
    /// print every event
    #[argh(switch)]
    trace: bool,
    /// run each seed twice and require equal traces
    #[argh(switch)]
    twice: bool,
    /// continue after a failure
    #[argh(switch)]
    keep_going: bool,
}

impl Sim {
    pub(crate) fn run(self) -> Result<ExitCode> {
        let args = self.args();
        let mut command = cargo(args.iter().map(String::as_str))?;
        Ok(exit_code(command.status().context("cannot start the simulator")?))
    }

    fn args(&self) -> Vec<String> {
        let build = ["run", "--profile", "sim", "--package", "jaco-sim", "--"];
        let mut args: Vec<String> = build.map(str::to_owned).into();
        let numbers = [("--seeds", Some(self.seeds)), ("--first", Some(self.first))];
        for (name, value) in numbers.into_iter().chain([("--seed", self.seed)]) {
            args.extend(value.into_iter().flat_map(|value| [name.to_owned(), value.to_string()]));
        }
        args.extend(self.bug.iter().flat_map(|bug| ["--bug".to_owned(), bug.clone()]));
        let switches = [
            ("--rescue", self.rescue),
            ("--schedules", self.schedules),
            ("--backups", self.backups),
            ("--unfit", self.unfit),
            ("--work", self.work),
            ("--moves", self.moves),
            ("--standby", self.standby),
            ("--entry", self.entry),
            ("--rekey", self.rekey),
            ("--networks", self.networks),
            ("--sites", self.sites),
            ("--sync", self.sync),
            ("--stalls", self.stalls),
            ("--undos", self.undos),
            ("--trace", self.trace),
            ("--twice", self.twice),
            ("--keep-going", self.keep_going),
        ];
        args.extend(switches.iter().filter(|(_, on)| *on).map(|(name, _)| (*name).to_owned()));
        args
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_reach_the_simulator() {
        let sim = |args: &[&str]| Sim::from_args(&["sim"], args).unwrap().args();
        let plain = sim(&["--seeds", "5", "--seed", "7", "--trace"]);
        assert!(plain.ends_with(&["--seed".into(), "7".into(), "--trace".into()]), "{plain:?}");
        assert!(
            sim(&["--bug", "lease-reads"]).windows(2).any(|pair| pair == ["--bug", "lease-reads"])
        );
    }
}
