//! [`MemoryKills`]: the kills for lack of memory in an instance's container, and whether one of
//! them explains an exit.
//!
//! The engine's event does not say which process was killed, and its flag `OOMKilled` stays set
//! after the kill of a child. So a kill counts as the end of the first process only if that ends
//! with SIGKILL right after it, and nothing has signalled it in between.
//!
//! Tested by `tests/testdata/48_memory.txt`.

use super::Assignment;
use crate::ContainerFacts;
use jaco_kit_core::{Mono, Now};
use jaco_model::entity::InstanceStatus;
use jaco_model::exit::{Exit, MemoryKill, MemoryLimit};
use jaco_model::{Millis, WallMs};
use std::time::Duration;

/// The longest time between the event of a fatal kill and that of the exit.
const FATAL_WITHIN: Duration = Duration::from_secs(10);
/// A server that fails later than this after a kill has another reason.
const CAUSE_WITHIN: Duration = Duration::from_mins(1);
/// The shortest time between two reported kills. Each report is an entry in the log.
const REPORT_GAP: Millis = Millis::secs(60);

/// The kills for lack of memory of one instance.
#[derive(Debug, Default)]
pub(super) struct MemoryKills {
    /// The evidence for the current or last run of its process.
    evidence: Evidence,
    reported_at: Option<WallMs>,
}

#[derive(Clone, Copy, Debug, Default)]
enum Evidence {
    #[default]
    None,
    /// The engine's event has arrived at this time.
    Event(Mono),
    /// An inspection after the exit has found the flag, which has no time.
    Flag,
}

impl MemoryKills {
    pub(super) fn new(reported: &InstanceStatus) -> MemoryKills {
        MemoryKills { evidence: Evidence::None, reported_at: reported.memory_killed_at }
    }

    pub(super) fn reported_at(&self) -> Option<WallMs> {
        self.reported_at
    }

    pub(super) fn record_event(&mut self, now: Now) {
        self.evidence = Evidence::Event(now.mono);
    }

    /// Takes a kill into the reports, unless they have a recent one.
    pub(super) fn report(&mut self, now: Now) {
        if self.reported_at.is_none_or(|last| last.0.abs_diff(now.wall.0) >= REPORT_GAP.0) {
            self.reported_at = Some(WallMs(now.wall.0));
        }
    }

    /// Takes over the result of an inspection. Docker 20.10 keeps the flag of the previous run
    /// until the next one ends, so it says nothing about a running container.
    pub(super) fn update(&mut self, facts: &ContainerFacts) {
        self.evidence = match self.evidence {
            Evidence::Event(time) => Evidence::Event(time),
            _ if facts.oom_killed && !facts.running => Evidence::Flag,
            _ => Evidence::None,
        };
    }

    /// Rules out the kills so far as the cause of the next exit.
    pub(super) fn dismiss(&mut self) {
        self.evidence = Evidence::None;
    }

    /// Explains an exit with `code`. `is_interrupted` is true if the process was told to stop.
    pub(super) fn explain(
        &self,
        code: i64,
        is_interrupted: bool,
        assignment: &Assignment,
        now: Mono,
    ) -> Exit {
        let age = match self.evidence {
            Evidence::Event(time) => now.since(time),
            Evidence::Flag if !is_interrupted => Duration::ZERO,
            Evidence::Flag | Evidence::None => return Exit::with_code(code),
        };
        let limit = MemoryLimit::of(assignment.service());
        let memory_kill = if code == Exit::KILLED && age <= FATAL_WITHIN {
            Some(MemoryKill::Fatal(limit))
        } else if code != 0 && (assignment.is_job() || age <= CAUSE_WITHIN) {
            Some(MemoryKill::Earlier(limit))
        } else {
            None
        };
        Exit { code, memory_kill }
    }
}
