//! Counts the crashes of a replica, and decides when it has recovered from them (ADR 0127).
//!
//! A container that crashes every ten minutes runs nearly all the time, so its state says little.
//! The replica has recovered only when it has stayed up clearly longer than it did between its crashes.
//! Time alone brings that about, so a recovery writes nothing.

use crate::State;
use jaco_model::entity::{
    Crash, Crashes, Desired, Instance, InstanceState, InstanceStatus, Replica, Transition,
};
use jaco_model::exit::is_success;
use jaco_model::{ErrorCode, Fault, Millis, WallMs, level};
use std::borrow::Cow;

/// A series of this many crashes is a crash loop.
const LOOP_CRASHES: u32 = 3;
/// A crash after a longer uptime begins another series.
const LOOP_UPTIME_MAX: Millis = Millis::secs(20 * 60);
/// The number of uptimes that show how long a replica used to stay up.
const UPTIMES_KEPT: usize = 3;
/// A replica has recovered after this multiple of the longest of those uptimes.
const RECOVERY_FACTOR: u64 = 3;
const RECOVERY_MIN: Millis = Millis::secs(60);

/// The crashes from which a replica has not recovered yet.
#[derive(Clone, Debug)]
pub struct RecentCrashes {
    pub count: u32,
    pub last: Crash,
    /// The time for which it must serve without a break.
    pub recovery_time: Millis,
}

impl RecentCrashes {
    pub fn is_loop(&self) -> bool {
        self.count >= LOOP_CRASHES
    }
}

impl State {
    /// Returns the crashes of a replica that should run, unless it has recovered by `now`.
    pub fn recent_crashes(&self, replica: &Replica, now: WallMs) -> Option<RecentCrashes> {
        let crashes = self.crashes_of(replica)?;
        let recovery_time = recovery_time(&crashes);
        if uptime(&crashes, now) >= recovery_time
            || self.is_stopped(&replica.deployment, &replica.service)
            || self.are_of_abandoned_revision(replica, &crashes)
        {
            return None;
        }
        Some(RecentCrashes { count: crashes.count, last: crashes.last.clone(), recovery_time })
    }

    /// Below the level that stores them, only the short history of the present container tells.
    fn crashes_of<'a>(&self, replica: &'a Replica) -> Option<Cow<'a, Crashes>> {
        if self.feature_level() >= level::CRASHES {
            return replica.crashes.as_deref().map(Cow::Borrowed);
        }
        let instance = self.instances_of(&replica.id).find(|own| own.desired == Desired::Run)?;
        let mut crashes = None;
        let mut since = instance.created_at;
        for step in &instance.status.history {
            let fault = self.crash_in(instance, step, since);
            crashes = after_transition(crashes, instance, step, fault, step.ts);
            since = step.ts;
        }
        crashes.map(Cow::Owned)
    }

    /// Crashes that began with a failed rollout, and were left behind with it, are that failure.
    /// They say nothing about the revision that runs in its place.
    fn are_of_abandoned_revision(&self, replica: &Replica, crashes: &Crashes) -> bool {
        let name = &replica.deployment;
        let Some(revision) = crashes.revision else { return false };
        let mut instances = self.instances_of(&replica.id);
        self.revision(name, revision).is_some_and(|record| record.failure.is_some())
            && self.deployments.get(name).is_some_and(|own| own.revision != revision)
            && !instances.any(|own| own.desired == Desired::Run && own.revision == revision)
    }

    /// Returns the crashes of a replica once `instance`, whose status was `old`, has a new one.
    pub(crate) fn crashes_after_report(
        &self,
        replica: &Replica,
        old: &InstanceStatus,
        instance: &Instance,
        now: WallMs,
    ) -> Option<Crashes> {
        let crashes = replica.crashes.as_deref().cloned();
        // During a replacement, the replica is up for as long as either instance serves.
        let is_other_serving = self.instances_of(&replica.id).any(|other| {
            other.id != instance.id
                && other.desired == Desired::Run
                && other.status.state.is_ready()
        });
        match instance.status.history.last() {
            Some(step) if old.state != instance.status.state && !is_other_serving => {
                let fault = self.crash_in(instance, step, old.since);
                after_transition(crashes, instance, step, fault, now)
            }
            _ => crashes,
        }
    }

    /// Returns the error of a transition that is a crash. The state before it began at `since`.
    fn crash_in<'a>(
        &self,
        instance: &Instance,
        step: &'a Transition,
        since: WallMs,
    ) -> Option<&'a Fault> {
        let fault = step.fault.as_ref()?;
        // A restart without a delay skips `pending`.
        let has_ended = step.from.has_process()
            && matches!(
                step.to,
                InstanceState::Pending | InstanceState::Starting | InstanceState::Failed
            );
        let is_own_failure = matches!(
            fault.code,
            ErrorCode::ContainerExited
                | ErrorCode::RestartExhausted
                | ErrorCode::Unhealthy
                | ErrorCode::StartTimeout
        );
        // Many workers exit with 0 after a while, in order to be started afresh.
        let is_deliberate = is_success(fault) && since.after(RECOVERY_MIN) <= step.ts;
        let is_crash = has_ended
            && is_own_failure
            && !is_deliberate
            && !fault.is_interrupted()
            && instance.desired == Desired::Run
            && self.job_of(instance).is_none();
        is_crash.then_some(fault)
    }
}

/// Updates the crashes for a transition. `crash` is its error if it is a crash.
fn after_transition(
    mut crashes: Option<Crashes>,
    instance: &Instance,
    step: &Transition,
    crash: Option<&Fault>,
    now: WallMs,
) -> Option<Crashes> {
    // A program that has done its work never stays up.
    if step.to == InstanceState::Completed {
        return None;
    }
    if let Some(crashes) = &mut crashes {
        crashes.uptime = uptime(crashes, now);
        crashes.serving_since = step.to.is_ready().then_some(now);
    }
    let Some(fault) = crash else { return crashes };
    let mut next = Crashes {
        count: 1,
        last: Crash { instance: instance.id.clone(), at: step.ts, fault: fault.clone() },
        revision: Some(instance.revision),
        earlier_uptimes: Vec::new(),
        uptime: Millis(0),
        serving_since: None,
    };
    let Some(earlier) = crashes.filter(is_continued) else { return Some(next) };
    next.count = earlier.count.saturating_add(1);
    next.revision = earlier.revision.filter(|revision| *revision == instance.revision);
    next.earlier_uptimes = earlier.earlier_uptimes;
    next.earlier_uptimes.push(earlier.uptime);
    if next.earlier_uptimes.len() > UPTIMES_KEPT {
        next.earlier_uptimes.remove(0);
    }
    Some(next)
}

/// Returns true if a further crash belongs to this series. Before it is a loop, the uptime that is
/// usual for it is not known.
fn is_continued(crashes: &Crashes) -> bool {
    if crashes.count < LOOP_CRASHES {
        return crashes.uptime <= LOOP_UPTIME_MAX;
    }
    crashes.uptime < recovery_time(crashes)
}

fn uptime(crashes: &Crashes, now: WallMs) -> Millis {
    let present = crashes.serving_since.map_or(0, |since| now.0.saturating_sub(since.0));
    crashes.uptime.max(Millis(present))
}

/// The result has whole minutes, so that a message about it stays the same from crash to crash.
fn recovery_time(crashes: &Crashes) -> Millis {
    let longest = crashes.earlier_uptimes.iter().copied().max().unwrap_or_default();
    let needed = longest.min(LOOP_UPTIME_MAX).0 * RECOVERY_FACTOR;
    Millis(needed.next_multiple_of(Millis::secs(60).0)).max(RECOVERY_MIN)
}
