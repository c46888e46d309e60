//! `cargo xtask bench raft`: failover and resource usage of a cluster.
//!
//! The peer for the loss of a host is Docker Swarm, on the same hosts.

mod alarms;
pub(crate) mod host_loss;
mod http;
pub(crate) mod idle;
pub(crate) mod jaco;
mod overload;
pub(crate) mod swarm;

use std::path::PathBuf;
use std::process::ExitCode;
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use argh::FromArgs;
use jaco_it::IMAGE;
use jaco_lab::{Lab, LabOptions, ensure_tools, probe_binary};

use super::{DistBuild, PartSpec, Reporter};

/// Measure a cluster: failover against Docker Swarm, idle usage and overload.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "raft")]
pub(crate) struct Raft {
    /// also write the figures to this file
    #[argh(option)]
    json: Option<PathBuf>,
    /// measure only this part: hosts, overload or rest; may be given several times
    #[argh(option)]
    part: Vec<Part>,
    /// number of host failures (default 100)
    #[argh(option, default = "100")]
    losses: u32,
    /// number of failures for Swarm, which recovers slowly (default 20)
    #[argh(option, default = "20")]
    peer_losses: u32,
    /// seconds of the idle measurement (default 60)
    #[argh(option, default = "60")]
    rest: u64,
    /// minutes of full CPU load (default 30)
    #[argh(option, default = "30.0")]
    overload: f64,
    /// threads that generate the CPU load; 0 leaves it to other programs (default 16)
    #[argh(option, default = "16")]
    spinners: usize,
    /// a jaco binary to measure instead of a fresh release
    #[argh(option)]
    pub(crate) jaco: Option<PathBuf>,
    /// measure and print only the peers
    #[argh(switch)]
    peers_only: bool,
}

/// A part that can be measured alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Part {
    Hosts,
    Overload,
    Rest,
}

/// All parts, the quick ones first.
const PARTS: [PartSpec<Part>; 3] = [
    ("rest", Part::Rest, idle::METHOD),
    ("hosts", Part::Hosts, host_loss::METHOD),
    ("overload", Part::Overload, overload::METHOD),
];

impl FromStr for Part {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        crate::parse_part(&PARTS, text)
    }
}

const HOSTS: u8 = 3;

/// The lab and the options of a run.
struct Bench {
    lab: Lab,
    /// `None` when only peers are measured.
    jaco: Option<PathBuf>,
    rest: Duration,
    overload: Duration,
    spinners: usize,
    losses: u32,
    peer_losses: u32,
}

impl Raft {
    pub(crate) fn run(self, recorded: Option<DistBuild>) -> Result<ExitCode> {
        ensure_tools()?;
        ensure!(self.rest > 0, "--rest must be positive");
        ensure!(
            self.losses > 0 && self.peer_losses > 0,
            "--losses and --peer-losses must be positive"
        );
        ensure!(
            !(recorded.is_some() && self.peers_only),
            "--write cannot be combined with --peers-only"
        );
        let reporter = Reporter::new("raft", self.json, recorded)?;
        let jaco = if self.peers_only { None } else { Some(crate::given_or_release(self.jaco)?) };
        let probe = probe_binary()?;
        let bench = Bench {
            lab: Lab::up(LabOptions::new("bench-raft", HOSTS))?,
            jaco,
            rest: Duration::from_secs(self.rest),
            overload: Duration::try_from_secs_f64(60.0 * self.overload).context("--overload")?,
            spinners: self.spinners,
            losses: self.losses,
            peer_losses: self.peer_losses,
        };
        bench.lab.import_probe_everywhere(&probe, IMAGE)?;
        let measured =
            reporter.measure(&PARTS, &self.part, |part, reporter| bench.measure(part, reporter));
        bench.lab.down()?;
        measured.map(|()| ExitCode::SUCCESS)
    }
}

impl Bench {
    fn measure(&self, part: Part, reporter: &mut Reporter) -> Result<()> {
        match part {
            Part::Hosts => host_loss::measure(self, reporter),
            Part::Overload => overload::measure(self, reporter),
            Part::Rest => idle::measure(self, reporter),
        }
    }

    /// The first hosts of the lab.
    fn hosts(&self, count: usize) -> Result<&[jaco_lab::Host]> {
        self.lab.hosts().get(..count).context("the lab is too small")
    }
}
