//! Compares the statements of `jaco why` and `jaco wait` with the simulated engines.
//!
//! The state follows the engines with a delay, and cannot follow at all during a partition or while
//! a daemon is down. So a statement is a violation only if it stays wrong for longer than the
//! delay, in a cluster that can commit. A run does not end while a statement is in doubt.

use crate::engine::Mode;
use crate::hopeless::{CAUSES, HOPELESS, is_of};
use crate::host::{Host, Membership};
use crate::networks::underlay;
use crate::queue::{Micros, SECOND};
use crate::unfit;
use crate::world::World;
use jaco_model::entity::{Instance, Replica};
use jaco_reports::Goal;
use jaco_state::assess;
use jaco_views::{WaitFor, WhyQuestion, WhyView};
use jaco_why::{Diagnosis, Observations};
use std::collections::BTreeMap;

/// The reporting delay. An exit whose event is lost is found by the next observation (30 s). The
/// report may then wait for the back-off of a failed one (10 s), and has 5 s to be committed.
pub(super) const DELAY_MAX: Micros = 45 * SECOND;

const CHECK_EVERY: Micros = SECOND;

/// Statements that were wrong or unproven at the last check.
#[derive(Debug, Default)]
pub(crate) struct Doubts {
    /// Each statement, with the time since which the cluster could have corrected it.
    since: BTreeMap<String, Micros>,
    next_check: Micros,
}

impl Doubts {
    pub(super) fn is_due(&self, now: Micros) -> bool {
        now >= self.next_check
    }

    /// Takes the statements that are wrong now. Fails if one has been so for longer than `limit`.
    pub(super) fn update(
        &mut self,
        now: Micros,
        statements: Vec<String>,
        limit: Micros,
    ) -> Result<(), String> {
        let dated = |text: String| (text.clone(), *self.since.get(&text).unwrap_or(&now));
        let since = statements.into_iter().map(dated).collect();
        *self = Doubts { since, next_check: now + CHECK_EVERY };
        match self.since.iter().find(|(_, since)| now - **since > limit) {
            Some((text, _)) => Err(format!("{text}, for over {} s", limit / SECOND)),
            None => Ok(()),
        }
    }
}

/// Invariants 140 and 141.
pub(crate) fn check_truth(world: &mut World) {
    if !world.doubts.is_due(world.now) {
        return;
    }
    let statements = if can_report(world) { doubtful_statements(world) } else { Vec::new() };
    let check = world.doubts.update(world.now, statements, DELAY_MAX);
    world.require(check);
}

/// Checks that nothing is in doubt, and that `why` names the cause of each hopeless replica.
pub(crate) fn check_explanations(world: &World) -> Result<(), String> {
    if let Some(statement) = doubtful_statements(world).pop() {
        return Err(statement);
    }
    let replicas = world.ledger.newest.replicas.values();
    for replica in replicas.filter(|replica| replica.deployment.as_str() == HOPELESS) {
        let view = why(world, replica);
        let blamed = view.chain.iter().find_map(|step| step.code.as_deref());
        let causes = CAUSES.iter().filter(|(service, _)| *service == replica.service.as_str());
        if !causes.flat_map(|(_, codes)| *codes).any(|code| Some(code.as_str()) == blamed) {
            return Err(format!("invariant 140: why {}: {}", replica.id, view.summary));
        }
    }
    Ok(())
}

/// Returns true if no fault keeps a report from being committed. Engines may be down.
pub(super) fn can_report(world: &World) -> bool {
    let works = |host: &Host| {
        host.running()
            .is_some_and(|process| process.leader.is_some() && process.published.is_some())
            && host.paused_until.is_none()
            && unfit::ailment(world, host.id).is_none()
            && host.disk.as_ref().is_some_and(|disk| !disk.is_full)
    };
    let mut members = world.hosts.iter().filter(|host| host.membership != Membership::Spare);
    world.cuts.is_empty()
        && world.outage.is_none()
        && members.all(works)
        && !underlay::is_any_parted(world)
}

fn doubtful_statements(world: &World) -> Vec<String> {
    let state = &*world.ledger.newest;
    let mut found = Vec::new();
    for replica in state.replicas.values() {
        let (view, instance) = (why(world, replica), assess(state, replica).instance);
        // Each instance has its own time.
        let name =
            instance.map_or_else(|| replica.id.to_string(), |instance| instance.id.to_string());
        let is_off = instance.is_none_or(|instance| {
            !serves(world, instance) && !world.one_shot.has_ended(&instance.id)
        });
        if view.hint.is_some_and(|hint| hint.starts_with("in progress")) {
            found.push(format!("invariant 140: why says that {name} is in progress"));
        } else if view.ok && is_off {
            found.push(format!("invariant 140: why says that {name} is ok, but it is off"));
        }
        let (deployment, service) = (&replica.deployment, Some(&replica.service));
        let goal = Goal { deployment, service, condition: WaitFor::Healthy };
        if is_off && is_wanted(world, replica) && goal.is_reached(state) {
            found.push(format!("invariant 141: a wait for health ends while {name} is off"));
        }
    }
    found
}

/// Returns true unless the replica's service has a surplus or is being removed.
fn is_wanted(world: &World, replica: &Replica) -> bool {
    let state = &world.ledger.newest;
    let spec = state
        .current(&replica.deployment)
        .and_then(|revision| revision.spec.services.get(&replica.service));
    let slots = state.replicas_of(&(replica.deployment.clone(), replica.service.clone()));
    let wanted = state.deployments.get(&replica.deployment).zip(spec);
    wanted.is_some_and(|(of, spec)| {
        slots.count() <= jaco_state::wanted_count(state, of, spec) as usize
    })
}

/// The truth: the instance's process runs on an engine that is up, and its check passes.
fn serves(world: &World, instance: &Instance) -> bool {
    let Some(host) = world.host_of(&instance.node) else { return false };
    let engine = &world.host(host).engine;
    engine.mode == Mode::Up
        && engine.by_instance(&instance.id).is_some_and(|facts| facts.running && !facts.paused)
        && !is_of(&instance.id, "sick")
}

/// Explains a replica from the state alone, without the live facts that could correct it.
fn why(world: &World, replica: &Replica) -> WhyView {
    let question = WhyQuestion { subject: Some(replica.id.to_string()), ..WhyQuestion::default() };
    let case = Diagnosis::new(world.ledger.newest.clone(), &question);
    case.expect("the replica exists").explain(&Observations::default())
}
