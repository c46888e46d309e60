//! `cargo xtask bench ingress`: the ingress compared with Debian's nginx, HAProxy and Caddy.
//!
//! The measured proxy is pinned to the first CPU; the clients and the upstream share the second.

mod instructions;
pub(crate) mod load;
mod node;
mod proxies;
mod requests;
mod testbed;

use std::path::PathBuf;
use std::process::ExitCode;
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Result, ensure};
use argh::FromArgs;

use self::node::on_node;
use super::{DistBuild, PartSpec, Reporter};

/// Compare the ingress with nginx, HAProxy and Caddy. Needs an idle machine.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "ingress")]
pub(crate) struct Ingress {
    /// also write the figures to this file
    #[argh(option)]
    json: Option<PathBuf>,
    /// measure only this part: requests or instructions
    #[argh(option)]
    part: Vec<Part>,
    /// rounds per comparison (default 5)
    #[argh(option, default = "5")]
    rounds: usize,
    /// seconds of each load (default 1); the part requests fails if an HTTP/2 connection reaches
    /// the daemon's limit of 10,000 requests
    #[argh(option, default = "1")]
    seconds: u64,
    /// run three short rounds, for a rough estimate
    #[argh(switch)]
    quick: bool,
    /// a jaco binary to measure instead of a fresh release
    #[argh(option)]
    pub(crate) jaco: Option<PathBuf>,
}

/// A part that can be measured alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Part {
    Requests,
    Instructions,
}

const PARTS: [PartSpec<Part>; 2] = [
    ("requests", Part::Requests, requests::METHOD),
    ("instructions", Part::Instructions, instructions::METHOD),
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
}

impl Ingress {
    pub(crate) fn run(self, recorded: Option<DistBuild>) -> Result<ExitCode> {
        let mut options =
            RunOptions { rounds: self.rounds, length: Duration::from_secs(self.seconds) };
        if self.quick {
            options = RunOptions { rounds: 3, length: Duration::from_secs(1) };
        }
        ensure!(options.rounds > 0, "--rounds must be positive");
        ensure!(!options.length.is_zero(), "--seconds must be positive");
        let (reporter, jaco) = (Reporter::new("ingress", self.json, recorded)?, self.jaco);
        reporter.measure(&PARTS, &self.part, |part, reporter| match part {
            Part::Requests => {
                on_node(jaco.clone(), |testbed| requests::measure(testbed, options, reporter))
            }
            Part::Instructions => {
                on_node(jaco.clone(), |testbed| instructions::measure(testbed, reporter))
            }
        })?;
        Ok(ExitCode::SUCCESS)
    }
}
