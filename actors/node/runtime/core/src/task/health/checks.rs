//! Readiness and liveness of a running container, from Docker's healthcheck and native probes.

use super::early_check::{EARLY_INTERVAL, EarlyCheck};
use super::probe::{Pace, ProbeState, Purpose, Target};
use crate::operations::Operations;
use crate::{ContainerFacts, Health};
use jaco_kit_core::{Mono, OpId};
use jaco_model::spec::{HealthcheckTest, Probe, ServiceSpec, default_start_limit};
use jaco_model::{ErrorCode, Fault, Millis, failed_check};
use std::time::Duration;

/// Docker's healthcheck defaults.
const DOCKER_INTERVAL: Millis = Millis::secs(30);
const DOCKER_RETRIES: u32 = 3;

/// Time for which a paused container with checks stays in service. Its connections queue meanwhile.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Time after a hold in which the news of a pause may still be about that of the hold. A pause of a
/// few milliseconds ends before its event arrives. The next observation finds any other pause.
const LATE_NEWS_MAX: Duration = Duration::from_secs(2);

/// The checks of one run of a container's process.
#[derive(Debug, Default)]
pub(in crate::task) struct Checks {
    /// The status, last output and failing streak of Docker's healthcheck.
    health: Health,
    output: String,
    streak: u32,
    /// Docker's healthcheck as a probe, if the engine would take long to run it for the first time.
    slow_healthcheck: Option<Probe>,
    /// Time that Docker's healthcheck needs to pass, including settings from the image.
    healthcheck_limit: Millis,
    early: EarlyCheck,
    probes: Vec<ProbeState>,
    pause: Pause,
    hold: Hold,
    /// The end of the last hold.
    released_at: Option<Mono>,
}

/// The effect of a hold for a backup on Docker's healthcheck.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Hold {
    #[default]
    None,
    /// Neither the pause nor a failure counts.
    Held,
    /// No check has passed since. One failure may be that of a check which the pause has cut.
    Released,
}

/// The state of `docker pause`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Pause {
    #[default]
    None,
    /// The container has no checks, so it stays in service.
    Unchecked,
    /// Failed checks do not count until this time.
    Tolerated(Mono),
    TooLong,
}

/// The combined result of all checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::task) enum HealthStatus {
    /// There is no check. Readiness depends on open ports and elapsed time.
    Unchecked,
    /// Some check has not decided yet.
    Undecided,
    /// All pass.
    Healthy,
    /// At least one fails.
    Unhealthy,
}

/// The inputs.
impl Checks {
    pub(super) fn start(service: &ServiceSpec, started: Mono, was_healthy: Option<bool>) -> Checks {
        let mut probes = Vec::new();
        let mut add = |probe: &Option<Probe>, purpose| {
            if let Some(probe) = probe {
                let first_at = started.plus(probe.start_interval.std());
                probes.push(ProbeState::new(probe.clone(), purpose, first_at, was_healthy));
            }
        };
        if let Some(spec) = &service.probe {
            // Identical probes run once and serve both purposes.
            if spec.readiness != spec.liveness {
                add(&spec.readiness, Purpose::Readiness);
            }
            add(&spec.liveness, Purpose::Liveness);
        }
        let early = if was_healthy == Some(true) { EarlyCheck::Passed } else { EarlyCheck::None };
        Checks { probes, early, ..Checks::default() }
    }

    /// Drops the probes that cannot run while the engine is down.
    pub(in crate::task) fn keep_network_probes(&mut self) {
        self.probes.retain(|probe| !probe.needs_engine());
    }

    /// Begins to run the healthcheck ahead of the engine, once the container listens. Not before:
    /// while PostgreSQL and MySQL initialise, a temporary server on a unix socket passes the usual
    /// checks.
    pub(super) fn begin_early_check(&mut self, now: Mono) {
        if let Some(healthcheck) = self.pending_healthcheck()
            && matches!(self.early, EarlyCheck::None | EarlyCheck::Substitute(_))
        {
            self.early = EarlyCheck::running(healthcheck, now);
        }
    }

    /// Runs a healthcheck that has yet to pass in the engine's place. After a pause, the engine drops
    /// `start_interval` and waits a whole `interval`, anew after each further pause. A container
    /// without a port would get ready minutes late, or never.
    fn begin_substitute_check(&mut self, now: Mono) {
        if let Some(healthcheck) = self.pending_healthcheck()
            && matches!(self.early, EarlyCheck::None)
        {
            let first_at = now.plus(healthcheck.start_interval.std());
            let probe = ProbeState::new(healthcheck, Purpose::Readiness, first_at, None);
            self.early = EarlyCheck::Substitute(Box::new(probe));
        }
    }

    /// Returns the slow healthcheck, if it has no result yet.
    fn pending_healthcheck(&self) -> Option<Probe> {
        if self.awaits_engine() { self.slow_healthcheck.clone() } else { None }
    }

    /// Starts every probe that is due.
    pub(super) fn run_probes(
        &mut self,
        now: Mono,
        pace: Pace,
        target: Target<'_>,
        ops: &mut Operations,
    ) {
        if matches!(self.pause, Pause::Tolerated(until) if now >= until) {
            self.pause = Pause::TooLong;
        }
        for probe in self.all_probes_mut() {
            probe.run_if_due(now, pace, target, ops);
        }
    }

    /// Records a probe result. Returns false if `op` is not one of these probes.
    pub(super) fn probed(&mut self, op: OpId, result: Result<(), String>, now: Mono) -> bool {
        let is_excused = matches!(self.pause, Pause::Tolerated(_) | Pause::TooLong);
        let is_early = self.early.probe().is_some_and(|probe| probe.awaits(op));
        let Some(probe) = self.all_probes_mut().find(|probe| probe.awaits(op)) else {
            return false;
        };
        match result {
            Ok(()) if is_early => self.early = EarlyCheck::Passed,
            Ok(()) => probe.passed(),
            Err(_) if is_excused => probe.discard(),
            Err(error) if is_early => self.early.failed(error, now),
            Err(error) => probe.failed(error),
        }
        true
    }

    /// Takes over the settings and the results of Docker's healthcheck from an inspection.
    pub(in crate::task) fn update(&mut self, facts: &ContainerFacts) {
        self.slow_healthcheck.clone_from(&facts.slow_healthcheck);
        self.healthcheck_limit = facts.healthcheck_limit;
        self.update_docker_health(facts);
    }

    /// Takes over the status and the results of Docker's healthcheck.
    pub(in crate::task) fn update_docker_health(&mut self, facts: &ContainerFacts) {
        if !self.is_excused_by_hold(facts.health, facts.failing_streak) {
            self.set_docker_health(facts.health);
            self.update_docker_results(facts);
        }
    }

    /// Takes over the last output and the failing streak of Docker's healthcheck.
    pub(super) fn update_docker_results(&mut self, facts: &ContainerFacts) {
        self.output = facts.health_output.to_string();
        self.streak = facts.failing_streak;
    }

    /// Records the status from an event, which has no failing streak.
    pub(super) fn docker_reported(&mut self, health: Health) {
        if !self.is_excused_by_hold(health, 0) {
            self.set_docker_health(health);
        }
    }

    fn is_excused_by_hold(&self, health: Health, streak: u32) -> bool {
        match self.hold {
            Hold::None => false,
            Hold::Held => health == Health::Unhealthy,
            Hold::Released => health.rests_on_one_failure(streak),
        }
    }

    fn set_docker_health(&mut self, health: Health) {
        if self.hold == Hold::Released && health == Health::Healthy {
            self.hold = Hold::None;
        }
        let is_undecided = matches!(self.health, Health::Starting | Health::None);
        self.health = match health {
            Health::Suspended if is_undecided && !self.early.has_passed() => Health::Starting,
            Health::Suspended => Health::Healthy,
            other => other,
        };
        if self.health != Health::Starting && !self.early.has_passed() {
            self.early = EarlyCheck::None;
        }
    }

    /// Suspends the checks for a hold, and drops the results of the probes in flight.
    pub(in crate::task) fn hold(&mut self) {
        self.hold = Hold::Held;
        self.all_probes_mut().for_each(ProbeState::discard);
    }

    pub(in crate::task) fn release(&mut self, now: Mono) {
        if self.hold == Hold::Held {
            self.hold = Hold::Released;
            self.released_at = Some(now);
            self.begin_substitute_check(now);
        }
    }

    pub(in crate::task) fn set_paused(&mut self, is_paused: bool, now: Mono) {
        if !is_paused {
            self.pause = Pause::None;
            return;
        }
        let is_of_hold = self.hold == Hold::Held
            || self.released_at.is_some_and(|released_at| now.since(released_at) < LATE_NEWS_MAX);
        if is_of_hold || matches!(self.pause, Pause::Tolerated(_) | Pause::TooLong) {
            return;
        }
        self.pause = if self.has_checks() {
            Pause::Tolerated(now.plus(PAUSE_MAX))
        } else {
            Pause::Unchecked
        };
    }

    fn all_probes_mut(&mut self) -> impl Iterator<Item = &mut ProbeState> {
        self.probes.iter_mut().chain(self.early.probe_mut())
    }
}

/// The verdicts.
impl Checks {
    pub(in crate::task) fn verdict(&self) -> HealthStatus {
        if self.pause == Pause::TooLong
            || self.is_docker_unhealthy()
            || self.probes.iter().any(ProbeState::is_failing)
        {
            HealthStatus::Unhealthy
        } else if !self.has_checks() {
            HealthStatus::Unchecked
        } else if self.probes.iter().all(ProbeState::is_passing) && !self.awaits_engine() {
            HealthStatus::Healthy
        } else {
            HealthStatus::Undecided
        }
    }

    /// Returns true if Docker's healthcheck has no result yet.
    pub(in crate::task) fn awaits_engine(&self) -> bool {
        let has_passed_early = self.early.has_passed() && self.slow_healthcheck.is_some();
        self.health == Health::Starting && !has_passed_early
    }

    /// Returns true if Docker's healthcheck counts as passing only because it did before a hold.
    pub(super) fn is_unconfirmed_since_hold(&self) -> bool {
        self.hold == Hold::Released && self.health == Health::Healthy
    }

    /// Returns the interval of Docker's healthcheck, or a second for a shorter one.
    pub(super) fn healthcheck_interval(&self) -> Duration {
        self.slow_healthcheck.as_ref().map_or(EARLY_INTERVAL, |check| check.interval).std()
    }

    pub(in crate::task) fn is_docker_unhealthy(&self) -> bool {
        self.health == Health::Unhealthy
    }

    /// Returns true if readiness depends on the container's open ports.
    pub(super) fn needs_ports(&self) -> bool {
        self.verdict() == HealthStatus::Unchecked
            || (self.awaits_engine() && self.slow_healthcheck.is_some())
    }

    /// Returns true if a check of a process that is `age` old has failed more than a normal start
    /// explains. Docker counts no failure during `start_period`.
    pub(super) fn fails_at_start(&self, age: Duration) -> bool {
        self.has_docker_failed() || self.all_probes().any(|probe| probe.fails_at_start(age))
    }

    /// The service's start limit. Unless the user chose it, an image's slower HEALTHCHECK extends
    /// it.
    pub(super) fn start_limit(&self, service: &ServiceSpec) -> Millis {
        extended_start_limit(service, self.healthcheck_limit)
    }

    /// Returns when to restart a replica that became unhealthy at `since`: after `unhealthy_grace`,
    /// and only once it has failed twice as often as its threshold. Returns `None` if only the
    /// readiness probe fails, which stops traffic but causes no restart.
    pub(in crate::task) fn restart_at(
        &self,
        service: &ServiceSpec,
        since: Mono,
        unhealthy_grace: Duration,
    ) -> Option<Mono> {
        if self.is_docker_unhealthy() || self.pause == Pause::TooLong {
            return Some(since.plus(unhealthy_grace.max(docker_failure_time(service))));
        }
        let failing = self.probes.iter().find(|probe| probe.is_failing_liveness())?;
        if failing.has_failed_twice_over() { Some(since.plus(unhealthy_grace)) } else { None }
    }

    /// The time of the next probe, or the end of a tolerated pause.
    pub(super) fn deadline(&self) -> Option<Mono> {
        let pause_ends = if let Pause::Tolerated(until) = self.pause { Some(until) } else { None };
        self.all_probes().filter_map(ProbeState::deadline).chain(pause_ends).min()
    }

    fn has_checks(&self) -> bool {
        self.health != Health::None || !self.probes.is_empty()
    }

    /// Returns true if Docker has counted a failure, and its healthcheck has not passed since.
    fn has_docker_failed(&self) -> bool {
        self.streak > 0 && (self.is_docker_unhealthy() || self.awaits_engine())
    }

    fn all_probes(&self) -> impl Iterator<Item = &ProbeState> {
        self.probes.iter().chain(self.early.probe())
    }
}

/// The faults for users.
impl Checks {
    /// The fault of a failing check. The failing streak is the one at the transition, so that
    /// further failures cause no further reports.
    pub(in crate::task) fn fault(&self) -> Fault {
        let streak = match self.probes.iter().find(|probe| probe.is_failing()) {
            Some(probe) if !self.is_docker_unhealthy() => probe.failure_threshold(),
            _ => self.streak,
        };
        let message = self.failure().unwrap_or_else(|| "its healthcheck fails".to_owned());
        let fault = Fault::new(ErrorCode::Unhealthy, message)
            .with_output(self.output())
            .with("failing_streak", streak);
        if self.pause == Pause::TooLong { fault.with_paused_container() } else { fault }
    }

    /// The fault of a container that was not ready within `limit`.
    pub(in crate::task) fn start_timeout(&self, limit: Millis) -> Fault {
        let cause = self.failure().map(|failure| format!(": {failure}")).unwrap_or_default();
        Fault::new(ErrorCode::StartTimeout, format!("not ready within `start_limit`{cause}"))
            .with("limit", limit)
            .with_output(self.output())
    }

    /// The fault that tells users about a pause, also while the container stays in service.
    pub(in crate::task) fn pause_fault(&self) -> Option<Fault> {
        if self.pause == Pause::None {
            return None;
        }
        let fault = Fault::new(ErrorCode::Unhealthy, "its container is paused");
        Some(fault.with("hint", "run `docker unpause` on its node"))
    }

    /// Describes a check that does not pass.
    fn failure(&self) -> Option<String> {
        let (kind, output) = self.last_failure()?;
        Some(failed_check::describe(kind, output))
    }

    /// The last output of a check that does not pass.
    fn output(&self) -> &str {
        self.last_failure().map_or(&self.output, |(_, output)| output)
    }

    /// The kind and the last output of a check that does not pass.
    fn last_failure(&self) -> Option<(&'static str, &str)> {
        if self.pause == Pause::TooLong {
            Some(("healthcheck", "the container is paused"))
        } else if self.is_docker_unhealthy() {
            Some(("healthcheck", &self.output))
        } else if let Some(error) = self.probes.iter().find_map(ProbeState::error) {
            Some(("probe", error))
        } else if let Some(error) = self.early.probe().and_then(ProbeState::error) {
            Some(("healthcheck", error))
        } else if self.has_docker_failed() {
            Some(("healthcheck", &self.output))
        } else {
            None
        }
    }
}

/// Returns the service's start limit, raised to `least` unless the user chose it.
pub(super) fn extended_start_limit(service: &ServiceSpec, least: Millis) -> Millis {
    let default =
        default_start_limit(service.container.healthcheck.as_ref(), service.probe.as_ref());
    if service.start_limit != default || service.is_start_limit_fixed {
        return service.start_limit;
    }
    default.max(least)
}

/// Time that Docker's healthcheck takes to fail `retries` times.
fn docker_failure_time(service: &ServiceSpec) -> Duration {
    let check = service.container.healthcheck.as_ref();
    let check = check.filter(|check| check.test != HealthcheckTest::Disabled);
    let interval = check.and_then(|check| check.interval).unwrap_or(DOCKER_INTERVAL);
    let retries = check.and_then(|check| check.retries).unwrap_or(DOCKER_RETRIES).max(1);
    interval.std().saturating_mul(retries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_healthcheck_of_an_image_extends_no_limit_that_the_user_has_set() {
        let mut service = jaco_fixtures::service("web", &[]);
        assert_eq!(extended_start_limit(&service, Millis::secs(90)), Millis::secs(90));
        service.is_start_limit_fixed = true;
        assert_eq!(extended_start_limit(&service, Millis::secs(90)), Millis::secs(60));
    }
}
