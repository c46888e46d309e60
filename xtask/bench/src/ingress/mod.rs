//! `cargo xtask bench ingress`: the ingress compared with Debian's nginx, HAProxy and Caddy.
//!
//! The measured proxy is pinned to the first CPU; the clients and the upstream share the second.
//! The parts `requests`, `instructions` and `ports` measure a daemon on a lab host. The others need
//! control of the routing table, so they run JACO's proxy in a child process, in a private network
//! namespace.

mod idle;
mod instructions;
pub(crate) mod load;
mod node;
mod ports;
mod proxies;
mod proxy_process;
mod reload;
mod requests;
mod table_rebuild;
mod tables;
mod testbed;

use std::path::PathBuf;
use std::process::ExitCode;
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Result, ensure};
use argh::FromArgs;

pub(crate) use proxy_process::ProxyProcess;

use self::node::on_node;
use self::testbed::Testbed;
use super::{PartSpec, Reporter, exec_release_build};

/// Compare the ingress with nginx, HAProxy and Caddy. Needs an idle machine.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "ingress")]
pub(crate) struct Ingress {
    /// also write the figures to this file
    #[argh(option)]
    json: Option<PathBuf>,
    /// measure only this part: requests, instructions, routes, idle, ports, reload or changes; may
    /// be given several times
    #[argh(option)]
    part: Vec<Part>,
    /// rounds per comparison (default 5)
    #[argh(option, default = "5")]
    rounds: usize,
    /// seconds of each load (default 1); the part requests fails if an HTTP/2 connection reaches
    /// the daemon's limit of 10,000 requests
    #[argh(option, default = "1")]
    seconds: u64,
    /// number of route changes, one per second (default 30)
    #[argh(option, default = "30")]
    changes: u64,
    /// run three short rounds and few changes, for a rough estimate
    #[argh(switch)]
    quick: bool,
    /// a jaco binary to measure in the parts requests, instructions and ports, instead of a fresh
    /// release
    #[argh(option)]
    jaco: Option<PathBuf>,
}

/// A part that can be measured alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Part {
    Requests,
    Instructions,
    Routes,
    Idle,
    Ports,
    Reload,
    Changes,
}

const PARTS: [PartSpec<Part>; 7] = [
    ("requests", Part::Requests, requests::METHOD),
    ("instructions", Part::Instructions, instructions::METHOD),
    ("routes", Part::Routes, requests::ROUTES_METHOD),
    ("idle", Part::Idle, idle::METHOD),
    ("ports", Part::Ports, ports::METHOD),
    ("reload", Part::Reload, reload::METHOD),
    ("changes", Part::Changes, reload::CHANGES_METHOD),
];

impl FromStr for Part {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        crate::parse_part(&PARTS, text)
    }
}

#[derive(Debug, Clone, Copy)]
struct RunOptions {
    rounds: usize,
    length: Duration,
    /// Number of route changes, one per second.
    changes: u64,
}

impl Ingress {
    pub(crate) fn run(self, write: bool) -> Result<ExitCode> {
        let is_linked =
            |part: &Part| !matches!(part, Part::Requests | Part::Instructions | Part::Ports);
        if cfg!(debug_assertions) && (self.part.is_empty() || self.part.iter().any(is_linked)) {
            return exec_release_build();
        }
        let mut options = RunOptions {
            rounds: self.rounds,
            length: Duration::from_secs(self.seconds),
            changes: self.changes,
        };
        if self.quick {
            options = RunOptions { rounds: 3, length: Duration::from_secs(1), changes: 8 };
        }
        ensure!(
            options.rounds > 0 && options.changes > 0,
            "--rounds and --changes must be positive"
        );
        ensure!(!options.length.is_zero(), "--seconds must be positive");
        let (reporter, jaco) = (Reporter::new("ingress", self.json, write)?, self.jaco);
        reporter.measure(&PARTS, &self.part, |part, reporter| match part {
            Part::Requests => {
                on_node(jaco.clone(), |testbed| requests::measure(testbed, options, reporter))
            }
            Part::Instructions => {
                on_node(jaco.clone(), |testbed| instructions::measure(testbed, reporter))
            }
            Part::Routes => requests::measure_routes(&Testbed::linked()?, options, reporter),
            Part::Idle => idle::measure(&Testbed::linked()?, reporter),
            Part::Ports => {
                on_node(jaco.clone(), |testbed| ports::measure(testbed, options, reporter))
            }
            Part::Reload => table_rebuild::measure(options, reporter)
                .and_then(|()| reload::measure(&Testbed::linked()?, options, reporter)),
            Part::Changes => reload::measure_changes(&Testbed::linked()?, options, reporter),
        })?;
        Ok(ExitCode::SUCCESS)
    }
}
