//! The record of a kept log: its owner, its files, and the lines that it lacks.

use jaco_model::entity::{Run, Trigger};
use jaco_model::{DeploymentName, InstanceId, RunId, ServiceName, WallMs};
use jaco_state::{State, StatePosition};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The number of damaged places that a record names singly.
const DAMAGED_MAX: usize = 16;

/// The log of one removed container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptLog {
    pub deployment: DeploymentName,
    pub service: ServiceName,
    pub instance: InstanceId,
    /// The engine's id. A deployment that is deleted and applied again repeats its instance ids.
    pub container: String,
    pub run: Option<KeptRun>,
    /// A state in which the instance existed, which orders the log with a deletion.
    pub position: StatePosition,
    /// The cluster's time of the placement, which orders a replica's logs across nodes.
    pub placed_at: WallMs,
    /// The node's time of the removal, from which the log's age counts.
    pub removed_at: WallMs,
    /// From the container's creation to its last exit.
    pub life: Span,
    /// False while the lines are still in the engine's format.
    pub is_packed: bool,
    /// In the order of their lines.
    pub parts: Vec<Part>,
    /// At most one for each cause but damage.
    pub gaps: Vec<Gap>,
}

/// The facts of a run that decide who may read its log. They outlive the run's history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptRun {
    pub id: RunId,
    /// `None` if the node could not tell. Only an admin may read such a log.
    pub trigger: Option<Trigger>,
    /// A session in the run's service needed a privileged token.
    pub needs_privilege: bool,
}

/// One compressed file of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    pub number: u32,
    pub span: Span,
    pub lines: u64,
    pub bytes: u64,
}

/// A time in which lines are missing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    pub span: Span,
    pub cause: GapCause,
}

/// The reason for a [`Gap`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GapCause {
    /// The log had as many files as the engine keeps, so its first lines may be gone.
    Rotated,
    /// The log was older than the cluster keeps logs.
    Expired,
    /// The node's logs were larger than the cluster allows.
    OverSize,
    /// The node's disk was short of space.
    DiskShort,
    /// The lines could not be saved.
    Lost { reason: String },
    /// A file was cut, overwritten or removed, or the engine has written half a record.
    Damaged,
    /// The container's log driver cannot be read back.
    Unreadable { driver: String },
}

/// A time between two moments since the Unix epoch, which both belong to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    pub first_ns: u64,
    pub last_ns: u64,
}

impl KeptLog {
    /// Returns the record of a log that has no lines yet.
    pub fn new(
        deployment: &DeploymentName,
        service: &ServiceName,
        instance: InstanceId,
        placed_at: WallMs,
        removed_at: WallMs,
    ) -> KeptLog {
        KeptLog {
            deployment: deployment.clone(),
            service: service.clone(),
            instance,
            container: String::new(),
            run: None,
            position: StatePosition::default(),
            placed_at,
            removed_at,
            life: Span::between(Some(placed_at.min(removed_at)), Some(removed_at)),
            is_packed: false,
            parts: Vec::new(),
            gaps: Vec::new(),
        }
    }

    /// Adds the parts. The gaps of saving, which span the whole life until the times of the lines
    /// are known, shrink to the time before or after those.
    pub fn packed(mut self, parts: Vec<Part>) -> KeptLog {
        if let Some(lines) = parts.iter().map(|part| part.span).reduce(Span::union) {
            let whole = self.life.union(lines);
            for gap in &mut self.gaps {
                gap.span = match gap.cause {
                    GapCause::Damaged | GapCause::Unreadable { .. } => gap.span,
                    GapCause::Lost { .. } => Span { first_ns: lines.last_ns, ..whole },
                    _ => Span { last_ns: lines.first_ns, ..whole },
                };
            }
        }
        KeptLog { is_packed: true, parts, ..self }
    }

    /// Returns the time that has all lines and gaps. A clock that was set can put them outside the
    /// container's life.
    pub fn span(&self) -> Span {
        let parts = self.parts.iter().map(|part| part.span);
        parts.chain(self.gaps.iter().map(|gap| gap.span)).fold(self.life, Span::union)
    }

    /// Adds a gap, or widens the last one with the same cause. Damaged places stay apart, up to a
    /// limit, because the lines between them are there.
    pub fn add_gap(&mut self, span: Span, cause: GapCause) {
        let limit = if cause == GapCause::Damaged { DAMAGED_MAX } else { 1 };
        match self.gaps.iter_mut().filter(|gap| gap.cause == cause).nth(limit - 1) {
            Some(gap) => gap.span = gap.span.union(span),
            None => self.gaps.push(Gap { span, cause }),
        }
    }

    /// Returns true if `delete --volumes` has asked for the removal of this log.
    pub fn is_erased(&self, state: &State) -> bool {
        let erasure = state.log_erasures.get(&self.deployment);
        erasure.is_some_and(|erasure| self.position < erasure.before)
    }
}

impl KeptRun {
    pub fn of(state: &State, run: &Run) -> KeptRun {
        let own_revision = state.revision(&run.deployment, run.revision);
        let record = own_revision.or_else(|| state.current(&run.deployment));
        let needs_privilege = record.is_none_or(|record| {
            state.check_unprivileged_session(&record.spec, &run.service, &BTreeSet::new()).is_err()
        });
        KeptRun { id: run.id.clone(), trigger: Some(run.trigger.clone()), needs_privilege }
    }

    /// Stands in for a run that the state does not have.
    pub fn unknown(id: RunId) -> KeptRun {
        KeptRun { id, trigger: None, needs_privilege: true }
    }
}

impl GapCause {
    pub fn lost(reason: impl ToString) -> GapCause {
        GapCause::Lost { reason: reason.to_string() }
    }

    /// Returns true if the node has dropped the lines on purpose.
    pub const fn is_retention(&self) -> bool {
        matches!(self, GapCause::Expired | GapCause::OverSize | GapCause::DiskShort)
    }
}

impl Span {
    pub const fn at(time_ns: u64) -> Span {
        Span { first_ns: time_ns, last_ns: time_ns }
    }

    /// Returns the span within two bounds, each of which may be open.
    pub fn between(since: Option<WallMs>, until: Option<WallMs>) -> Span {
        let ns = |time: WallMs| time.0.saturating_mul(1_000_000);
        Span { first_ns: since.map_or(0, ns), last_ns: until.map_or(u64::MAX, ns) }
    }

    pub fn union(self, other: Span) -> Span {
        Span {
            first_ns: self.first_ns.min(other.first_ns),
            last_ns: self.last_ns.max(other.last_ns),
        }
    }

    pub const fn overlaps(self, other: Span) -> bool {
        self.first_ns <= other.last_ns && other.first_ns <= self.last_ns
    }

    pub const fn contains(self, other: Span) -> bool {
        self.first_ns <= other.first_ns && other.last_ns <= self.last_ns
    }
}
