//! `cargo xtask bench raft`: commit performance, failover and resource usage of a cluster.
//!
//! The peers run on the same hosts and disk: etcd for commits, and Docker Swarm for joins and the
//! loss of a leader or host.

mod commits;
mod disk;
mod etcd;
mod failover;
mod grpc;
pub(crate) mod host_loss;
mod http;
pub(crate) mod jaco;
mod load;
pub(crate) mod members;
mod overload;
pub(crate) mod recovery;
mod resource_usage;
pub(crate) mod swarm;

use std::path::PathBuf;
use std::process::ExitCode;
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use argh::FromArgs;
use jaco_lab::site::PROBE_IMAGE;
use jaco_lab::{Lab, LabOptions, ensure_tools, probe_binary};

use super::{PartSpec, Reporter};

/// Measure a cluster: commits against etcd, joins and failover against Docker Swarm.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "raft")]
pub(crate) struct Raft {
    /// also write the figures to this file
    #[argh(option)]
    json: Option<PathBuf>,
    /// measure only this part: commits, hosts, join, loss, overload, pair, rest or
    /// snapshot; may be given several times
    #[argh(option)]
    part: Vec<Part>,
    /// seconds of each load (default 5)
    #[argh(option, default = "5")]
    seconds: u64,
    /// measure commits only with this many voters: 1, 3 or 5; may be given several times
    #[argh(option)]
    voters: Vec<usize>,
    /// number of leader and host failures (default 100)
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
    jaco: Option<PathBuf>,
    /// measure and print only the peers
    #[argh(switch)]
    peers_only: bool,
}

/// A part that can be measured alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Part {
    Commits,
    Hosts,
    Join,
    Loss,
    Overload,
    Pair,
    Rest,
    Snapshot,
}

/// All parts, the quick ones first.
const PARTS: [PartSpec<Part>; 8] = [
    ("join", Part::Join, members::JOIN_METHOD),
    ("commits", Part::Commits, commits::METHOD),
    ("rest", Part::Rest, resource_usage::IDLE_METHOD),
    ("snapshot", Part::Snapshot, resource_usage::SNAPSHOT_METHOD),
    ("loss", Part::Loss, members::LOSS_METHOD),
    ("pair", Part::Pair, host_loss::PAIR_METHOD),
    ("hosts", Part::Hosts, host_loss::METHOD),
    ("overload", Part::Overload, overload::METHOD),
];

impl FromStr for Part {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        crate::parse_part(&PARTS, text)
    }
}

const HOSTS: u8 = 5;

/// The lab and the options of a run.
struct Bench {
    lab: Lab,
    /// `None` when only peers are measured.
    jaco: Option<PathBuf>,
    length: Duration,
    rest: Duration,
    overload: Duration,
    spinners: usize,
    losses: u32,
    peer_losses: u32,
    /// Cluster sizes for the commit measurement.
    voters: Vec<usize>,
}

impl Raft {
    pub(crate) fn run(self, write: bool) -> Result<ExitCode> {
        ensure_tools()?;
        ensure!(self.seconds > 0 && self.rest > 0, "--seconds and --rest must be positive");
        ensure!(
            self.losses > 0 && self.peer_losses > 0,
            "--losses and --peer-losses must be positive"
        );
        ensure!(!(write && self.peers_only), "--write cannot be combined with --peers-only");
        if let Some(odd) = self.voters.iter().find(|size| !commits::VOTERS.contains(size)) {
            bail!("--voters must be 1, 3 or 5, not {odd}");
        }
        let reporter = Reporter::new("raft", self.json, write)?;
        let jaco = if self.peers_only { None } else { Some(crate::given_or_release(self.jaco)?) };
        let probe = probe_binary()?;
        let bench = Bench {
            lab: Lab::up(LabOptions::new("bench-raft", HOSTS))?,
            jaco,
            length: Duration::from_secs(self.seconds),
            rest: Duration::from_secs(self.rest),
            overload: Duration::try_from_secs_f64(60.0 * self.overload).context("--overload")?,
            spinners: self.spinners,
            losses: self.losses,
            peer_losses: self.peer_losses,
            voters: if self.voters.is_empty() { commits::VOTERS.to_vec() } else { self.voters },
        };
        bench.lab.import_probe_everywhere(&probe, PROBE_IMAGE)?;
        let measured =
            reporter.measure(&PARTS, &self.part, |part, reporter| bench.measure(part, reporter));
        bench.lab.down()?;
        measured.map(|()| ExitCode::SUCCESS)
    }
}

impl Bench {
    fn measure(&self, part: Part, reporter: &mut Reporter) -> Result<()> {
        match part {
            Part::Commits => commits::measure(self, reporter),
            Part::Hosts => host_loss::measure(self, reporter),
            Part::Join => members::joins(self, reporter),
            Part::Loss => members::losses(self, reporter),
            Part::Overload => overload::measure(self, reporter),
            Part::Pair => host_loss::measure_pair(self, reporter),
            Part::Rest => resource_usage::measure_idle(self, reporter),
            Part::Snapshot => resource_usage::snapshot(self, reporter),
        }
    }

    /// The first hosts of the lab.
    fn hosts(&self, count: usize) -> Result<&[jaco_lab::Host]> {
        self.lab.hosts().get(..count).context("the lab is too small")
    }
}
