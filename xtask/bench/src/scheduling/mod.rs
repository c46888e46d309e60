//! `cargo xtask bench scheduling`: rollouts and downtime.

mod downtime;
mod rollouts;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Result;
use argh::FromArgs;
use jaco_lab::Host;

use super::{DistBuild, PartSpec, Reporter};

/// Measure rollouts (against Docker Swarm) and single-replica downtime (against Docker).
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "scheduling")]
pub(crate) struct Scheduling {
    /// also write the figures to this file
    #[argh(option)]
    json: Option<PathBuf>,
    /// measure only this part: rollouts or downtime
    #[argh(option, from_str_fn(part))]
    part: Vec<Part>,
    /// a jaco binary to measure instead of a fresh release
    #[argh(option)]
    pub(crate) jaco: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Rollouts,
    Downtime,
}

const PARTS: [PartSpec<Part>; 2] = [
    ("rollouts", Part::Rollouts, rollouts::METHOD),
    ("downtime", Part::Downtime, downtime::METHOD),
];

fn part(text: &str) -> Result<Part, String> {
    super::parse_part(&PARTS, text)
}

impl Scheduling {
    pub(crate) fn run(self, recorded: Option<DistBuild>) -> Result<ExitCode> {
        let reporter = Reporter::new("scheduling", self.json.clone(), recorded)?;
        reporter.measure(&PARTS, &self.part, |part, reporter| match part {
            Part::Rollouts => {
                self.on_lab(3, |jaco, hosts| rollouts::measure(jaco, hosts, reporter))
            }
            Part::Downtime => {
                self.on_lab(1, |jaco, hosts| downtime::measure(jaco, hosts, reporter))
            }
        })?;
        Ok(ExitCode::SUCCESS)
    }

    fn on_lab(&self, hosts: u8, measure: impl FnOnce(&Path, &[Host]) -> Result<()>) -> Result<()> {
        crate::on_lab("bench-scheduling", self.jaco.clone(), hosts, measure)
    }
}
