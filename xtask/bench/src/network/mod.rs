//! `cargo xtask bench network`: the firewall, the DNS responder and the mesh.
//!
//! Everything runs in private network namespaces, so the machine's own network is untouched. Needs
//! root, two CPUs and an idle machine.

mod dns;
mod firewall;
mod flows;
mod mesh;
mod policy;

use std::path::PathBuf;
use std::process::ExitCode;
use std::str::FromStr;

use anyhow::{Result, ensure};
use argh::FromArgs;
use jaco_lab::ensure_tools;

pub(crate) use dns::ResponderProcess;

use super::measure::median;
use super::{PartSpec, Reporter, exec_release_build};

/// Measure the firewall, DNS (against unbound and dnsmasq) and the mesh (against wireguard-go).
/// Needs an idle machine.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "network")]
pub(crate) struct Network {
    /// also write the figures to this file
    #[argh(option)]
    json: Option<PathBuf>,
    /// measure only this part: filter, dns or mesh; may be given several times
    #[argh(option)]
    part: Vec<Part>,
    /// rounds per comparison (default 7)
    #[argh(option, default = "7")]
    rounds: u32,
    /// a jaco binary whose tunnel is measured instead of a fresh release
    #[argh(option)]
    jaco: Option<PathBuf>,
}

/// A part that can be measured alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Part {
    Filter,
    Dns,
    Mesh,
}

const PARTS: [PartSpec<Part>; 3] = [
    ("filter", Part::Filter, firewall::METHOD),
    ("dns", Part::Dns, dns::METHOD),
    ("mesh", Part::Mesh, mesh::METHOD),
];

impl FromStr for Part {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        crate::parse_part(&PARTS, text)
    }
}

impl Network {
    pub(crate) fn run(self, write: bool) -> Result<ExitCode> {
        if cfg!(debug_assertions) {
            return exec_release_build();
        }
        ensure!(self.rounds > 0, "--rounds must be positive");
        ensure_tools()?;
        let reporter = Reporter::new("network", self.json, write)?;
        reporter.measure(&PARTS, &self.part, |part, reporter| match part {
            Part::Filter => firewall::measure(2 * self.rounds, reporter),
            Part::Dns => dns::measure(self.rounds, reporter),
            Part::Mesh => mesh::measure(self.jaco.clone(), self.rounds, reporter),
        })?;
        Ok(ExitCode::SUCCESS)
    }
}
