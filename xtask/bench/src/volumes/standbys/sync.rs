//! `standby: sync` beside Patroni and `pg_receivewal`. Each case has labs of its own.

pub(in crate::volumes) mod commits;
pub(in crate::volumes) mod losses;
mod patroni;
pub(in crate::volumes) mod stalls;
mod template;
pub(in crate::volumes) mod waits;

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use jaco_lab::ledger::Ledger;
use jaco_lab::{ensure_tools, until_every};

use super::Scale;
use crate::{Figure, Goal, Reporter};

/// Timeout for a peer's replica to be made or rewound.
const PEER_LIMIT: Duration = Duration::from_mins(5);

/// The longest commit during a recovery point or an upgrade, in seconds.
const PLANNED_WAIT: Goal = Goal::AtMost(1.0);

/// The longest commit when a standby fails whose node is not the leader, in seconds.
const FAILED_STANDBY_WAIT: Goal = Goal::AtMost(5.0);

/// The longest commit while the primary's node and a majority work, in seconds (invariant 330).
const ANY_WAIT: Goal = Goal::AtMost(10.0);

/// A row of figures.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::volumes) enum Case {
    Patroni,
    Commits,
    Upgrade,
    Faults,
    Stalls,
}

/// The choices of the command line.
#[derive(Debug, Clone, Copy)]
pub(in crate::volumes) struct Options<'a> {
    pub(in crate::volumes) binary: &'a Path,
    pub(in crate::volumes) scale: Scale,
    /// Replaces the size of the database.
    pub(in crate::volumes) megabytes: Option<u64>,
    /// Replaces the number of power cuts, samples or stalls.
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
    match case {
        Case::Patroni => {
            losses::beside_patroni(options)?.iter().try_for_each(|figure| reporter.record(figure))
        }
        Case::Commits => commits::beside_receivewal(options, reporter),
        Case::Upgrade => waits::during_upgrade(options.binary, reporter),
        Case::Faults => waits::during_faults(options.binary, reporter),
        Case::Stalls => stalls::measure(options, reporter),
    }
}

fn wait(occasion: &str, time: Duration, goal: Goal) -> Figure {
    Figure::new(format!("longest commit {occasion}"), time.as_secs_f64(), "s", goal)
}

fn count(name: &'static str, count: usize, goal: Goal) -> Figure {
    Figure::new(name, count as f64, "", goal)
}

fn await_row(server: &Ledger, query: &str, row: &str) -> Result<()> {
    until_every(query, PEER_LIMIT, Duration::from_secs(1), || {
        Ok((server.query(query)?.trim() == row).then_some(()))
    })
}
