//! `cargo xtask bench entry`: the time until the entry follows, when its host is lost or drained.

mod address;
mod keepalived;
mod provider;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use argh::FromArgs;
use jaco_lab::ensure_tools;

use crate::{Goal, PartSpec, Reporter, given_or_release};

/// Measure how long the entry address is gone with its host, against keepalived, and how soon a
/// provider is told.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "entry")]
pub(crate) struct Entry {
    /// also write the figures to this file
    #[argh(option)]
    json: Option<PathBuf>,
    /// measure only this part: address or provider; may be given several times
    #[argh(option, from_str_fn(part))]
    part: Vec<Part>,
    /// a jaco binary to measure instead of a fresh release
    #[argh(option)]
    jaco: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Address,
    Provider,
}

const PARTS: [PartSpec<Part>; 2] =
    [("address", Part::Address, address::METHOD), ("provider", Part::Provider, provider::METHOD)];

const NODES: [usize; 3] = [0, 1, 2];

/// The goals in seconds. An election comes first if the leader is lost.
const FOLLOWER_GOAL: Goal = Goal::AtMost(6.0);
const LEADER_GOAL: Goal = Goal::AtMost(8.0);

fn part(text: &str) -> Result<Part, String> {
    crate::parse_part(&PARTS, text)
}

impl Entry {
    pub(crate) fn run(self, write: bool) -> Result<ExitCode> {
        ensure_tools()?;
        let jaco = given_or_release(self.jaco)?;
        let reporter = Reporter::new("entry", self.json, write)?;
        reporter.measure(&PARTS, &self.part, |part, reporter| match part {
            Part::Address => address::measure(&jaco, reporter),
            Part::Provider => provider::measure(&jaco, reporter),
        })?;
        Ok(ExitCode::SUCCESS)
    }
}
