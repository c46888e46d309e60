//! `standby: sync` beside Patroni and `pg_receivewal`. Each case has labs of its own.

pub(in crate::volumes) mod commits;
pub(in crate::volumes) mod losses;
mod patroni;
mod template;

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use jaco_lab::ledger::Ledger;
use jaco_lab::{ensure_tools, until_every};

use super::Scale;
use crate::{Figure, Goal, Reporter};

/// Timeout for a peer's replica to be made or rewound.
const PEER_LIMIT: Duration = Duration::from_secs(300);

/// A row of figures.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::volumes) enum Case {
    Patroni,
    Commits,
}

/// The choices of the command line.
#[derive(Debug, Clone, Copy)]
pub(in crate::volumes) struct Options<'a> {
    pub(in crate::volumes) binary: &'a Path,
    pub(in crate::volumes) scale: Scale,
    /// Replaces the size of the database.
    pub(in crate::volumes) megabytes: Option<u64>,
    /// Replaces the number of power cuts or samples.
    pub(in crate::volumes) rounds: Option<u32>,
    /// The number of losses that run side by side.
    pub(in crate::volumes) labs: usize,
}

impl Options<'_> {
    fn megabytes(&self) -> u64 {
        self.megabytes.unwrap_or(self.scale.postgres_megabytes)
    }

    fn rounds(&self) -> u32 {
        self.rounds.unwrap_or(self.scale.rounds)
    }
}

pub(in crate::volumes) fn measure(
    case: Case,
    options: Options<'_>,
    reporter: &mut Reporter,
) -> Result<()> {
    ensure_tools()?;
    let figures = match case {
        Case::Patroni => losses::beside_patroni(options),
        Case::Commits => commits::beside_receivewal(options),
    };
    figures?.iter().try_for_each(|figure| reporter.record(figure))
}

fn count(name: &'static str, count: usize, goal: Goal) -> Figure {
    Figure::new(name, count as f64, "", goal)
}

fn await_row(server: &Ledger, query: &str, row: &str) -> Result<()> {
    until_every(query, PEER_LIMIT, Duration::from_secs(1), || {
        Ok((server.query(query)?.trim() == row).then_some(()))
    })
}
