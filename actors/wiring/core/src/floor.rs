//! Raises a cluster of an earlier release to the floor, the lowest level that it works at (ADR 0132).
//!
//! The raise needs every member, so the wait for it can be long. Meanwhile the cluster does not
//! change: the leader's cores get no state, and only commands that lead to the raise are proposed.
//!
//! The containers must not notice the wait, and their leases, routes and names all need a state. So
//! the cores and drivers of the node get a copy that is raised already. They act on it as they do
//! without a leader, except that their leases are renewed.

use crate::authorize::{LOCAL, SYSTEM};
use crate::propose::Origin;
use crate::router::EffectRouter;
use crate::step::Step;
use jaco_kit_core::{Mono, Now};
use jaco_model::command::{Command, Envelope};
use jaco_model::entity::{Leaving, Node};
use jaco_model::level::{self, FLOOR, FloorWait};
use jaco_model::{ErrorCode, Fault, Identity};
use jaco_state::{State, preview_floor};
use std::sync::Arc;
use std::time::Duration;

/// The pause between two proposals of the raise. A missing key comes with the next heartbeat.
const RAISE_EVERY: Duration = Duration::from_millis(500);

const REMOVAL_HINT: &str = "`jaco node remove --force NODE` removes a node that is gone for good";

/// Returns a copy of the state for cores and drivers, which never see a level below the floor.
pub(crate) fn at_floor(state: &State) -> Arc<State> {
    Arc::new(if state.is_below_floor() { preview_floor(state) } else { state.clone() })
}

impl EffectRouter {
    /// Returns the time at which to propose the raise, once all members support it.
    pub(crate) fn raise_deadline(&self) -> Option<Mono> {
        let is_possible = self.state.is_below_floor()
            && self.state.supported_level() >= FLOOR
            && self.has_caught_up()
            && self.leader.is_some();
        is_possible.then_some(self.next_raise)
    }

    /// Proposes the raise if it is due. A follower does so too, because a leader of the last release
    /// would wait for a day, or for ever.
    pub(crate) fn raise_to_floor(&mut self, now: Now) -> Vec<Step> {
        if self.raise_deadline().is_none_or(|at| now.mono < at) {
            return Vec::new();
        }
        self.next_raise = now.mono.plus(RAISE_EVERY);
        // A leader takes a forwarded raise only from a user.
        let identity = Identity::from(if self.leads { SYSTEM } else { LOCAL });
        self.propose_as(now, Origin::Repeated, identity, Command::raise_level(FLOOR))
    }

    /// Refuses a command below the floor, unless it leads to the raise.
    pub(crate) fn check_floor(&self, envelope: &Envelope) -> Result<(), Fault> {
        if !self.state.is_below_floor() || self.leads_to_raise(&envelope.command) {
            return Ok(());
        }
        let fault = self.floor_fault();
        if envelope.identity.as_str() != SYSTEM {
            return Err(fault);
        }
        // Cores and drivers repeat a command that has found no leader.
        Err(Fault { code: ErrorCode::NoLeader, ..fault }.with_retry_after_seconds(1))
    }

    fn leads_to_raise(&self, command: &Command) -> bool {
        match command {
            // The report has the node's version. If the raise does not need it, it comes afterwards,
            // so that the day until the next level counts from this upgrade.
            Command::ReportNode { .. } => self.state.supported_level() < FLOOR,
            // A member that is late for the upgrade is not declared down, or the first pass of the
            // scheduler would replace its containers.
            Command::SetLiveness { up, .. } => *up,
            Command::RaiseFeatureLevel { .. }
            | Command::RemoveNode { leaving: Leaving::Force, .. }
            | Command::ForgetNode { .. }
            | Command::RejoinNode { .. } => true,
            _ => false,
        }
    }

    /// Describes the wait for the raise, while it lasts.
    pub(crate) fn floor_wait(&self) -> Option<FloorWait> {
        if !self.state.is_below_floor() {
            return None;
        }
        // The rest of the log may have the raise. But old members can keep a node from catching up.
        if !self.has_caught_up() && self.absent_old_members().is_empty() {
            return None;
        }
        Some(FloorWait { level: self.state.feature_level(), fault: self.floor_fault() })
    }

    /// Returns the members that last ran an older release and do not respond. One that responds has
    /// been upgraded, because the transport would refuse it otherwise.
    fn absent_old_members(&self) -> Vec<&Node> {
        self.state.members_below(FLOOR).filter(|node| self.suspects.contains(&node.id)).collect()
    }

    fn floor_fault(&self) -> Fault {
        let old = self.absent_old_members();
        let Some(first) = old.first() else { return self.pending_raise() };
        let names = names_of(&old);
        let what = if old.len() == 1 { names } else { format!("each of {names}") };
        let is_common = old.iter().all(|node| node.facts.version == first.facts.version);
        let refusal = level::too_old(&what, if is_common { &first.facts.version } else { "" });
        let message = format!("the cluster waits for its upgrade: {}", refusal.message);
        let hint = format!("{}; {REMOVAL_HINT}", refusal.detail("hint").unwrap_or_default());
        Fault::new(refusal.code, message).with("hint", hint)
    }

    /// Builds the error for a wait that usually ends by itself.
    fn pending_raise(&self) -> Fault {
        let needs_keys = self.state.starts_listing_keys(FLOOR);
        let is_awaited = |node: &&Node| {
            level::of_version(&node.facts.version) < FLOOR
                || (needs_keys && !self.keys.contains_key(&node.id))
        };
        let nodes = self.state.nodes.values().map(AsRef::as_ref);
        let awaited: Vec<&Node> = nodes.filter(is_awaited).collect();
        let awaited = if awaited.is_empty() { "a leader".to_owned() } else { names_of(&awaited) };
        let message = format!(
            "the cluster waits for its upgrade: the raise to feature level {FLOOR} needs {awaited}"
        );
        let hint = format!("wait a moment, and start each node that is down; {REMOVAL_HINT}");
        Fault::new(ErrorCode::NoLeader, message).with_retry_after_seconds(1).with("hint", hint)
    }
}

fn names_of(nodes: &[&Node]) -> String {
    let mut names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
    names.sort_unstable();
    names.join(", ")
}
