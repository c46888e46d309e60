//! Performs the script of a story, and checks invariants 325 and 327 where it expects something.

use super::forum;
use super::operator::{self, Action};
use super::programs::check_services_run;
use super::story::{Actor, Line};
use crate::bug::Bug;
use crate::event::HostId;
use crate::faults;
use crate::queue::{MILLI, Micros, SECOND};
use crate::standbys::{Milestone, count, power_on};
use crate::world::World;
use jaco_model::NodeId;
use jaco_model::entity::{Role, Standby};
use jaco_scheduler::survival_without;
use jaco_state::DataGroup;
use std::collections::{BTreeSet, VecDeque};

/// The longest wait for something that is expected soon, and the allowance of an estimate.
const WAIT_MAX: Micros = 90 * SECOND;

/// The wait of `auto` after a power cut. A drifting clock shortens it by up to a hundredth.
const AFTER_BOOT: Micros = Standby::AFTER_BOOT.0 * MILLI / 100 * 99;

/// The length of each outage of a flapping link.
const DOWN_TIME: Micros = 12 * SECOND;

/// The outages from which a node counts as flapping.
const N_OUTAGES: u64 = 4;

/// The progress of a script.
#[derive(Debug, Default)]
pub(super) struct Play {
    lines: VecDeque<Line>,
    /// The time at which the first line has begun.
    began_at: Option<Micros>,
    victim: Option<(HostId, NodeId)>,
    /// The hosts without power.
    off: BTreeSet<HostId>,
    /// The time after the victim's loss by which the deployment is said to be back.
    back_in: Option<Micros>,
}

/// True once a line is complete, or else a broken expectation.
type Progress = Result<bool, String>;

/// Performs the lines that are due. The end of the script is the end of the faults.
pub(super) fn advance_play(world: &mut World) {
    let Some(scenario) = &mut world.sites else { return };
    let mut play = std::mem::take(&mut scenario.play);
    let check = play.advance(world);
    world.require(check);
    if let Some(scenario) = &mut world.sites {
        scenario.play = play;
    }
}

impl Play {
    pub(super) fn new(script: Vec<Line>) -> Play {
        Play { lines: script.into(), ..Play::default() }
    }

    fn advance(&mut self, world: &mut World) -> Result<(), String> {
        while let Some(line) = self.lines.front().copied() {
            if self.began_at.is_none() {
                world.trace.note(world.now, &[28], || format!("--- {line:?} of {:?}", self.victim));
            }
            let elapsed = world.now - *self.began_at.get_or_insert(world.now);
            if !self.perform(world, line, elapsed)? {
                return Ok(());
            }
            self.lines.pop_front();
            self.began_at = None;
        }
        for host in std::mem::take(&mut self.off) {
            power_on(world, host);
        }
        world.chaos_ends = world.now;
        Ok(())
    }

    fn perform(&mut self, world: &mut World, line: Line, elapsed: Micros) -> Progress {
        match (line, self.victim.clone()) {
            (Line::AwaitRest, _) => return Ok(elapsed >= WAIT_MAX || is_at_rest(world)),
            (Line::Wait(time), _) => return Ok(elapsed >= time),
            (Line::Meddle(time), _) => {
                operator::meddle(world);
                return Ok(elapsed >= time);
            }
            (Line::Promote(time), _) => {
                if elapsed.is_multiple_of(2 * SECOND) {
                    operator::act(world, Action::PromoteStandby);
                }
                return Ok(elapsed >= time);
            }
            (Line::Act(action), _) => operator::act(world, action),
            (Line::Choose(actor), _) => self.victim = choose_victim(world, actor),
            (_, None) => {}
            // A command that arrived after the verdict would void it.
            (Line::Judge, _) if operator::is_busy(world) => return Ok(false),
            (Line::Judge, Some((host, _))) => self.back_in = judge_loss(world, host),
            (Line::PowerOff, Some((host, _))) => self.power_off(world, host),
            (Line::PowerOffAll, _) => {
                for host in (0..world.hosts.len()).map(HostId) {
                    self.power_off(world, host);
                }
            }
            (Line::PowerOnOthers, Some((victim, _))) => {
                for host in self.off.extract_if(.., |host| *host != victim) {
                    power_on(world, host);
                }
            }
            (Line::Disconnect, Some((host, node))) => {
                world.outage = Some(host);
                faults::cut_off_outage(world);
                return Ok(elapsed >= WAIT_MAX || !world.ledger.newest.is_alive(&node));
            }
            (Line::Flap(up_time), Some((host, node))) => {
                return has_left_flapping_node(world, host, &node, up_time, elapsed);
            }
            (Line::Drain, Some((_, node))) => return has_drained(world, &node, elapsed),
            (Line::ExpectSurvival, _) => return has_survived(world, self.back_in, elapsed),
            (Line::ExpectPromotionAfterBoot, Some((_, node))) => {
                return has_promoted_after_boot(world, &node, elapsed);
            }
            (Line::ExpectRefusalAfterBoot, _) => return has_refused_after_boot(world, elapsed),
        }
        Ok(true)
    }

    fn power_off(&mut self, world: &mut World, host: HostId) {
        if self.off.insert(host) {
            world.power_off(host);
        }
    }
}

fn is_at_rest(world: &World) -> bool {
    let state = &world.ledger.newest;
    let is_protected = |group: &DataGroup| {
        state.whole_standby(&group.key).is_some()
            && (state.why_no_auto_failover(group).is_some()
                || state.check_data_lease(group).is_ok())
    };
    !operator::is_busy(world)
        && state.open_operations().next().is_none()
        && check_services_run(world).is_ok()
        && state.groups_of(&forum::name()).iter().all(is_protected)
}

fn choose_victim(world: &mut World, actor: Actor) -> Option<(HostId, NodeId)> {
    let state = &world.ledger.newest;
    let group = forum::database_group(state)?;
    let node = match actor {
        Actor::Primary => group.node?,
        Actor::Standby => state.standbys.get(&group.key)?.place.as_ref()?.node.clone(),
        Actor::Any => world.random.pick(&Vec::from_iter(state.nodes.keys()))?.clone(),
    };
    Some((world.host_of(&node)?, node))
}

/// Returns the estimated outage, if the deployment is said to survive the loss of a host.
fn judge_loss(world: &mut World, host: HostId) -> Option<Micros> {
    let absent = BTreeSet::from([world.host(host).name.clone()]);
    let verdict = survival_without(&world.ledger.newest, &forum::name(), &absent)?;
    world
        .trace
        .note(world.now, &[28, u64::from(verdict.survives)], || format!("--- {}", verdict.summary));
    if world.plan.bug == Some(Bug::ManualSurvival) && verdict.summary.contains("jaco promote") {
        return Some(0);
    }
    Some(verdict.back_in_seconds? * SECOND)
}

/// Invariant 325.
fn has_survived(world: &mut World, back_in: Option<Micros>, elapsed: Micros) -> Progress {
    let Some(back_in) = back_in else { return Ok(true) };
    // Services that run on must also outlast the end of a lease.
    if elapsed < WAIT_MAX / 2 {
        return Ok(false);
    }
    match check_services_run(world) {
        Ok(()) => {
            count(world, Milestone::Survival);
            Ok(true)
        }
        Err(what) if elapsed >= back_in + WAIT_MAX => {
            let standbys = world.ledger.newest.standbys.values();
            let faults = standbys
                .filter_map(|standby| standby.auto_fault.as_ref().or(standby.age_fault.as_ref()));
            let causes = Vec::from_iter(faults.map(|fault| &fault.message));
            Err(format!(
                "invariant 325: {what} after a loss that it was said to survive: {causes:?}"
            ))
        }
        Err(_) => Ok(false),
    }
}

/// Invariant 327.
fn expect(world: &mut World, milestone: Milestone, is_met: bool, is_late: bool) -> Progress {
    if is_met {
        count(world, milestone);
    } else if is_late {
        let standbys = Vec::from_iter(world.ledger.newest.standbys.values());
        return Err(format!("invariant 327: there is no {milestone:?}: {standbys:?}"));
    }
    Ok(is_met)
}

fn has_left_flapping_node(
    world: &mut World,
    host: HostId,
    node: &NodeId,
    up_time: Micros,
    elapsed: Micros,
) -> Progress {
    let period = DOWN_TIME + up_time;
    let is_met = has_left(world, node);
    if !is_met && elapsed % period < DOWN_TIME {
        world.outage = Some(host);
        faults::cut_off_outage(world);
    } else {
        world.outage = None;
        world.cuts.clear();
    }
    let has_switched_over =
        world.ledger.newest.standbys.values().any(|standby| standby.evaded_at.is_some());
    let milestone = if has_switched_over { Milestone::Switchover } else { Milestone::HoldDown };
    expect(world, milestone, is_met, elapsed >= N_OUTAGES * period + WAIT_MAX)
}

/// Returns true if all services run, and the database on another node.
fn has_left(world: &World, node: &NodeId) -> bool {
    check_services_run(world).is_ok()
        && forum::database_group(&world.ledger.newest)
            .is_some_and(|group| group.node.as_ref() != Some(node))
}

fn has_drained(world: &mut World, node: &NodeId, elapsed: Micros) -> Progress {
    let state = world.ledger.newest.clone();
    // A backup that has just begun refuses the drain.
    if is_at_rest(world) && state.nodes.get(node).is_some_and(|node| node.drain.is_none()) {
        operator::drain_with_data(world, node);
    }
    let mut copies = state.volume_copies.values().filter(|copy| copy.key.node == *node);
    let is_met =
        copies.all(|copy| copy.role == Role::Retired) && has_left(world, node) && is_at_rest(world);
    expect(world, Milestone::Evacuation, is_met, elapsed >= WAIT_MAX)
}

fn has_promoted_after_boot(world: &mut World, node: &NodeId, elapsed: Micros) -> Progress {
    let is_met = has_left(world, node);
    if is_met && elapsed < AFTER_BOOT {
        return Err(format!("invariant 327: `auto` acts {} s after a power cut", elapsed / SECOND));
    }
    expect(world, Milestone::PromotionAfterBoot, is_met, elapsed >= AFTER_BOOT + WAIT_MAX)
}

/// The state must not even announce a takeover, so the story need not wait for its time.
fn has_refused_after_boot(world: &mut World, elapsed: Micros) -> Progress {
    if elapsed < WAIT_MAX {
        return Ok(false);
    }
    let state = &world.ledger.newest;
    let is_met = forum::database_group(state).is_some_and(|group| {
        state.lost_primary(&group).is_some() && state.auto_promotion_at(&group).is_none()
    });
    expect(world, Milestone::RefusalAfterBoot, is_met, true)
}
