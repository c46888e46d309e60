//! Asks the kernel for the processes of containers while their engine does not respond.
//!
//! `task/phase/unseen.rs` has the consequences for each instance.

use crate::operations::{Operations, Subject};
use crate::tasks::Tasks;
use crate::{Effect, EngineFacts, Processes};
use jaco_kit_core::{Mono, OpId};
use std::collections::BTreeSet;
use std::time::Duration;

/// Interval between two searches for processes, and the delay of the first.
const SEARCH_EVERY: Duration = Duration::from_secs(2);

/// Schedules the searches for processes, and keeps what is known of the engine from before.
#[derive(Debug, Default)]
pub(crate) struct OutageMonitor {
    /// The search in flight, and the containers that it looks for.
    search: Option<(OpId, BTreeSet<String>)>,
    search_at: Option<Mono>,
    /// This core has observed the engine, so every request in flight is its own.
    has_observed: bool,
    /// The last connected engine had live-restore.
    had_live_restore: bool,
}

/// The result of one search, with the circumstances of the outage.
#[derive(Debug)]
pub(crate) struct Search {
    /// The containers that were looked for.
    pub(crate) containers: BTreeSet<String>,
    pub(crate) found: Processes,
    /// The outage has lasted for [`crate::Settings::engine_loss_after`].
    pub(crate) is_long: bool,
    /// This core has observed the engine before.
    pub(crate) has_observed: bool,
    /// The engine has exited and was set to end its containers.
    pub(crate) ended_containers: bool,
}

impl OutageMonitor {
    pub(crate) fn engine_up(&mut self, facts: &EngineFacts) {
        self.had_live_restore = facts.has_live_restore;
    }

    pub(crate) fn engine_observed(&mut self) {
        self.has_observed = true;
    }

    /// Starts a search if one is due. `down_since` is `None` while the engine responds.
    pub(crate) fn search(
        &mut self,
        now: Mono,
        down_since: Option<Mono>,
        tasks: &Tasks,
        ops: &mut Operations,
    ) {
        let Some(since) = down_since else { return self.forget() };
        if tasks.is_empty() {
            return self.forget();
        }
        if self.search.is_some() || now < *self.search_at.get_or_insert(since.plus(SEARCH_EVERY)) {
            return;
        }
        let ids: BTreeSet<_> = tasks.iter().filter_map(|task| task.status().container_id).collect();
        let op = ops
            .issue(Subject::Processes, |op| Effect::FindProcesses { op, containers: ids.clone() });
        self.search = Some((op, ids));
        self.search_at = Some(now.plus(SEARCH_EVERY));
    }

    /// Completes a search. Returns `None` if it failed or is stale.
    pub(crate) fn found(
        &mut self,
        op: OpId,
        found: Option<Processes>,
        is_long: bool,
    ) -> Option<Search> {
        let (_, containers) = self.search.take_if(|(awaited, _)| *awaited == op)?;
        let found = found?;
        let ended_containers = found.is_engine_gone && !self.had_live_restore;
        Some(Search {
            containers,
            found,
            is_long,
            has_observed: self.has_observed,
            ended_containers,
        })
    }

    pub(crate) fn forget(&mut self) {
        self.search = None;
        self.search_at = None;
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        if self.search.is_some() { None } else { self.search_at }
    }
}
